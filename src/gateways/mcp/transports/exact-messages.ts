/**
 * Reads a hosted server's messages as they are on the wire. The SDK's transports round integers above 2^53, and pass on
 * a validated copy that lacks some unknown fields.
 */

import {
  type FetchLike,
  type JSONRPCMessage,
  ProtocolErrorCode,
  parseJSONRPCMessage
} from '@modelcontextprotocol/client'
import { parseText } from '../../../../protocols/envelope/json/json.ts'
import { propertyOf } from '../../../../protocols/errors.ts'
import { type BodyBounds, boundedBody } from '../../bounded-body.ts'
import { mapBigints } from '../../json-values.ts'

/** Many servers also log to their standard output. A malformed response becomes an error, so that its call ends. */
export function messageIn(line: string): JSONRPCMessage | undefined {
  let json: unknown
  try {
    json = parseText(line)
    parseJSONRPCMessage(json)
    // Tool definitions become a contract, whose schemas hold only plain JSON numbers.
    return (isToolList(propertyOf(json, 'result')) ? mapBigints(json, Number) : json) as JSONRPCMessage
  } catch {
    const id = propertyOf(json, 'id')
    const isResponse = propertyOf(json, 'jsonrpc') !== undefined && propertyOf(json, 'method') === undefined
    if (!isResponse || (typeof id !== 'string' && !Number.isSafeInteger(id))) return undefined
    const message = `The MCP server sent an invalid JSON-RPC response: ${line.slice(0, 200).trim().toWellFormed()}`
    return { jsonrpc: '2.0', id: id as string | number, error: { code: ProtocolErrorCode.InternalError, message } }
  }
}

/** Keeps the messages that one HTTP transport of the SDK reads, until that transport delivers its own copies. */
export class ExactMessages {
  readonly #send: FetchLike
  readonly #bounds: BodyBounds
  /** In the order of their arrival. */
  readonly #undelivered: JSONRPCMessage[] = []

  constructor(endpoint: BodyBounds & { readonly fetch: FetchLike }) {
    this.#send = endpoint.fetch
    const guard = (given: Uint8Array): Uint8Array => {
      const json = endpoint.guard(given)
      const message = json.length === 0 ? undefined : messageIn(new TextDecoder().decode(json))
      if (message !== undefined) this.#undelivered.push(message)
      return json
    }
    this.#bounds = { maxBytes: endpoint.maxBytes, guard }
  }

  /** The transport's `fetch` option. */
  readonly fetch: FetchLike = async (input, init) => {
    const response = await this.#send(input, init)
    if (response.body === null) return response
    const guarded = new Response(response.body.pipeThrough(boundedBody(response, this.#bounds)), response)
    return Object.defineProperties(guarded, {
      url: { value: response.url },
      redirected: { value: response.redirected }
    })
  }

  originalOf(copy: JSONRPCMessage): JSONRPCMessage {
    const at = this.#undelivered.findIndex((each) =>
      ['id', 'method'].every((key) => propertyOf(each, key) === propertyOf(copy, key))
    )
    return this.#undelivered.splice(0, at + 1).at(-1) ?? copy
  }
}

function isToolList(result: unknown): boolean {
  return Array.isArray(propertyOf(result, 'tools')) && propertyOf(result, 'content') === undefined
}
