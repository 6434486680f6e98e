/** Calls from agents, whose data is the arguments and whose reply is the result. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { Kind, refuse, survey } from '../../../../protocols/envelope/values/kinds.ts'
import { MeshError, RemoteError } from '../../../../protocols/errors.ts'
import { isJsonObject } from '../../json-values.ts'
import type { JsonObject, RelayPart } from './frames.ts'

const NOT_JSON = Kind.date | Kind.bytes | Kind.typedArray | Kind.map | Kind.set | Kind.notFinite | Kind.refused

/** A hosted server does not know the tagged forms, so values that JSON cannot hold are refused. */
export function plainParams({ type, data }: Message): JsonObject {
  const params = data ?? {}
  if (survey(params) & NOT_JSON) refuse(params, NOT_JSON, 'MCP')
  if (!isJsonObject(params)) throw new MeshError('ERR_VALIDATION', `The data of "${type}" must be an object.`)
  return params
}

/** A JSON-RPC error is thrown with its code as decimal text, and its `data` in `details`. */
export async function plainResult(parts: AsyncIterable<RelayPart>): Promise<unknown> {
  for await (const part of parts) {
    if ('result' in part) return wellFormed(part.result)
    if ('error' in part) {
      const { code, message, data } = part.error
      const shape = { name: 'ProtocolError', code: String(code), message, retryable: false }
      throw new RemoteError(shape, data === undefined ? undefined : { data: wellFormed(data) })
    }
  }
  throw new MeshError('ERR_ABORTED', 'The call was cancelled.')
}

/** Message data cannot hold half of a surrogate pair, which a server leaves when it cuts a text. */
function wellFormed(json: unknown): unknown {
  if (typeof json === 'string') return json.toWellFormed()
  if (Array.isArray(json)) return json.map(wellFormed)
  if (!isJsonObject(json)) return json
  return Object.fromEntries(Object.entries(json).map(([key, value]) => [key.toWellFormed(), wellFormed(value)]))
}
