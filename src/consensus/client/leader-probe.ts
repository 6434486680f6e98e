/** Finds the leader with a small call before large ones are sent. Another replica would refuse those only after their last byte. */

import type { PendingRequest, PendingRequestOwner } from './pending-request.ts'

/** Smaller proposals take at most a second at 256 kbit/s, which a probe would hardly save. */
const LARGE_BYTES = 32_768

export class LeaderProbe implements PendingRequestOwner {
  readonly #begin: (owner: PendingRequestOwner) => PendingRequest
  readonly #ended: () => void
  #request: PendingRequest | undefined
  #hasEnded = false

  /** `begin` starts a call that only the leader answers. */
  constructor(begin: (owner: PendingRequestOwner) => PendingRequest, ended: () => void) {
    this.#begin = begin
    this.#ended = ended
  }

  /** Returns true if the unsent calls must wait for `ended`. A probe lasts only while calls need it. */
  holds(asks: readonly PendingRequest[], isLeaderKnown: boolean): boolean {
    const isNeeded = !isLeaderKnown && !this.#hasEnded && proposedBytes(asks) > LARGE_BYTES
    if (isNeeded) this.#request ??= this.#begin(this)
    else {
      this.#request?.route.drop(this.#request)
      this.#request?.reject(undefined)
    }
    this.#hasEnded = false
    return isNeeded
  }

  answered(): void {
    this.#request = undefined
    this.#hasEnded = true
    this.#ended()
  }

  /** The calls then get an error of their own. */
  failed(): void {
    this.answered()
  }
}

function proposedBytes(asks: readonly PendingRequest[]): number {
  return asks.reduce((sum, { call, size, settled }) => sum + (call.op === 'propose' && !settled ? size : 0), 0)
}
