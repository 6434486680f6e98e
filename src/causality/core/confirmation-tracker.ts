/** Prunes the causal history by confirming that its dependencies were delivered. */

import { DeliveryPath, DestinationKind, deliveryPathOf, MAX_ENTRIES } from '../../../protocols/causality/constants.ts'
import type { Statement } from '../../../protocols/causality/messages.ts'
import type { Sink } from '../../base/core/machine.ts'
import { BROADCAST_LIFETIME_MS } from './broadcast-log.ts'
import type { CausalSender } from './causal-sender.ts'
import type { Destination, Entry } from './destination.ts'
import type { CausalEffect } from './types.ts'

/**
 * How long an entry must stay unchanged before confirmation is requested, and the minimum time between requests. The
 * shorter delay applies once the history is half full. An entry costs a few bytes per message, and a request two
 * frames.
 */
const ASK_DELAY_MS = 100
const BUSY_ASK_DELAY_MS = 10
/**
 * Interval for repeating a request, and for asking about an entry that keeps changing. Such an answer prunes nothing,
 * and asking more often measurably reduces throughput.
 */
const REPEAT_MS = 1_000

/** Maximum pending confirmation requests about our publications. Dropped requests are retried by their senders. */
const MAX_LISTENERS = 4_096

/**
 * How long a destination that blocked sending is left out of the history. A peer that never confirms then delays the
 * others for only a small share of the time.
 */
const EXCLUSION_MS = 60_000

/**
 * How long a refusal of the protocol is remembered. It expires because the peer may only have been starting or
 * stopping.
 */
const UNSUPPORTED_MS = 10_000

type Effects = Sink<CausalEffect<never>>
/** Whether a transfer with the peer prolongs a wait that began at `since`. */
type IsTransferring = (peer: string, since: number, now: number) => boolean

/**
 * A dependency can be dropped once it is known to be delivered, or is implied by a later message to the same
 * destination (Kshemkalyani and Singhal, 1998). A direct message is confirmed by its receiver. A publication is
 * confirmed by its publisher, which asks its subscribers. Acknowledged messages rarely need a request.
 */
export class ConfirmationTracker {
  readonly #sending: CausalSender
  readonly #retained: (peer: string) => boolean
  /** Peers that await confirmation of our publications up to a sequence number. */
  #listeners: { peer: string; number: number }[] = []
  readonly #timeout: number
  readonly #isTransferring: IsTransferring
  /** When the history became full, or undefined if it is not full. */
  #fullSince: number | undefined

  /**
   * @param timeout How long a full history may block sending, in ms.
   * @param retained Whether publications are still retained for the peer's at-least-once subscriptions.
   */
  constructor(
    sending: CausalSender,
    timeout: number,
    retained: (peer: string) => boolean,
    isTransferring: IsTransferring
  ) {
    this.#isTransferring = isTransferring
    this.#sending = sending
    this.#timeout = timeout
    this.#retained = retained
  }

  /** True while a peer awaits a confirmation from us. */
  get awaited(): boolean {
    return this.#listeners.length > 0
  }

