/**
 * Reads a hosted server's messages as they are on the wire. The SDK's transports round integers above 2^53, and pass on
 * a validated copy that lacks some unknown fields.
 */

import {
  type FetchLike,
  type JSONRPCMessage,
  ProtocolErrorCode,
  parseJSONRPCMessage,
  type Transport
} from '@modelcontextprotocol/client'
import { parseText } from '../../../protocols/envelope/json.ts'
import { propertyOf } from '../../../protocols/errors.ts'
import { mapBigints } from '../json-values.ts'
import { guardedFetch } from './bounded-input.ts'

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

/** Makes an HTTP transport of the SDK deliver the result of `messageIn` in place of its own copy of each message. */
export function withExactMessages<T extends Transport>(send: FetchLike, create: (fetch: FetchLike) => T): T {
  /** The messages that the SDK has read but not delivered yet, in order. */
  const read: JSONRPCMessage[] = []
  const transport = create(
    guardedFetch(send as typeof fetch, Infinity, undefined, (json) => {
      const message = json.length === 0 ? undefined : messageIn(new TextDecoder().decode(json))
      if (message !== undefined) read.push(message)
      return json
    })
  )
  const exact = (copy: JSONRPCMessage): JSONRPCMessage => {
    const at = read.findIndex((each) =>
      ['id', 'method'].every((key) => propertyOf(each, key) === propertyOf(copy, key))
    )
    return read.splice(0, at + 1).at(-1) ?? copy
  }
  let onmessage: Transport['onmessage']
  return Object.defineProperty(transport, 'onmessage', {
    get: () => onmessage,
    set: (deliver: Transport['onmessage']) => {
      onmessage = deliver && ((copy, extra) => deliver(exact(copy), extra))
    }
  })
}

function isToolList(result: unknown): boolean {
  return Array.isArray(propertyOf(result, 'tools')) && propertyOf(result, 'content') === undefined
}
