/** Reads and writes Erlang process messages, including `gen_server` calls, casts and replies. */

import { checkTerm, type DecodeLimit } from '../envelope/decoded-size/check.ts'
import { Tag } from '../envelope/erlang-term/constants.ts'
import { readData } from '../envelope/erlang-term/data-reader.ts'
import { writeData } from '../envelope/erlang-term/data-writer.ts'
import { malformed, type TermInput } from '../envelope/erlang-term/input.ts'
import type { TermOutput } from '../envelope/erlang-term/output.ts'
import { readTerm } from '../envelope/erlang-term/term-reader.ts'
import { writeAtom, writeTerm, writeTupleHead } from '../envelope/erlang-term/term-writer.ts'
import { Atom, ImproperList, Pid, Reference, type Term, Tuple } from '../envelope/erlang-term/terms.ts'
import { readControlTerm } from './control-term.ts'
import type { Addressee } from './messages.ts'

/**
 * The payload of a call or cast. `{Type, Data}` or a lone atom sets the type; any other term is untyped data. If the
 * term cannot be converted, `data` is the error, so that only this message fails.
 */
export interface TypedPayload {
  readonly type: string | undefined
  readonly data: unknown
}

/** The calling process and the tag that identifies its reply. */
export interface Client {
  readonly pid: Pid
  readonly tag: Term
}

/** A mailbox message, classified as `gen_server` does. */
export type Mail =
  /** `Process ! Data` */
  | { readonly kind: 'message'; readonly data: unknown }
  /** `gen_server:cast(Process, Payload)` */
  | ({ readonly kind: 'cast' } & TypedPayload)
  /** `gen_server:call(Process, Payload)` */
  | ({ readonly kind: 'call'; readonly client: Client } & TypedPayload)
  /** The reply to the call tagged with this reference. */
  | { readonly kind: 'reply'; readonly reference: Reference; readonly data: unknown }

/** Only references created by the node `asker` mark a reply. Throws `ERR_MALFORMED`. */
export function readMail(input: TermInput, asker?: string, limit?: DecodeLimit): Mail {
  const start = input.position
  if (input.byte() === Tag.smallTuple) {
    const arity = input.byte()
    const tag = input.byte()
    if (arity === 2 && tag === Tag.newerReference && asker !== undefined) {
      input.position--
      const reference = readTerm(input) as Reference
      if (reference.node === asker) return { kind: 'reply', reference, data: readOrFault(input, limit) }
      input.position = start + 3
    }
    const name = input.atom(tag)
    if (name === '$gen_call' && arity === 3)
      return { kind: 'call', client: readClient(input), ...readPayload(input, limit) }
    if (name === '$gen_cast' && arity === 2) return { kind: 'cast', ...readPayload(input, limit) }
  }
  input.position = start
  return { kind: 'message', data: readOrFault(input, limit) }
}

/** Returns the error if the term is malformed or exceeds the limit. */
function readOrFault(input: TermInput, limit: DecodeLimit | undefined): unknown {
  try {
    checkTerm(input, limit)
    return readData(input)
  } catch (fault) {
    return fault
  }
}

function readClient(input: TermInput): Client {
  const from = readControlTerm(input)
  const [pid, tag] = from instanceof Tuple ? from.elements : []
  if (!(pid instanceof Pid) || tag === undefined) throw malformed('call without a valid caller')
  return { pid, tag }
}

function readPayload(input: TermInput, limit: DecodeLimit | undefined): TypedPayload {
  const start = input.position
  const pair = input.byte() === Tag.smallTuple && input.byte() === 2
  if (!pair) input.position = start
  const type = input.atom(input.byte())
  // `{'$date', 0}` and `true` are data
  if (type !== undefined && !/^(\$.*|true|false|nil|null|undefined|)$/.test(type)) {
    return { type, data: pair ? readOrFault(input, limit) : undefined }
  }
  input.position = start
  return { type: undefined, data: readOrFault(input, limit) }
}

/** `{Type, Data}`, or the data alone. */
function writePayload(out: TermOutput, { type, data }: TypedPayload): void {
  if (type !== undefined) {
    writeTupleHead(out, 2)
    writeAtom(out, type)
  }
  writeData(out, data, 0)
}

/** `{'$gen_cast', Payload}` */
export function writeCast(out: TermOutput, payload: TypedPayload): void {
  writeTupleHead(out, 2)
  out.atom('$gen_cast')
  writePayload(out, payload)
}

/** `{'$gen_call', {Pid, Reference}, Payload}` */
export function writeCall(out: TermOutput, { pid, tag }: Client, payload: TypedPayload): void {
  writeTupleHead(out, 3)
  out.atom('$gen_call')
  writeTerm(out, new Tuple([pid, tag]))
  writePayload(out, payload)
}

/** `{Tag, Data}`: what `gen_server:call` returns as `Data`. */
export function writeReply(out: TermOutput, { tag }: Client, data: unknown): void {
  writeTupleHead(out, 2)
  writeTerm(out, tag)
  writeData(out, data)
}

/** Replies go to the alias in the tag if there is one, so that Erlang drops late replies. */
export function replyTo({ pid, tag }: Client): Addressee {
  const alias = Array.isArray(tag) ? tag[0] : tag
  const made = alias instanceof ImproperList && alias.items[0] instanceof Atom && alias.items[0].name === 'alias'
  return made && alias.tail instanceof Reference ? alias.tail : pid
}
