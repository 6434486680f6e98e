/** Guards a delivery of a coordinated agent, which may also reach other nodes. */

import type { Coordinator, LockWait } from '../../base/ports.ts'
import { ReplicatedStateBackend } from './state-backend.ts'

/** The attempt timeout for messages that carry none. */
export const DEFAULT_ATTEMPT_MS = 5_000

/**
 * Calls `work` with a backend whose commit records the delivery under the first of `names`. Resolves with false instead
 * if the delivery log has one of them. The lock lets one node work at a time, and the log lets only one commit.
 */
export async function ifUndelivered(
  coordinator: Coordinator,
  names: readonly [string, ...string[]],
  wait: LockWait,
  work: (stateBackend: ReplicatedStateBackend) => unknown
): Promise<boolean> {
  const [delivery, ...aliases] = names
  const lock = await coordinator.acquire(delivery, { ...wait, aliases })
  try {
    const recorded = await Promise.all(names.map((name) => coordinator.delivered(name)))
    if (recorded.includes(true)) return false
    await work(new ReplicatedStateBackend(coordinator, delivery, lock))
    return true
  } finally {
    await lock.release()
  }
}
