/** Guards a delivery of a coordinated agent, which may also reach other nodes. */

import type { Coordinator, DeliveryNames, LockWait } from '../../base/ports.ts'
import { ReplicatedStateBackend } from './state-backend.ts'

/** The attempt timeout for messages that carry none. */
export const DEFAULT_ATTEMPT_MS = 5_000

/**
 * Calls `work` with a backend whose commit records the delivery. Resolves with false instead if the delivery log has
 * it already. The lock lets one node work at a time, and the log lets only one commit.
 */
export async function ifUndelivered(
  coordinator: Coordinator,
  names: DeliveryNames,
  wait: LockWait,
  work: (stateBackend: ReplicatedStateBackend) => unknown
): Promise<boolean> {
  const lock = await coordinator.acquire(names, wait)
  try {
    if (await coordinator.delivered(lock)) return false
    await work(new ReplicatedStateBackend(coordinator, names.delivery, lock))
    return true
  } finally {
    await lock.release()
  }
}
