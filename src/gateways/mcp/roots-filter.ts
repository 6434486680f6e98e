/** Keeps clients' roots from a server without `trustRoots`, because a root chooses a folder on the host. */

import type { JSONRPCMessage, Transport } from '@modelcontextprotocol/client'
import { isJsonObject } from '../json-values.ts'

/** Some servers' JSON decoders also accept these spellings of a field. */
const RESPONSES = /^input_?responses$/iu
const ROOTS = /^roots$/iu

/**
 * Empties the roots in every response and input response that the transport sends. Calls, tasks and lists all pass
 * here. The server chooses the keys of input responses, and a client may send them unasked, so only their form counts.
 */
export function withholdRoots(transport: Transport, onWithheld: () => void): void {
  const send = transport.send.bind(transport)
  const withhold = (): unknown[] => {
    onWithheld()
    return []
  }
  const filter = (answer: unknown): object => mapValues(answer, (value, key) => (ROOTS.test(key) ? withhold() : value))
  const filterParam = (value: unknown, key: string): unknown =>
    RESPONSES.test(key) && value !== undefined ? mapValues(value, filter) : value
  transport.send = (message, options) => {
    const { result, params } = message as { result?: unknown; params?: unknown }
    const filtered = {
      ...(result !== undefined && { result: filter(result) }),
      ...(params !== undefined && { params: mapValues(params, filterParam) })
    }
    return send({ ...message, ...filtered } as JSONRPCMessage, options)
  }
}

/** Returns an empty object if `object` is not a JSON object. */
function mapValues(object: unknown, map: (value: unknown, key: string) => unknown): object {
  const entries = Object.entries(isJsonObject(object) ? object : {})
  return Object.fromEntries(entries.map(([key, value]) => [key, map(value, key)]))
}
