/** Tells a connection that has stalled on a slow or lossy link from one whose peer has failed. */

import { STAGE } from '../liveness.ts'
import { GRACE_TIMEOUTS } from '../slowness.ts'
import type { Contact } from '../view/contact.ts'
import type { MembershipView } from '../view/view.ts'

/** Failure timeouts for which a stall is remembered. */
const MEMORY_TIMEOUTS = 12
/** Failure timeouts after which even a live member's connection is given up. */
const MAX_STALL_TIMEOUTS = 6
/** If this many contacts of a crowded node have stalled, the cause is probably its own link. */
const MIN_STALLED_CONTACTS = 2

/**
 * TCP doubles its wait each time a packet is lost again, so short stalls are a warning of longer ones. A contact that
 * fails without such a warning is detected in the usual time.
 */
export class Stalls {
  readonly #view: MembershipView
  /** Steady ms. */
  #tickedAt = 0

  constructor(view: MembershipView) {
    this.#view = view
  }

  /** Sets each contact's `stallAllowance`. */
  tick(): void {
    const { contacts, traffic, options, steady } = this.#view
    let stalled = 0
    for (const contact of contacts.values()) {
      this.#countBytes(contact)
      this.#noteStall(contact)
      this.#report(contact)
      const hasStalled = this.#hasStalled(contact)
      contact.stallAllowance = hasStalled ? options.failureTimeout : 0
      if (hasStalled) stalled++
    }
    this.#tickedAt = steady
    if (stalled < MIN_STALLED_CONTACTS || !traffic.isCrowded) return
    for (const contact of contacts.values()) contact.stallAllowance = (GRACE_TIMEOUTS - 1) * options.failureTimeout
  }

  /** A ping has taken longer than the ping interval. */
  answeredLate(contact: Contact): void {
    if (this.#view.traffic.isCrowded) contact.stalledAt = contact.activeAt
  }

  /** Whether a transfer with the peer may explain a stall. A stall can outlast the transfer that caused it. */
  isBusy(peer: string): boolean {
    const { traffic, now, options } = this.#view
    return now - traffic.movedAt(peer) < options.failureTimeout || traffic.isTransferring(peer)
  }

  /** Another node hears from a peer that is silent here, and their transfer may be what stalls this connection. */
  reportedBusy(peer: string): void {
    const contact = this.#view.contacts.get(peer)
    if (contact !== undefined) contact.stalledAt = contact.activeAt
  }

  /**
   * Whether to keep a silent connection, because closing it would lose what it carries. This needs another node's word
   * that the member lives, so it delays neither the detection of a failure nor the dial after a router's restart.
   */
  mayRecover(contact: Contact): boolean {
    const { traffic, known, now, options } = this.#view
    const member = known.get(contact.peer)
    if (member?.isLive !== true || member.evidenceAt <= contact.activeAt) return false
    if (now - contact.lastFrameAt >= MAX_STALL_TIMEOUTS * options.failureTimeout) return false
    return this.#hasStalled(contact) || traffic.isCrowded || traffic.isTransferring(contact.peer)
  }

  /**
   * On a slow link, one encrypted message can take longer than the failure timeout. Its bytes excuse the silence, but
   * only for a while, because a peer whose membership has stopped still answers at the lower layers.
   */
  #countBytes(contact: Contact): void {
    const { traffic, now, options } = this.#view
    const bytes = traffic.receivedFrom(contact.peer)
    if (bytes > contact.receivedBytes && now - contact.lastFrameAt < GRACE_TIMEOUTS * options.failureTimeout)
      contact.bytesAt = this.#tickedAt
    contact.receivedBytes = bytes
  }

  #noteStall(contact: Contact): void {
    const { activeAt, wasActiveAt, peer } = contact
    contact.wasActiveAt = Math.max(activeAt, contact.excusedUntil)
    if (activeAt - wasActiveAt < STAGE.probe * this.#view.options.failureTimeout) return
    if (this.isBusy(peer)) contact.stalledAt = activeAt
  }

  /** Tells the host once of each silence that may be excused. A crowded link has little room for more handshakes. */
  #report(contact: Contact): void {
    const { traffic, steady, options, sink } = this.#view
    const { activeAt, excusedUntil, peer } = contact
    const quiet = (steady - Math.max(activeAt, excusedUntil)) / options.failureTimeout
    if (quiet < STAGE.probe || contact.reportedAt === activeAt) return
    const isDue = traffic.isCrowded ? quiet >= 1 : contact.stallAllowance > 0 || this.isBusy(peer)
    if (!isDue) return
    contact.reportedAt = activeAt
    sink.push({ kind: 'stalled', peer })
  }

  #hasStalled({ activeAt, stalledAt }: Contact): boolean {
    return activeAt - stalledAt < MEMORY_TIMEOUTS * this.#view.options.failureTimeout
  }
}
