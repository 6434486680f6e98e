/** Limits how long a new subscription waits for a consensus group. */

import { withDeadline } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'

/** About one election. A longer wait would make every subscription depend on every group. */
export const READY_TIMEOUT_MS = 2_000

/** Resolves with `ready`, which must not reject. On timeout, calls `late` and resolves. */
export function waitReady(ready: Promise<void>, clock: Clock, late: () => void): Promise<void> {
  return withDeadline(ready, clock, { timeout: READY_TIMEOUT_MS }).catch(late)
}
