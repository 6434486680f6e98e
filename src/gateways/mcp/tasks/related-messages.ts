/** Routes what a 2025 server sends about a task to the code that follows that task. */

import type { JSONRPCMessage, Transport } from '@modelcontextprotocol/client'
import { propertyOf } from '../../../../protocols/errors.ts'
import { type Json, type Outcome, RELATED_TASK } from './frames.ts'

export interface TaskListener {
  onStatus(task: Json): void
  onRequest(request: Json, respond: (outcome: Outcome) => Promise<void>): void
}

const listenersByTransport = new WeakMap<Transport, Map<unknown, TaskListener>>()

/** Returns a function that removes the listener. Other messages reach the SDK's client as usual. */
export function listenToTask(transport: Transport, taskId: string, listener: TaskListener): () => void {
  const listeners = listenersByTransport.get(transport) ?? intercept(transport)
  listeners.set(taskId, listener)
  return () => void listeners.delete(taskId)
}

function intercept(transport: Transport): Map<unknown, TaskListener> {
  const listeners = new Map<unknown, TaskListener>()
  const deliver = transport.onmessage
  listenersByTransport.set(transport, listeners)
  transport.onmessage = (message, extra) => {
    const { id, method, params } = message as { id?: unknown; method?: string; params?: Json }
    if (method === 'notifications/tasks/status') return listeners.get(params?.taskId)?.onStatus(params!)
    const listener = listeners.get(propertyOf(propertyOf(params?._meta, RELATED_TASK), 'taskId'))
    if (listener === undefined || id === undefined) return deliver?.(message, extra)
    const { [RELATED_TASK]: _, ...meta } = params!._meta as Json
    const request = { method, params: { ...params, _meta: Object.keys(meta).length > 0 ? meta : undefined } }
    listener.onRequest(request, (outcome) => transport.send({ jsonrpc: '2.0', id, ...outcome } as JSONRPCMessage))
  }
  return listeners
}
