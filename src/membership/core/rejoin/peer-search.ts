/** Decides which remembered peers a restarted node dials, and when. */

import type { Random } from '../../../base/core/machine.ts'
import { backoff } from '../../../base/core/retry.ts'
import type { RememberedPeer } from './peer-record.ts'
import { hasTag } from './peer-selection.ts'

/** Dials begun per call of `due`. They have no other limit, so silent addresses cannot keep a live peer waiting. */
const DIALS_PER_ROUND = 2
const BACKOFF_MS = { first: 1_000, alone: 10_000, joined: 300_000 }

interface Attempt {
  readonly target: RememberedPeer
  /** The end of the latest dial in monotonic ms, or infinity while one is in flight. */
  endedAt: number
  failures: number
  jitter: number
}

/**
 * Each peer is sought until it has been in the view once, after which membership redials it. The search goes on after
 * the first success, because nodes that restart together could otherwise form separate groups.
 */
export class PeerSearch {
  readonly #attempts = new Map<string, Attempt>()
  readonly #random: Random
  #beganAlone: boolean | undefined

  constructor(peers: readonly RememberedPeer[], random: Random) {
    this.#random = random
    for (const target of peers.toSorted((a, b) => b.seenAt - a.seenAt))
      this.#attempts.set(target.peer, { target, endedAt: Number.NEGATIVE_INFINITY, failures: 0, jitter: 1 })
  }

  get isOver(): boolean {
    return this.#attempts.size === 0
  }

  /** Returns the peers to dial now. Each needs a call of `failed` or `end`. */
  due(now: number, isAlone: boolean): RememberedPeer[] {
    this.#beganAlone ??= isAlone
    const ceiling = isAlone ? BACKOFF_MS.alone : BACKOFF_MS.joined
    const due: Attempt[] = []
    for (const attempt of this.#attempts.values()) {
      const { target, endedAt, failures, jitter } = attempt
      if (now - endedAt < jitter * backoff(BACKOFF_MS.first, failures, ceiling)) continue
      // A peer without a tag cannot be checked, and one without a folder never returns once it has stopped.
      if (isAlone || hasTag(target) || (this.#beganAlone && failures === 0)) due.push(attempt)
    }
    const begun = due.sort((a, b) => a.failures - b.failures).slice(0, DIALS_PER_ROUND)
    for (const attempt of begun) attempt.endedAt = Number.POSITIVE_INFINITY
    return begun.map(({ target }) => target)
  }

  failed(peer: string, now: number): void {
    const attempt = this.#attempts.get(peer)
    if (attempt === undefined) return
    attempt.endedAt = now
    attempt.failures++
    attempt.jitter = 0.5 + 0.5 * this.#random()
  }

  /** Returns whether the peer was still sought. */
  end(peer: string): boolean {
    return this.#attempts.delete(peer)
  }
}
