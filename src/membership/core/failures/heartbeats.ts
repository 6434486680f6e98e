/** Schedules the heartbeats that replace pings on idle connections. */

import { pingInterval } from '../liveness.ts'
import { tickInterval } from '../options.ts'
import type { Contact } from '../view/contact.ts'
import type { MembershipView } from '../view/view.ts'

/** In a full mesh, the contacts that are served in one slot. A mesh of five nodes serves all in every slot. */
const FULL_MESH_PER_SLOT = 4
/** In a sparse overlay, the bounds on the slots between two heartbeats to one contact. */
const SPARSE_SLOTS = { min: 2, max: 6 }

/**
 * Sends a heartbeat in every slot, to each contact in turn, and says when the next one will come. In every slot some
 * contact therefore expects a heartbeat, and notices a failure as early as if all contacts sent pings.
 */
export class Heartbeats {
  /** When the next slot starts, in monotonic ms. */
  dueAt = Number.NEGATIVE_INFINITY
  readonly #view: MembershipView
  #slot = 0

  constructor(view: MembershipView) {
    this.#view = view
  }

  /** `lag` is how late the tick was, in ms. */
  tick(lag: number): void {
    const view = this.#view
    const tick = tickInterval(view.options)
    // The lag of a busy node adds up, so that its contacts find it late before it falls silent.
    if (lag > tick / 2) this.dueAt += lag
    if (view.now < this.dueAt - tick / 2) return
    const slot = ++this.#slot
    const contacts = [...view.contacts.values()].filter(({ received }) => received)
    const { slots, period } = roundOf(view, contacts.length)
    this.dueAt = view.tickOrigin + (Math.round((view.now - view.tickOrigin) / period) + 1) * period
    const served = contacts.filter(({ heartbeatSlot }) => heartbeatSlot === slot)
    const share = Math.ceil(contacts.length / slots)
    served.push(...view.pick(share, ({ received, heartbeatSlot }) => received && heartbeatSlot < slot))
    // An empty slot goes to the contact that is due next.
    if (served.length === 0) served.push(...contacts.sort((a, b) => a.heartbeatSlot - b.heartbeatSlot).slice(0, 1))
    if (served.length === 0) return
    for (const contact of served) contact.heartbeatSlot = slot + slots
    const next = Math.ceil(this.dueAt - view.now + (slots - 1) * period)
    const to = served.map(({ peer }) => peer)
    view.sink.push({ kind: 'send', to, message: { kind: 'heartbeat', hash: view.known.hash, next } })
  }
}

/** The slots in which all contacts are served once, and the length of a slot in ms. */
function roundOf(view: MembershipView, contacts: number): { slots: number; period: number } {
  const period = pingInterval(view)
  if (!view.sparse) return { slots: Math.max(1, Math.ceil(contacts / FULL_MESH_PER_SLOT)), period }
  return { slots: Math.min(SPARSE_SLOTS.max, Math.max(SPARSE_SLOTS.min, contacts)), period: period / 2 }
}

/**
 * The contact's silence is excused until shortly before its next heartbeat. It gets a ping if that is a tick late, and
 * is suspected if it is six ticks late. `next` is in ms.
 */
export function expectHeartbeat(view: MembershipView, contact: Contact, next: number): void {
  const tick = tickInterval(view.options)
  const { slots, period } = roundOf(view, view.contacts.size)
  // A contact with more peers or a longer timeout must not slow down this node's detection.
  const wait = Math.min(next, (view.sparse ? SPARSE_SLOTS.max : slots) * period)
  const due = view.steady + wait
  contact.heartbeatDue = view.now + next
  contact.pingAt = due + tick
  excuse(view, contact, due - tick - pingInterval(view))
}

/** Stops waiting for the contact's heartbeat, so that its silence counts. */
export function distrustHeartbeat(view: MembershipView, contact: Contact): void {
  contact.pingAt = Math.min(contact.pingAt, view.steady)
  const until = view.steady - pingInterval(view)
  if (until < contact.excusedUntil) excuse(view, contact, until)
}

/** `until` is in steady ms. */
function excuse(view: MembershipView, contact: Contact, until: number): void {
  contact.excusedUntil = until
  view.sink.push({ kind: 'excused', peer: contact.peer, until: view.now + until - view.steady })
}
