/** Schedules the heartbeats that replace idle pings in a sparse overlay. */

import { hashOf } from '../exchange.ts'
import { pingInterval } from '../liveness.ts'
import { tickInterval } from '../options.ts'
import type { Contact } from '../view/contact.ts'
import type { MembershipView } from '../view/view.ts'

/** A slot lasts a tenth of the failure timeout. */
const TICKS_PER_SLOT = 2
/** The bounds, in slots, on the time between two heartbeats to one contact. */
const MIN_SLOTS = 2
const MAX_SLOTS = 6

/**
 * Sends one heartbeat per slot, to each contact in turn, and says when the next one will come. In every slot some
 * contact therefore expects a heartbeat. A failure is noticed as early as if all contacts sent pings, for a third of
 * the messages.
 */
export class Heartbeats {
  readonly #view: MembershipView
  #ticks = 0

  constructor(view: MembershipView) {
    this.#view = view
  }

  tick(): void {
    const view = this.#view
    if (!view.sparse || ++this.#ticks % TICKS_PER_SLOT !== 0) return
    const slot = this.#ticks / TICKS_PER_SLOT
    const contacts = [...view.contacts.values()].filter(({ received }) => received)
    const slots = Math.min(MAX_SLOTS, Math.max(MIN_SLOTS, contacts.length))
    const served = contacts.filter(({ heartbeatSlot }) => heartbeatSlot === slot)
    served.push(
      ...contacts.filter(({ heartbeatSlot }) => heartbeatSlot < slot).slice(0, Math.ceil(contacts.length / slots))
    )
    // An empty slot goes to the contact that is due next.
    if (served.length === 0) served.push(...contacts.sort((a, b) => a.heartbeatSlot - b.heartbeatSlot).slice(0, 1))
    if (served.length === 0) return
    for (const contact of served) contact.heartbeatSlot = slot + slots
    const next = Math.ceil(slots * TICKS_PER_SLOT * tickInterval(view.options))
    const to = served.map(({ peer }) => peer)
    view.sink.push({ kind: 'send', to, message: { kind: 'heartbeat', hash: hashOf(view), next } })
  }
}

/**
 * The contact's silence is excused until shortly before its next heartbeat. It gets a ping if that is a tick late, and
 * is suspected if it is six ticks late. `next` is in ms.
 */
export function expectHeartbeat(view: MembershipView, contact: Contact, next: number): void {
  const tick = tickInterval(view.options)
  const wait = Math.min(next, MAX_SLOTS * TICKS_PER_SLOT * tick)
  const due = view.steady + wait
  contact.heartbeatDue = view.now + wait
  contact.heartbeatAt = view.steady
  contact.pingAt = due + tick
  contact.excusedUntil = due - tick - pingInterval(view)
}

/** Stops waiting for heartbeats. One failure makes others likely, and they may include the contacts that are due next. */
export function distrustHeartbeats(view: MembershipView): void {
  for (const contact of view.contacts.values()) {
    contact.pingAt = Math.min(contact.pingAt, view.steady)
    contact.excusedUntil = Math.min(contact.excusedUntil, view.steady - pingInterval(view))
  }
}
