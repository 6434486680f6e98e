/**
 * The messages between a gateway and the host of an MCP server. They travel as JSON text, because MCP allows values
 * that message data cannot hold, such as half of a surrogate pair. This is a wire format.
 */

import * as v from 'valibot'
import type { DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import { parsePlain, utf8 } from '../../../../protocols/envelope/json/json.ts'
import { checkDepth } from '../../../../protocols/envelope/values/tags.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { isJsonObject } from '../../json-values.ts'
import { withDigits } from '../large-integers.ts'

export type JsonObject = Record<string, unknown>

export interface RpcError extends JsonObject {
  readonly code: number
  readonly message: string
}

/** A JSON-RPC response without its id. */
export type Outcome = { readonly result: JsonObject } | { readonly error: RpcError }

export interface RpcMessage {
  readonly method: string
  readonly params?: JsonObject | undefined
}

/** A request from a server to a client: elicitation, sampling or roots. Its id is a handle. */
export interface Question extends RpcMessage {
  readonly id: string
}

/** What a server may know about the client of a call. */
export interface ClientProfile {
  /** The client speaks revision 2026-07-28 or later, so it takes questions as `input_required` results. */
  readonly modern: boolean
  readonly capabilities: JsonObject
  /** Tells apart the clients of one caller. */
  readonly id?: string | undefined
  readonly info?: JsonObject | undefined
  /** The least severe level of log message to deliver. Undefined means none. */
  readonly logLevel?: string | undefined
  /** False if the level is only the default of a 2025 client. */
  readonly hasSetLogLevel?: boolean | undefined
}

/** The data of a mesh request. Its type names the tool or the method. */
export type RelayRequest =
  | { readonly op: 'call'; readonly params: JsonObject; readonly client: ClientProfile }
  /** Continues to read a call that was paused. */
  | { readonly op: 'resume'; readonly handle: string }
  | { readonly op: 'answer'; readonly handle: string; readonly outcome: Outcome }
  /** Asks whether the host has the caller's session. The result is a `Location`. */
  | { readonly op: 'locate' }
  /** Ends the session of the client that `CLIENT_EXTENSION` names. */
  | { readonly op: 'end' }

export interface Location {
  readonly present: boolean
  readonly hasRoom: boolean
}

/** One part of the reply stream. An outcome or `paused` is the last, except that notifications follow a subscription. */
export type RelayPart =
  | Outcome
  | { readonly notification: RpcMessage }
  | { readonly question: Question }
  | { readonly paused: string }

/** Names a call or question on its host, so that any gateway can continue it. */
export interface Handle {
  readonly agent: string
  readonly type: string
  readonly peer: string
  /** Unguessable. Empty if the handle only says where a server's own `requestState` came from. */
  readonly id: string
}

const HANDLE = /^phoenix\.([\w-]+)\./

/** Keeps the object itself. Valibot's object schemas copy it without keys such as `constructor`. */
const object = v.custom<JsonObject>(isJsonObject)
const like = (entries: v.ObjectEntries): v.GenericSchema => v.custom((value) => v.is(v.object(entries), value))
const text = v.optional(v.string())
const rpc = { method: v.string(), params: v.optional(object) }
const outcomes = [v.object({ result: object }), v.object({ error: like({ code: v.number(), message: v.string() }) })]
const client = v.object({
  modern: v.boolean(),
  capabilities: object,
  id: text,
  info: v.optional(object),
  logLevel: text,
  hasSetLogLevel: v.optional(v.boolean())
})

const OUTCOME = v.union(outcomes)
const REQUEST = v.variant('op', [
  v.object({ op: v.literal('call'), params: object, client }),
  v.object({ op: v.literal('resume'), handle: v.string() }),
  v.object({ op: v.literal('answer'), handle: v.string(), outcome: OUTCOME }),
  v.object({ op: v.picklist(['locate', 'end']) })
])
const PART = v.union([
  ...outcomes,
  v.object({ notification: v.object(rpc) }),
  v.object({ question: v.object({ id: v.string(), ...rpc }) }),
  v.object({ paused: v.string() })
])
const HANDLE_FIELDS = v.strictTuple([v.string(), v.string(), v.string(), v.string()])

export function encodeFrame(frame: RelayRequest | RelayPart): Uint8Array {
  return utf8(JSON.stringify(withDigits(frame)))
}

/** Throws `ERR_MALFORMED` or `ERR_MESSAGE_TOO_LARGE`. */
export function decodeRequest(bytes: Uint8Array, limit: DecodeLimit): RelayRequest {
  return decode(REQUEST, bytes, limit) as RelayRequest
}

/** Throws `ERR_MALFORMED` or `ERR_MESSAGE_TOO_LARGE`. */
export function decodePart(bytes: Uint8Array, limit: DecodeLimit): RelayPart {
  return decode(PART, bytes, limit) as RelayPart
}

/** The outcome in a JSON-RPC response, if it has a valid one. */
export function outcomeOf(response: unknown): Outcome | undefined {
  const parsed = v.safeParse(OUTCOME, response)
  return parsed.success ? (parsed.output as Outcome) : undefined
}

/** Other text may follow the result. */
export function formatHandle({ agent, type, peer, id }: Handle): string {
  return `phoenix.${Buffer.from(JSON.stringify([agent, type, peer, id])).toString('base64url')}.`
}

/** Returns the handle at the start of a value, and the text after it. */
export function parseHandle(value: unknown): (Handle & { readonly rest: string }) | undefined {
  const match = typeof value === 'string' ? HANDLE.exec(value) : null
  if (match === null) return undefined
  try {
    const [agent, type, peer, id] = v.parse(HANDLE_FIELDS, parsePlain(Buffer.from(match[1]!, 'base64url')))
    return { agent, type, peer, id, rest: match.input.slice(match[0].length) }
  } catch {
    return undefined
  }
}

function decode(schema: v.GenericSchema, bytes: Uint8Array, limit: DecodeLimit): unknown {
  const json = parsePlain(bytes, limit)
  checkDepth(json)
  const parsed = v.safeParse(schema, json)
  if (!parsed.success) throw new MeshError('ERR_MALFORMED', 'The data is not a valid message of the MCP bridge.')
  return parsed.output
}
