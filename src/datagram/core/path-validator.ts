import type { Endpoint } from '../../../protocols/datagram/messages.ts'
import type { Random } from '../../base/core/machine.ts'

/** A place that the peer seems to be at, and what only who hears us there can repeat. */
interface Claim {
  readonly endpoint: Endpoint
  readonly token: number
  /** Monotonic ms when it was asked for last. */
  at: number
}

/**
 * Where a peer takes datagrams. Whoever has keys can write any source on a datagram, and anybody on the way can send one on from
 * elsewhere: so nothing but what answers is sent to a place before the peer has shown that it hears us there (RFC 9000 §8.2).
 * Else it could have us flood somebody else, acknowledging what it never saw.
 */
export class PathValidator {
  /** Several until something came from the peer. */
  endpoints: readonly Endpoint[] = []
  /** The peer has shown that it hears what is sent there. */
  proved = false
  readonly #random: Random
  #claim: Claim | undefined

  constructor(random: Random) {
    this.#random = random
  }

  /**
   * Something came from there, later than all else: the peer may have moved, or be behind a translator that has. Returns what to
   * have repeated there, undefined where that is clear or was asked less than `patience` ms ago.
   */
  heardFrom(from: Endpoint, now: number, patience: number): number | undefined {
    if (this.proved && isSame(this.endpoints[0]!, from)) {
      this.#claim = undefined
      return undefined
    }
    let claim = this.#claim
    if (claim === undefined || !isSame(claim.endpoint, from)) {
      // 48 bits: nobody guesses them in the life of a link.
      const token = Math.floor(this.#random() * 2 ** 16) * 2 ** 32 + Math.floor(this.#random() * 2 ** 32)
      claim = this.#claim = { endpoint: from, token, at: Number.NEGATIVE_INFINITY }
      if (!this.proved) this.endpoints = [from]
    }
    if (now - claim.at < patience) return undefined
    claim.at = now
    return claim.token
  }

  /** The peer repeats what was sent somewhere. Returns whether it is there from now on. */
  repeated(token: number): boolean {
    const claim = this.#claim
    if (claim === undefined || claim.token !== token) return false
    this.#claim = undefined
    this.endpoints = [claim.endpoint]
    this.proved = true
    return true
  }
}

function isSame(a: Endpoint, b: Endpoint): boolean {
  return a.port === b.port && a.address === b.address
}
