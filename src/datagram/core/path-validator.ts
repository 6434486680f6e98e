/** Validates a peer's UDP address with a challenge and response (RFC 9000 §8.2). */

import type { Endpoint } from '../../../protocols/datagram/messages.ts'
import type { Random } from '../../base/core/machine.ts'

/** A candidate address and its challenge token. */
interface Claim {
  readonly endpoint: Endpoint
  readonly token: number
  /** Monotonic time of the last challenge. */
  at: number
}

/**
 * A peer can spoof its source address, and an on-path attacker can resend packets from elsewhere. Without validation,
 * forged acknowledgements could make this node flood a third party.
 */
export class PathValidator {
  /** The advertised candidates, until the first packet arrives. */
  endpoints: readonly Endpoint[] = []
  /** The peer has answered a challenge at this address. */
  proved = false
  readonly #random: Random
  #claim: Claim | undefined

  constructor(random: Random) {
    this.#random = random
  }

  /**
   * Handles the source of the newest packet, which changes after a move or NAT rebinding. Returns a token to send
   * there, unless the address is validated or was challenged within `retryAfter` ms.
   */
  receivedFrom(from: Endpoint, now: number, retryAfter: number): number | undefined {
    if (this.proved && isSame(this.endpoints[0]!, from)) {
      this.#claim = undefined
      return undefined
    }
    let claim = this.#claim
    if (claim === undefined || !isSame(claim.endpoint, from)) {
      // 48 random bits cannot be guessed within a link's lifetime.
      const token = Math.floor(this.#random() * 2 ** 16) * 2 ** 32 + Math.floor(this.#random() * 2 ** 32)
      claim = this.#claim = { endpoint: from, token, at: Number.NEGATIVE_INFINITY }
      if (!this.proved) this.endpoints = [from]
    }
    if (now - claim.at < retryAfter) return undefined
    claim.at = now
    return claim.token
  }

  /** Handles a response. Returns whether it validated the candidate address. */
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
