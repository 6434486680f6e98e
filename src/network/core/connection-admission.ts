/** Per-subnet limits on inbound connections, concurrent handshakes and connection rate. */

import type { AdmissionLimits } from './options.ts'
import { PeerQuota } from './peer-quota.ts'

/** An address range that one party is likely to control. `share` multiplies its limits. */
export interface Subnet {
  readonly name: string
  readonly share: number
}

/** The longest that penalties can block a subnet. */
const MAX_DEBT_SECONDS = 10

interface Use {
  open: number
  /** Open connections that have not completed the handshake. */
  pending: number
}

/**
 * Stops a party with few addresses from taking every connection slot or all the CPU. The caller reports each admitted
 * connection's handshake with `proved` and its close with `ended`.
 */
export class ConnectionAdmission {
  readonly #limits: AdmissionLimits
  readonly #uses = new Map<string, Use>()
  readonly #rate: PeerQuota

  constructor(limits: AdmissionLimits, now: number) {
    this.#limits = limits
    const { perSecond, handshakes } = limits
    this.#rate = new PeerQuota({ burst: handshakes, perSecond }, now)
  }

  /** Describes the limit that another connection would exceed, if any. `now` is monotonic time in ms. */
  exceededLimit(subnets: readonly Subnet[], now: number): string | undefined {
    const { perSubnet, handshakes } = this.#limits
    for (const { name, share } of subnets) {
      const { open, pending } = this.#uses.get(name) ?? NONE
      if (open >= perSubnet * share) return `${open} connections from ${name}`
      if (pending >= handshakes * share) return `${pending} handshakes in progress from ${name}`
    }
    for (const { name, share } of subnets) {
      if (this.#rate.left(name, now) < 1 / share) return `too many new connections a second from ${name}`
    }
    return undefined
  }

  /** Admits a connection that passed the limit check. */
  enter(subnets: readonly Subnet[], now: number): void {
    this.countOpen(subnets)
    for (const { name, share } of subnets) {
      this.#rate.take(name, 1 / share, now)
      this.#uses.get(name)!.pending++
    }
  }

  /** Counts a connection with a cheap handshake against the open connection limit only. */
  countOpen(subnets: readonly Subnet[]): void {
    for (const { name } of subnets) {
      const use = this.#uses.get(name)
      if (use === undefined) this.#uses.set(name, { open: 1, pending: 0 })
      else use.open++
    }
  }

  proved(subnets: readonly Subnet[]): void {
    for (const { name } of subnets) this.#uses.get(name)!.pending--
  }

  ended(subnets: readonly Subnet[]): void {
    for (const { name } of subnets) {
      const use = this.#uses.get(name)!
      if (--use.open === 0) this.#uses.delete(name)
    }
  }

  /** Charges a penalty, measured in new connections. The debt is capped at `MAX_DEBT_SECONDS` of refill. */
  charge(subnets: readonly Subnet[], connections: number, now: number): void {
    const maxDebt = MAX_DEBT_SECONDS * this.#limits.perSecond
    for (const { name, share } of subnets) {
      this.#rate.charge(name, Math.min(connections / share, this.#rate.left(name, now) + maxDebt), now)
    }
  }
}

const NONE: Readonly<Use> = { open: 0, pending: 0 }
