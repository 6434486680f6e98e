/** Repairs lost membership messages by retransmission, and by an exchange with a contact whose view has another hash. */

import { withMember } from '../../base/core/fingerprint.ts'
import { backoff } from '../../base/core/retry.ts'
import { onAgreement } from './crowding.ts'
import { askFor } from './dissemination.ts'
import { isTransferring, trackTransfers, wouldDuplicate } from './transfers.ts'
import type { Contact } from './view/contact.ts'
import type { MembershipView } from './view/view.ts'

/** The digest retry delay doubles this many times, up to 8 exchange intervals. */
const MAX_DOUBLINGS = 3
const SWEEPS_PER_RETENTION = 12
/** Exchange intervals between repairs while a large mesh keeps changing. */
const CHURN_REPAIR_INTERVALS = { min: 3, max: 15 }
/** The members that repairs may list in an exchange interval, on average, while the hashes cannot agree. */
const LISTED_PER_INTERVAL = 10

export class AntiEntropy {
  readonly #view: MembershipView
  /** When the latest repair began, in steady ms, and with which contact. */
  #repairedAt = Number.NEGATIVE_INFINITY
  #repairedWith: Contact | undefined
  /** Monotonic ms. */
  #sweptAt = 0

  constructor(view: MembershipView) {
    this.#view = view
  }

  tick(): void {
    const view = this.#view
    this.#retransmit()
    if (view.now - this.#sweptAt < view.options.retention / SWEEPS_PER_RETENTION) return
    view.sweep()
    this.#sweptAt = view.now
  }

  /** Handles the hash in a contact's heartbeat. While updates are in flight, hashes differ although nothing was lost. */
  compare(contact: Contact, hash: number): void {
    const view = this.#view
    const { steady, options, sparse, changedAt } = view
    const { min, max } = CHURN_REPAIR_INTERVALS
    const paced = Math.min(max, Math.max(min, (this.#repairedWith?.listed ?? 0) / LISTED_PER_INTERVAL))
    const intervals = steady - changedAt < options.exchangeInterval ? paced : 1
    if (sparse && steady - this.#repairedAt < intervals * options.exchangeInterval) return
    if (hash === view.known.hash) onAgreement(view, contact)
    else if (wouldDuplicate(view, contact)) return
    else if (view.room === 0 || contact.isFull) this.#repairPartly(contact, withMember(hash, view.room))
    // In a sparse overlay the contact sees differing hashes too, and asks at its own pace.
    else this.#repair(contact, !sparse)
  }

  #repair(contact: Contact, reply: boolean): void {
    this.#repairedAt = this.#view.steady
    this.#repairedWith = contact
    askFor(this.#view, contact, reply)
  }

  /**
   * A full view holds other members than its contacts, so their hashes never agree. A node therefore asks only after
   * the contact's view or its own room has changed, or about a suspect. It waits in proportion to its last repair.
   */
  #repairPartly(contact: Contact, sum: number): void {
    const { steady, options, doubted } = this.#view
    const wait = Math.min(options.retention, (contact.listed / LISTED_PER_INTERVAL) * options.exchangeInterval)
    if ((sum === contact.repairedSum && doubted.size === 0) || steady - contact.askedAt < wait) return
    contact.repairedSum = sum
    this.#repair(contact, false)
  }

  /** Resends unacknowledged changes and unanswered digests. */
  #retransmit(): void {
    const view = this.#view
    const wait = view.options.exchangeInterval
    for (const contact of view.contacts.values()) {
      trackTransfers(view, contact)
      if (contact.hungUp) continue
      // The wait for an answer starts when the last byte has arrived.
      if (isTransferring(view, contact)) contact.askedAt = contact.sentAt = view.steady
      const isAwaited = view.pinned.has(contact.peer) && !view.known.has(contact.peer)
      if (isAwaited && contact.exchanged && view.steady - contact.askedAt >= wait) askFor(view, contact, false)
      const isUnanswered = !contact.exchanged && view.steady - contact.askedAt >= backoff(wait, contact.askedAgain)
      if (isUnanswered && !wouldDuplicate(view, contact)) {
        // Back off, because each digest adds load to a peer that is already slow.
        contact.askedAgain = Math.min(contact.askedAgain + 1, MAX_DOUBLINGS)
        askFor(view, contact, true)
      }
      if (contact.declined || !contact.synced || contact.acked >= contact.sent) continue
      if (view.steady - contact.sentAt < wait) continue
      contact.sent = contact.acked
      view.flush()
    }
  }
}
