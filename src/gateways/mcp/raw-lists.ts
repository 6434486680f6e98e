/** Keeps the entries of list results from the SDK, which rejects a 2026 server's whole page for one invalid entry. */

import type { Transport } from '@modelcontextprotocol/client'
import { LIST_FIELDS, type ListMethod } from './conventions.ts'

/** The field of a result that holds its entries. */
export const RAW_ENTRIES = 'phoenix-mesh/entries'

/** Call this after the client has connected to the transport. */
export function hideListEntries(transport: Transport): void {
  const fields = new Map<unknown, string>()
  const send = transport.send.bind(transport)
  const { onmessage } = transport
  transport.send = (message, options) => {
    if (!('method' in message)) return send(message, options)
    if (message.method === 'notifications/cancelled') fields.delete(message.params?.requestId)
    if (!('id' in message) || !Object.hasOwn(LIST_FIELDS, message.method)) return send(message, options)
    fields.set(message.id, LIST_FIELDS[message.method as ListMethod].field)
    options?.requestSignal?.addEventListener('abort', () => fields.delete(message.id), { once: true })
    return send(message, options).catch((error: unknown) => {
      fields.delete(message.id)
      throw error
    })
  }
  transport.onmessage = (message, extra) => {
    const id = 'method' in message ? undefined : Number(message.id)
    const field = fields.get(id)
    fields.delete(id)
    if (field === undefined || !('result' in message)) return onmessage?.(message, extra)
    const { nextCursor, ...rest } = message.result
    const result = { ...rest, ...(typeof nextCursor === 'string' && { nextCursor }) }
    onmessage?.({ ...message, result: { ...result, [field]: [], [RAW_ENTRIES]: rest[field] } }, extra)
  }
}
