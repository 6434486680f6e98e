/** The role of a participant of a rate limit that is not its owner. */

import type { Ask, Bucket, RateMessage } from '../../../protocols/rate-limits/messages.ts'
import type { Sink } from '../../base/core/machine.ts'
import type { LeaseEffect } from './lease-types.ts'
import { patienceOf, sizeOf } from './quotas.ts'
import type { LimitState, Role } from './role.ts'
import { Page, Session } from './session.ts'

/**
 * Backup of the replicated table, for one session. It sends the owner its own table, and then lends its share to each
 * grant by acknowledging the debit.
 */
export class LimitSharer implements Role {
  readonly owner: string
  readonly #state: LimitState
  readonly #session: Session
  /** The asks that have yet to be sent. A later ask for a key replaces an earlier one. */
  readonly #asks = new Map<string, Ask>()
  #reportedSettled = false
  #now: number
  /** Whether the session has failed, so that the node needs a new one. */
  isBroken = false
  reach: number
  wakeAt = Number.POSITIVE_INFINITY

  constructor(state: LimitState, session: number, now: number) {
    this.owner = state.participants.owner
    this.#state = state
    this.#session = new Session(session, now)
    this.#session.copy(state.table.buckets())
    this.#now = now
    this.reach = sizeOf(state.table.quota)
  }

  get isReady(): boolean {
    return this.#state.isSettled && this.#state.table.isInformed
  }

  get isHandedOver(): boolean {
    return this.#session.isIdle || this.#silentAt <= this.#now
  }

  get #silentAt(): number {
    return this.#session.waitingSince + patienceOf(this.#state.table.quota)
  }

  isCopiedTo(): boolean {
    return this.#session.isIdle
  }

  ask(ask: Ask): void {
    this.#asks.set(ask.key, ask)
  }

  receive(from: string, message: RateMessage, now: number): void {
    if (from !== this.owner) return
    if (message.kind === 'reset') this.isBroken = true
    if (message.kind !== 'update' || message.session !== this.#session.id) return
    if (!this.#session.accept(message, now)) {
      this.isBroken = true
      return
    }
    const { table, participants, grants, merge } = this.#state
    participants.learn(message.departed)
    merge(message.buckets)
    if (message.rest !== undefined) {
      table.mergeRest(message.rest)
      table.isInformed = true
    }
    this.reach = message.reach
    for (const grant of message.grants) grants.push(grant)
  }

  flush(now: number, sink: Sink<LeaseEffect>): void {
    const { table, participants, options, isSettled: settled } = this.#state
    const session = this.#session
    this.#now = now
    // Until the owner has answered, a reset may be on its way, after which the asks would be granted twice.
    const mayAsk = settled && session.received > 0
    for (;;) {
      const seq = session.next((mayAsk && this.#asks.size > 0) || settled !== this.#reportedSettled, now)
      if (seq === undefined) break
      this.#reportedSettled = settled
      const page = new Page()
      const hasRoom = seq > 0 && session.hasRoom
      const asks = hasRoom && mayAsk ? this.#takeAsks(page) : []
      const buckets: Bucket[] = []
      const rest = hasRoom && session.fill(page, buckets) ? table.rest : undefined
      const departed = seq === 1 ? participants.departed : []
      const header = { id: options.id, session: session.id, seq, ack: session.received, departed, buckets, rest }
      const message = { kind: 'report', ...header, clock: now, settled, informed: table.isInformed, asks } as const
      sink.push({ kind: 'send', to: this.owner, message })
    }
    this.wakeAt = session.probeAt
  }

  #takeAsks(page: Page): Ask[] {
    const asks: Ask[] = []
    for (const [key, ask] of this.#asks) {
      if (!page.hasRoom) break
      page.add(key, ask.needs.length)
      this.#asks.delete(key)
      asks.push(ask)
    }
    return asks
  }
}
