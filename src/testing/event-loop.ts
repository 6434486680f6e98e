/** Access to the real event loop that works under fake timers, even those installed before this module loads. */

import { scheduler } from 'node:timers/promises'

/** Waits one iteration, so that all microtasks finish. Test runners fake `setImmediate`, but not `scheduler.yield`. */
export function nextTurn(): Promise<void> {
  keepMicrotasksRunning()
  return scheduler.yield()
}

/** Polls in real time while `pending` holds, for at most `ms`. Every function that could sleep may be faked. */
export async function pollWhile(pending: () => boolean, ms: number): Promise<void> {
  const end = process.uptime() + ms / 1_000
  while (pending() && process.uptime() < end) await nextTurn()
}

let replacement: typeof queueMicrotask | undefined

/**
 * Jest and Sinon also fake `queueMicrotask`, which stalls every node. This replaces the fake with a working function
 * that keeps the fake's properties, which the runner needs to restore the original.
 */
export function keepMicrotasksRunning(): void {
  if (!('clock' in queueMicrotask) || queueMicrotask === replacement) return
  replacement = Object.assign((task: () => void) => void Promise.resolve().then(task), queueMicrotask)
  globalThis.queueMicrotask = replacement
}
