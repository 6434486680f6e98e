/** Keeps clients' roots from a server without `trustRoots`, because a root chooses a folder on the host. */

import type { JSONRPCMessage } from '@modelcontextprotocol/client'
import { mapValues } from '../../json-values.ts'

/** Some servers' JSON decoders also accept these spellings of a field. */
const RESPONSES = /^input_?responses$/iu
const ROOTS = /^roots$/iu

/**
 * Empties the roots in a response, and in the input responses of a request. Calls, tasks and lists all pass
 * here. The server chooses the keys of input responses, and a client may send them unasked, so only their form counts.
 */
export function withoutRoots(message: JSONRPCMessage, onWithheld: () => void): JSONRPCMessage {
  const withhold = (): unknown[] => {
    onWithheld()
    return []
  }
  const filter = (answer: unknown): object => mapValues(answer, (value, key) => (ROOTS.test(key) ? withhold() : value))
  const filterParam = (value: unknown, key: string): unknown =>
    RESPONSES.test(key) && value !== undefined ? mapValues(value, filter) : value
  const { result, params } = message as { result?: unknown; params?: unknown }
  return {
    ...message,
    ...(result !== undefined && { result: filter(result) }),
    ...(params !== undefined && { params: mapValues(params, filterParam) })
  } as JSONRPCMessage
}
