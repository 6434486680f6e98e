import type { Claim } from '../../core/sequence-allocator.ts'

/**
 * The sequence number by which a receiver recognises one message, and what is known about the copies sent under it.
 *
 * Invariant: while `claim` and `storedClaim` differ, both are held, because a crash reverts to the stored one.
 */
export class Numbering {
  /** Its number, and the peer whose sequence that is. */
  claim: Claim | undefined
  peer = ''
  /** The same, as stored on disk. */
  storedClaim: Claim | undefined
  storedPeer = ''
  /** The consensus group of its first receiver, or `''`. */
  coordinated = ''
  /** The peer has no data folder, so it cannot come back after a restart. */
  ephemeral = false
  /** This or an earlier process may have sent the message, under any number. */
  transmitted = false
  /** The latest copy under this number has had no answer. */
  unanswered = false
  /** Some copy under this number has had no answer, and could still reach a handler. */
  inDoubt = false

  /** Whether a copy was sent under the current number. */
  get sent(): boolean {
    return this.claim !== undefined && (this.inDoubt || this.claim.transmissions > 0)
  }

  /** Replaces the current number. The caller has released the old one. */
  assign(claim: Claim | undefined, peer: string): void {
    this.claim = claim
    this.peer = peer
    this.unanswered = this.inDoubt = false
  }

  /** Takes over a number from a stored record or a dead letter. */
  restore(claim: Claim, peer: string, coordinated: string): void {
    this.claim = this.storedClaim = claim
    this.peer = this.storedPeer = peer
    this.coordinated = coordinated
    this.transmitted = this.unanswered = this.inDoubt = true
  }
}
