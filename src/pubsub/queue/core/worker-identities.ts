/** Names the members of a queue group for its outlier detectors. */

import { STALL_LIMIT_MS } from '../../../delivery/core/failure-policy.ts'

/** An identity outlasts its subscription, so that a loop which subscribes again after an error keeps its history. */
export class WorkerIdentities {
  readonly #present = new Set<string>()
  /** When each departed worker left. */
  readonly departed = new Map<string, number>()

  /** Returns the peer's lowest free identity. */
  join(peer: string): string {
    let slot = 0
    while (this.#present.has(`${peer} ${slot}`)) slot++
    const worker = `${peer} ${slot}`
    this.#present.add(worker)
    this.departed.delete(worker)
    return worker
  }

  /** Calls `forget` for the workers that left long ago. */
  leave(worker: string, now: number, forget: (worker: string) => void): void {
    for (const [departed, leftAt] of this.departed) {
      if (now - leftAt < STALL_LIMIT_MS) break
      this.departed.delete(departed)
      forget(departed)
    }
    this.#present.delete(worker)
    this.departed.set(worker, now)
  }
}
