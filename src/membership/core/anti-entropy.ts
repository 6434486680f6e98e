/** Repairs lost membership messages by retransmission and by anti-entropy with a random contact. */

import { backoff } from '../../base/core/retry.ts'
import { askFor } from './dissemination.ts'
import { hashOf } from './exchange.ts'
import { isTransferring, trackTransfers, wouldDuplicate } from './transfers.ts'
import type { MembershipView } from './view/view.ts'

/** The digest retry delay doubles this many times, up to 8 exchange intervals. */
const MAX_DOUBLINGS = 3
const SWEEPS_PER_RETENTION = 12

export class AntiEntropy {
  readonly #view: MembershipView
  #exchangedAt = 0
  #sweptAt = 0

  constructor(view: MembershipView) {
    this.#view = view
  }

  tick(): void {
    const view = this.#view
    this.#retransmit()
    if (view.steady - this.#exchangedAt < view.options.exchangeInterval) return
    // Jitter keeps the members' rounds from synchronising.
    this.#exchangedAt = view.steady - view.random() * 0.2 * view.options.exchangeInterval
    if (view.now - this.#sweptAt >= view.options.retention / SWEEPS_PER_RETENTION) {
      this.#sweptAt = view.now
      view.sweep()
    }
    // Heartbeats carry the hash.
    if (view.sparse) return
    const [contact] = view.pick(1, (c) => c.received)
    if (contact === undefined) return
    view.sink.push({ kind: 'send', to: [contact.peer], message: { kind: 'summary', hash: hashOf(view) } })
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
        // Back off: each digest lists every member, and would add load to a peer that is already slow.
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
