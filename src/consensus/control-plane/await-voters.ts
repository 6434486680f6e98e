/** The default wait of the calls that a program makes at start-up. */

import type { MeshError } from '../../../protocols/errors.ts'

/** The diagnoses that end by themselves once enough voters are running. */
const TEMPORARY: readonly unknown[] = ['forming', 'no-quorum']

/**
 * Repeats an idempotent call for as long as it times out on a control plane that is forming or has no majority, so that
 * processes may start in any order. A mesh without voters still fails the call.
 */
export async function awaitVoters<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call()
    } catch (error) {
      if (!TEMPORARY.includes((error as MeshError).details?.['reason'])) throw error
    }
  }
}
