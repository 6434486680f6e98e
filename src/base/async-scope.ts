/** Keeps one caller's `AsyncLocalStorage` context from leaking into other callers' callbacks. */

import { AsyncResource } from 'node:async_hooks'
import type { AsyncScope, Clock } from './ports.ts'

/** The asynchronous context in which this module was loaded. It belongs to no caller. */
export const ROOT_SCOPE: AsyncScope = new AsyncResource('PhoenixHandler')

/**
 * The scope in which a node runs user callbacks. Queues, batches and sockets are shared between callers, so the context
 * that is current at delivery may hold the `AsyncLocalStorage` stores of an unrelated caller.
 */
export function scopeOf(clock: Clock): AsyncScope {
  return clock.scope ?? ROOT_SCOPE
}
