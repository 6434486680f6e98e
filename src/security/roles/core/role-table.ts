/** The state machine that decides which role each peer has. */

import type { AdmissionReason } from '../../../../protocols/roles/messages.ts'

/** What a verified proof grants. Times are Unix time in ms. */
export interface Grant {
  /** Undefined if the certificate's name cannot be a role. */
  readonly role: string | undefined
  readonly issued: number
  readonly until: number
}

export interface RoleChange {
  readonly peer: string
  /** Whether the table had an entry for the peer. */
  readonly wasKnown: boolean
  /** Set if the peer has lost a certificate or role, so that whatever it has open must end. */
  readonly loss: AdmissionReason | 'replaced' | undefined
}

interface Entry<G> {
  readonly grant: G | undefined
  /** Third parties must show a later proof than this. */
  readonly issued: number
  /** The peer had a valid certificate, and it has expired or is no longer trusted. */
  readonly hasLapsed: boolean
}

/**
 * A peer's own word replaces its entry. A third party can only supply a later proof, so it cannot bring back a role
 * that the peer has given up or lost. A grant that is in the table is valid as of the last `expire`.
 */
export class RoleTable<G extends Grant> {
  readonly #entries = new Map<string, Entry<G>>()
  readonly #capacity: number
  readonly #isNeeded: (peer: string) => boolean
  readonly #changed: (change: RoleChange) => void
  /** No grant expires before this time. */
  #nextExpiry = Number.POSITIVE_INFINITY

  /** Beyond `capacity`, the oldest entry that is not needed is dropped. */
  constructor(capacity: number, isNeeded: (peer: string) => boolean, changed: (change: RoleChange) => void) {
    this.#capacity = capacity
    this.#isNeeded = isNeeded
    this.#changed = changed
  }

  grantOf(peer: string): G | undefined {
    return this.#entries.get(peer)?.grant
  }

  hasLapsed(peer: string): boolean {
    return this.#entries.get(peer)?.hasLapsed === true
  }

  /** Records what the peer itself has shown: a valid certificate, or why it has none. */
  presented(peer: string, shown: G | AdmissionReason): void {
    if (typeof shown === 'string') this.#end(peer, shown, false)
    else this.#grant(peer, shown)
  }

  /** Records a valid proof from a third party. */
  heard(peer: string, grant: G): void {
    if (grant.issued > (this.#entries.get(peer)?.issued ?? -1)) this.#grant(peer, grant)
  }

  expire(now: number): void {
    if (now < this.#nextExpiry) return
    this.recheck((grant) => (grant.until > now ? grant : 'expired'))
  }

  /** Judges every grant again, as after a change of the authorities or revocation lists. */
  recheck(judge: (grant: G, peer: string) => G | AdmissionReason): void {
    this.#nextExpiry = Number.POSITIVE_INFINITY
    for (const [peer, { grant }] of [...this.#entries]) {
      if (grant === undefined) continue
      const judged = judge(grant, peer)
      if (typeof judged === 'string') this.#end(peer, judged, true)
      else this.#grant(peer, judged)
    }
  }

  #grant(peer: string, grant: G): void {
    const before = this.#entries.get(peer)
    this.#put(peer, { grant, issued: grant.issued, hasLapsed: false })
    this.#nextExpiry = Math.min(this.#nextExpiry, grant.until)
    if (before?.grant !== undefined && before.grant.role === grant.role) return
    this.#changed({ peer, wasKnown: before !== undefined, loss: before?.grant === undefined ? undefined : 'replaced' })
  }

  #end(peer: string, reason: AdmissionReason, hasLapsed: boolean): void {
    const before = this.#entries.get(peer)
    this.#put(peer, { grant: undefined, issued: before?.issued ?? -1, hasLapsed })
    if (before?.grant !== undefined) this.#changed({ peer, wasKnown: true, loss: reason })
  }

  #put(peer: string, entry: Entry<G>): void {
    this.#entries.delete(peer)
    if (this.#entries.size >= this.#capacity) {
      const unneeded = this.#entries.keys().find((other) => !this.#isNeeded(other))
      if (unneeded !== undefined) this.#entries.delete(unneeded)
    }
    this.#entries.set(peer, entry)
  }
}
