/** Encodes and decodes client calls to a consensus group, and their answers. */

import { codecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import { MeshError } from '../errors.ts'
import { MAX_GROUP_BYTES } from '../raft/constants.ts'
import { MAX_BATCH, Op } from './constants.ts'
import { decodeAnswersFast, decodeCallsFast, encodeAnswersFast, encodeCallsFast } from './fast-codec.ts'
import { type Answer, type Call, type Calls, DONE, FAILED, OPERATIONS } from './messages.ts'

const OP_NAMES = new Map<unknown, string>(Object.entries(Op).map(([op, code]) => [code, op]))
const argumentsOf: Record<string, f.Field<object>> = OPERATIONS

/** A call is its id, the code of its operation, and then the arguments. */
const CALL = f.convert(f.list(f.unchecked(), undefined, 2), {
  decode([given, code, ...args]) {
    const [id, op] = [f.count.decode(given), OP_NAMES.get(code)]
    if (op === undefined) throw new MeshError('ERR_PROTOCOL', 'consensus: unknown operation in a call')
    return { id, op, ...argumentsOf[op]!.decode(args) } as Call
  },
  encode: (call) => [call.id, Op[call.op], ...(argumentsOf[call.op]!.encode(call) as unknown[])]
})

const ANSWER: f.Field<Answer> = {
  decode: (items) => (Array.isArray(items) && typeof items[1] === 'number' ? DONE : FAILED).decode(items),
  encode: (answer) => ('code' in answer ? FAILED.encode(answer) : DONE.encode(answer))
}

const calls = codecOf('consensus calls', f.struct({ group: f.name(MAX_GROUP_BYTES), calls: f.list(CALL, MAX_BATCH) }))
const answers = codecOf('consensus answers', f.array(ANSWER, MAX_BATCH))

export function encodeCalls(frame: Calls): Uint8Array {
  return encodeCallsFast(frame) ?? calls.encode(frame)
}

/** Returned bytes are views of `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown operation. */
export function decodeCalls(body: Uint8Array): Calls {
  return decodeCallsFast(body) ?? calls.decode(body)
}

export function encodeAnswers(frame: readonly Answer[]): Uint8Array {
  return encodeAnswersFast(frame) ?? answers.encode(frame)
}

/** Returned bytes are views of `body`. Throws `ERR_MALFORMED`. */
export function decodeAnswers(body: Uint8Array): Answer[] {
  return decodeAnswersFast(body) ?? answers.decode(body)
}

export const { encode: encodeCancel, decode: decodeCancel } = codecOf('consensus cancel', f.array(f.count, MAX_BATCH))

export const { encode: encodeProgressQuery, decode: decodeProgressQuery } = codecOf(
  'consensus progress query',
  f.struct({ group: f.name(MAX_GROUP_BYTES) })
)

export const { encode: encodeGroupProgress, decode: decodeGroupProgress } = codecOf(
  'consensus progress',
  f.struct({ group: f.name(MAX_GROUP_BYTES), committing: f.flag, catchingUp: f.flag })
)