  /** Sends the confirmation requests that are due. */
  ask(now: number, sink: Effects): void {
    const { history, full } = this.#sending
    const delay = full ? 0 : history.entries.length > MAX_ENTRIES / 2 ? BUSY_ASK_DELAY_MS : ASK_DELAY_MS
    for (let i = history.entries.length - 1; i >= 0; i--) {
      const entry = history.entries[i]!
      if (history.lingering.has(entry)) continue
      if (entry.target.unorderedUntil > now) {
        history.drop(entry, entry === entry.target.own)
        continue
      }
      if (deliveryPathOf(entry.kind) === DeliveryPath.broadcast && entry !== entry.target.own) {
        // Broadcasts expire by time. Their publisher knows no more than we do, and every subscriber would dial it to
        // ask.
        if (now - entry.updatedAt < BROADCAST_LIFETIME_MS) continue
        if (entry.kind === DestinationKind.broadcast) {
          history.retire(entry)
          continue
        }
      }
      const isUnchanged = now - entry.updatedAt >= delay
      if (!isUnchanged && now - entry.addedAt < REPEAT_MS) continue
      const pause = isUnchanged ? delay : REPEAT_MS
      if (entry !== entry.target.own) askOthers(entry, pause, now, sink)
      else if (entry.kind === DestinationKind.host) this.#askReceiver(entry.target, entry.number, pause, now, sink)
      else if (this.#isDelivered(entry, entry.number, now)) history.retire(entry)
      else if (deliveryPathOf(entry.kind) === DeliveryPath.link) {
        for (const receiver of entry.linked) this.#askReceiver(receiver, entry.number, pause, now, sink)
      }
    }
    history.trimLingering(now)
    this.#release(now, sink)
    this.#answerListeners(now, sink)
  }

  /** Unblocks sending after the timeout by dropping the oldest unconfirmed entries. Each is reported as a gap. */
  #release(now: number, sink: Effects): void {
    const { history, full } = this.#sending
    if (!full) this.#fullSince = undefined
    else this.#fullSince ??= now
    if (this.#fullSince === undefined || now - this.#fullSince < this.#timeout) return
    this.#fullSince = undefined
    for (const entry of [...history.entries]) {
      if (now - entry.addedAt < this.#timeout) continue
      const { target, producer, number } = entry
      const own = entry === target.own
      const receivers = entry.kind === DestinationKind.host ? [target] : [...entry.linked, ...entry.reliable]
      const peers = own ? receivers.map(({ name }) => name) : [producer]
      if (peers.some((peer) => this.#isTransferring(peer, entry.addedAt, now))) continue
      if (own) target.excludedUntil = now + EXCLUSION_MS
      history.drop(entry, own)
      sink.push({ kind: 'gap', producer, number, reason: 'full' })
    }
  }

  #askReceiver(receiver: Destination, number: number, pause: number, now: number, sink: Effects): void {
    if (receiver.unorderedUntil > now) return
    const { asked, askedAt, confirmed } = receiver
    if (confirmed >= number || now - askedAt < (asked > confirmed ? REPEAT_MS : pause)) return
    receiver.asked = number
    receiver.askedAt = now
    const { self: producer, epoch } = this.#sending
    sink.push({ kind: 'ask', peer: receiver.name, statement: { producer, epoch, number } })
  }

  /**
   * Whether our publications on a topic up to `number` were delivered everywhere. Subscribers on links confirm
   * delivery, and broadcasts expire by time. A reliable stream retains a publication until it is consumed, which
   * includes any time in the hold-back queue.
   */
  #isDelivered({ kind, linked, reliable, number: last }: Entry, number: number, now: number): boolean {
    if (reliable.some(({ name }) => this.#retained(name))) return false
    const upTo = Math.min(number, last)
    if (deliveryPathOf(kind) === DeliveryPath.broadcast) return upTo <= this.#sending.expired(now)
    return linked.every(({ confirmed, unorderedUntil }) => confirmed >= upTo || unorderedUntil > now)
  }

  /** The peer refused the protocol. It holds no message back and confirms none, so nothing must wait for it. */
  unsupported(peer: string, now: number): void {
    const target = this.#sending.host(peer)
    if (target !== undefined) target.unorderedUntil = now + UNSUPPORTED_MS
  }

  /** Handles a request to confirm our publications up to a sequence number. */
  asked(peer: string, statement: Statement, now: number, sink: Effects): void {
    const { epoch, number } = statement
    if (epoch !== this.#sending.epoch || this.#allDelivered(number, now)) sink.push({ kind: 'passed', peer, statement })
    else if (this.#listeners.length < MAX_LISTENERS) this.#listeners.push({ peer, number })
  }

  #allDelivered(number: number, now: number): boolean {
    const { entries, lingering } = this.#sending.history
    return entries.every((entry) => !isOwnTopic(entry) || lingering.has(entry) || this.#isDelivered(entry, number, now))
  }

  #answerListeners(now: number, sink: Effects): void {
    if (this.#listeners.length === 0) return
    const { self: producer, epoch } = this.#sending
    this.#listeners = this.#listeners.filter(({ peer, number }) => {
      if (!this.#allDelivered(number, now)) return true
      sink.push({ kind: 'passed', peer, statement: { producer, epoch, number } })
      return false
    })
  }

  /** Applies a peer's confirmation. */
  confirmed(peer: string, { producer, epoch, number }: Statement, now: number, sink: Effects): void {
    const { history, self, epoch: ours, last } = this.#sending
    if (producer === self) {
      const target = this.#sending.host(peer)
      if (epoch === ours && target !== undefined) this.#sending.confirm(target, Math.min(number, last))
      this.#settle(now, sink)
      return
    }
    for (const entry of [...history.entries]) {
      if (entry.producer !== producer || entry.epoch > epoch) continue
      const responsible = entry.kind === DestinationKind.host ? entry.destination : producer
      if (responsible !== peer) continue
      if (entry.number <= number) history.retire(entry)
      else entry.answered = Math.max(entry.answered, number)
    }
  }

  /** Drops the topics whose last publication has reached all subscribers. */
  #settle(now: number, sink: Effects): void {
    const { history } = this.#sending
    for (const entry of [...history.entries]) {
      if (isOwnTopic(entry) && this.#isDelivered(entry, entry.number, now)) history.retire(entry)
    }
    this.#answerListeners(now, sink)
  }

  /** Forgets a departed host's requests and stops waiting for it. */
  gone(peer: string, now: number, sink: Effects): void {
    this.#listeners = this.#listeners.filter((listener) => listener.peer !== peer)
    this.#settle(now, sink)
  }
}

function askOthers(entry: Entry, pause: number, now: number, sink: Effects): void {
  const { producer, epoch, number, asked, answered, askedAt, kind, destination } = entry
  // Wait longer while a request is outstanding: answers come in order, so a newer one would only queue behind it.
  if (now - askedAt < (asked > answered ? REPEAT_MS : pause)) return
  entry.asked = number
  entry.askedAt = now
  const peer = kind === DestinationKind.host ? destination : producer
  sink.push({ kind: 'ask', peer, statement: { producer, epoch, number } })
}

function isOwnTopic(entry: Entry): boolean {
  return entry.kind !== DestinationKind.host && entry === entry.target.own
}
