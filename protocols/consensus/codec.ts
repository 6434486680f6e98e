/** Encodes and decodes client calls to a consensus group, and their answers. */

import { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import * as b from '../envelope/control/binary-fields.ts'
import { MeshError } from '../errors.ts'
import { MAX_GROUP_BYTES } from '../raft/constants.ts'
import { MAX_BATCH, MAX_PART_BYTES, Op } from './constants.ts'
import { type Answer, type Call, type Calls, FAILED, OPERATIONS } from './messages.ts'

const OP_NAMES = new Map<number, string>(Object.entries(Op).map(([op, code]) => [code, op]))
const argumentsOf: Record<string, b.BinaryField<object>> = OPERATIONS
const ANY_LENGTH = Number.MAX_SAFE_INTEGER
/** The room for a frame's head, and for a call or answer without its payload. The writer grows if it needs more. */
const OVERHEAD = 64

export function encodeCalls({ group, calls }: Calls): Uint8Array {
  let size = OVERHEAD + 3 * group.length
  for (const call of calls)
    size += OVERHEAD + (call.op === 'propose' ? call.command.length : call.op === 'read' ? call.question.length : 0)
  const out = new ByteWriter(size).text(group).number(calls.length)
  for (const call of calls) writeCall(out, call)
  return out.view()
}

/** Proposals and reads are the most frequent calls, so they bypass the tables. */
function writeCall(out: ByteWriter, call: Call): void {
  out.number(call.id).number(Op[call.op])
  if (call.op === 'propose') out.bytes(call.command)
  else if (call.op === 'read') {
    if (call.least === undefined) out.number(0)
    else out.number(1).number(call.least)
    out.text(call.part).bytes(call.question)
  } else argumentsOf[call.op]!.write(out, call)
}

/** Returned bytes are views of `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown operation. */
export function decodeCalls(body: Uint8Array): Calls {
  const input = new ByteReader(body)
  const group = input.name(MAX_GROUP_BYTES, 1)
  const calls: Call[] = []
  for (let left = input.number(MAX_BATCH); left > 0; left--) calls.push(readCall(input))
  input.end()
  return { group, calls }
}

function readCall(input: ByteReader): Call {
  const id = input.number()
  const code = input.number()
  if (code === Op.propose) return { op: 'propose', command: input.bytes(ANY_LENGTH), id }
  if (code === Op.index) return { op: 'index', id }
  if (code === Op.read) {
    const least = input.number(1) === 0 ? undefined : input.number()
    return { op: 'read', least, part: input.name(MAX_PART_BYTES), question: input.bytes(ANY_LENGTH), id }
  }
  const op = OP_NAMES.get(code)
  if (op === undefined) throw new MeshError('ERR_PROTOCOL', 'consensus: unknown operation in a call')
  return { op, ...argumentsOf[op]!.read(input), id } as Call
}

export function encodeAnswers(answers: readonly Answer[]): Uint8Array {
  let size = OVERHEAD
  for (const answer of answers) size += OVERHEAD + ('code' in answer ? 0 : answer.value.length)
  const out = new ByteWriter(size).number(answers.length)
  for (const answer of answers) {
    if ('code' in answer) FAILED.write(out.number(1), answer)
    else
      out.number(0).number(answer.id).number(answer.index).number(answer.term).number(answer.rest).bytes(answer.value)
  }
  return out.view()
}

/** Returned bytes are views of `body`. Throws `ERR_MALFORMED`. */
export function decodeAnswers(body: Uint8Array): Answer[] {
  const input = new ByteReader(body)
  const answers: Answer[] = []
  for (let left = input.number(MAX_BATCH); left > 0; left--) answers.push(readAnswer(input))
  input.end()
  return answers
}

function readAnswer(input: ByteReader): Answer {
  if (input.number(1) === 1) return FAILED.read(input)
  const id = input.number()
  return { id, index: input.number(), term: input.number(), rest: input.number(), value: input.bytes(ANY_LENGTH) }
}

export const { encode: encodeCancel, decode: decodeCancel } = b.codecOf(b.array(b.count, MAX_BATCH))

export const { encode: encodeProgressQuery, decode: decodeProgressQuery } = b.codecOf(
  b.struct({ group: b.name(MAX_GROUP_BYTES) })
)

export const { encode: encodeGroupProgress, decode: decodeGroupProgress } = b.codecOf(
  b.struct({ group: b.name(MAX_GROUP_BYTES), committing: b.flag, catchingUp: b.flag })
)
