/** The driver of `protocols/point-to-point`: reads and writes message, acknowledgement and backpressure frames. */

import type { IncomingStamp } from '../../../protocols/causality/messages.ts'
import { Cursor, MAX_VARINT, writeVarint } from '../../../protocols/envelope/bytes/varint.ts'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import type { Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { COUNTED, LANES } from '../../../protocols/framing/constants.ts'
import {
  decodeAck,
  decodeFlow,
  decodeNak,
  decodeNumber,
  encodeNumber,
  MAX_PLACE_BYTES,
  type ProducerSequence,
  readProducerSequence,
  writeProducerSequence
} from '../../../protocols/point-to-point/codec.ts'
import { Kind, PROTOCOL } from '../../../protocols/point-to-point/constants.ts'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import { MAX_WINDOW_MESSAGES } from '../../base/core/flow/adaptive-window.ts'
import type { Clock } from '../../base/ports.ts'
import type { CausalDriver } from '../../causality/driver.ts'
import { EARLY_FLUSH_MESSAGES, type FlushScheduler } from '../../links/flow/flush-scheduler.ts'
import type { StreamLink } from '../../links/link.ts'
import type { Link, LinkHandler } from '../../links/types.ts'
import { AckDeadlines } from './ack-deadlines.ts'
import { type Deliver, WITHDRAWN } from './inbound.ts'
import { HOLD_INTERVAL_MS, LinkState, type Sent, type Tracked } from './link-state.ts'
import { PausedFlows } from './paused-flows.ts'
import { type Forwarding, RemoteInbound } from './remote-inbound.ts'

/** Covers a full link window and several mailboxes. */
const MAX_CANCELLED = MAX_WINDOW_MESSAGES + 16_384

export interface PointToPointOptions {
  clock: Clock
  iteration: FlushScheduler
  limit: DecodeLimit
  deliver: Deliver
  /** Receives numbered messages, for duplicate detection. */
  recognise: Deliver
  order: Pick<CausalDriver, 'arrive' | 'severed'>
  /** An at-most-once message arrived after its causal successors. */
  late: (peer: string) => void
  /** At least `count` at-most-once messages were still queued when their link closed. */
  dropped: (peer: string, count: number, cause: Error | undefined) => void
  /** `count` more were sent, but the peer had not confirmed them. */
  unconfirmed?: (peer: string, count: number) => void
  /** Messages that are queued or running here have lost their link, or were withdrawn. */
  orphaned: (reason: MeshError) => void
  /** A sender has cancelled a message that may be queued or running here. */
  cancelled?: () => void
}

export class PointToPoint implements LinkHandler {
  readonly protocol = PROTOCOL
  readonly lanes = LANES
  readonly resumable = true
  readonly securable = true
  readonly adaptiveCredit = true
  readonly batched = true
  readonly counted = new Set<number>([Kind.message, Kind.tracked, Kind.numbered])
  /** The flows that receivers have paused. */
  readonly paused = new PausedFlows()
  readonly #options: PointToPointOptions
  readonly #onward: Forwarding
  readonly #onwardNumbered: Forwarding
  readonly #deadlines: AckDeadlines
  /** Pending `ready` calls. */
  readonly #awaited = new Map<StreamLink, Map<PromiseWithResolvers<void>, Tracked | undefined>>()
  readonly #cursor = new Cursor()

  constructor(options: PointToPointOptions) {
    this.#options = options
    this.#deadlines = new AckDeadlines(options.clock)
    const { deliver, recognise, late } = options
    this.#onward = { deliver, late }
    this.#onwardNumbered = { deliver: recognise, late }
  }

  /** Sends without acknowledgement. Returns false if the sender should wait for the link to drain. */
  send(link: StreamLink, message: Outgoing): boolean {
    const bound = link.encoder.measure(message)
    const { unconfirmed } = this.#stateOf(link)
    unconfirmed.checkpoint(link)
    const at = link.begin(Kind.message | COUNTED, bound)
    const end = link.encoder.write(link.buffer, at, message)
    unconfirmed.sent()
    return link.end(end, true)
  }

  /**
   * Sends with acknowledgement, and with a sequence number for duplicate detection if it has a `position`. Unless this
   * throws, exactly one outcome callback of `entry` is called.
   */
  track(link: StreamLink, message: Outgoing, attempt: number, entry: Tracked, position?: ProducerSequence): boolean {
    const state = this.#stateOf(link)
    state.unconfirmed.checkpoint(link)
    if (link.resumable?.isSuspended) state.unsentFrom = Math.min(state.unsentFrom, state.sent.next)
    if (entry.suspect) link.sendInOrder(Kind.suspect, encodeNumber(state.sent.next))
    const bound = link.encoder.measure(message) + MAX_VARINT + (position === undefined ? 0 : MAX_PLACE_BYTES)
    let at = link.begin((position === undefined ? Kind.tracked : Kind.numbered) | COUNTED, bound)
    at = writeVarint(link.buffer, at, attempt)
    if (position !== undefined) at = writeProducerSequence(link.buffer, at, position)
    const writable = link.end(link.encoder.write(link.buffer, at, message), true)
    this.#follow(link, state, entry, message.data.length)
    return writable
  }

  /** Tells the receiver, on this node or another, that `entry` is now `cancelled`. */
  cancel(peer: string, entry: Tracked): void {
    for (const link of this.#deadlines.links) {
      if (link.peer !== peer) continue
      const state = link.state as LinkState
      for (const [sequence, sent] of state.sent) {
        if (sent.entry !== entry) continue
        // The first copy overtakes a queued message. The second ends an earlier run that the message has joined.
        if (state.canRevoke) link.send(Kind.cancel, encodeNumber(sequence), false)
        this.ready(link).then(
          () => link.sendInOrder(Kind.cancel, encodeNumber(sequence)),
          () => {}
        )
        return
      }
    }
    this.#options.cancelled?.()
  }

  #follow(link: StreamLink, state: LinkState, entry: Tracked, bytes: number): void {
    if (state.sent.size === EARLY_FLUSH_MESSAGES - 1) link.flush()
    // The write may have closed the link, and the entry would then never be settled.
    if (link.closed) throw new MeshError('ERR_LINK_CLOSED', `the link to ${link.peer} closed`)
    const sent = { entry, at: this.#options.iteration.monotonic, link, transfer: link.progress.mark(), bytes }
    entry.transmission = sent
    state.sent.push(sent)
    this.#deadlines.awaited()
  }

  /**
   * Resolves when the peer's hello has arrived and the link is not suspended. Rejects with `ERR_LINK_CLOSED`, also if
   * `entry` should move.
   */
  ready(link: StreamLink, entry?: Tracked): Promise<void> {
    if (link.closed) return Promise.reject(new MeshError('ERR_LINK_CLOSED', `the link to ${link.peer} closed`))
    if (link.greeted && !link.isSuspended) return Promise.resolve()
    const waiter = Promise.withResolvers<void>()
    this.#awaited.set(link, (this.#awaited.get(link) ?? new Map()).set(waiter, entry))
    return waiter.promise
  }

  stop(): void {
    this.#deadlines.stop()
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(given: Link, kind: number, body: Uint8Array): boolean {
    const link = given as StreamLink
    switch (kind) {
      case Kind.message:
        return this.#untracked(link, body)
      case Kind.tracked:
      case Kind.numbered:
        return this.#tracked(link, body, kind === Kind.numbered)
      case Kind.ack:
        this.#acknowledged(link, body, acknowledged)
        break
      case Kind.again:
        this.#acknowledged(link, body, recognised)
        break
      case Kind.nak: {
        const { sequence, error, delay } = decodeNak(body)
        this.#stateOf(link).overdue?.delete(sequence)
        this.#stateOf(link).sent.settle(sequence)?.entry.failed(new RemoteError(error), delay)
        break
      }
      case Kind.hold:
        this.#deadlines.heard(this.#stateOf(link), decodeNumber(body))
        break
      case Kind.started:
      case Kind.stopped:
        void this.#stateOf(link)
          .sent.get(decodeNumber(body))
          ?.entry.progress?.(kind === Kind.started)
        break
      case Kind.suspect:
        this.#stateOf(link).suspect = decodeNumber(body)
        break
      case Kind.cancel:
        this.#cancelled(this.#stateOf(link), decodeNumber(body))
        break
      case Kind.withdraw:
        this.#withdrawn(this.#stateOf(link), decodeNumber(body))
        break
      case Kind.pause:
        this.paused.pause(link.peer, decodeFlow(body), link)
        break
      case Kind.resume:
        this.paused.resume(link.peer, decodeFlow(body), link)
        break
      default:
        throw new MeshError('ERR_PROTOCOL', `unknown frame of kind ${kind}`)
    }
    // An error's details may contain bytes.
    return kind !== Kind.nak
  }

  opened(link: Link): void {
    for (const [{ resolve }] of this.#awaited.get(link as StreamLink) ?? []) resolve()
    this.#awaited.delete(link as StreamLink)
  }

  overdue(given: Link): void {
    const link = given as StreamLink
    const state = this.#stateOf(link)
    const cause = unanswered(link, undefined)
    const awaited = this.#awaited.get(link)
    for (const [waiter, entry] of awaited ?? []) {
      if (entry?.shouldMove?.(true) && awaited!.delete(waiter)) waiter.reject(cause)
    }
    this.#lose(link, cause, (sequence, entry) => entry.shouldMove?.(state.isUnsent(sequence)) === true)
  }

  /** The sender may have revoked messages during the outage. Those frames arrive before the answer to an echo. */
  resumed(given: Link): void {
    const link = given as StreamLink
    const state = this.#stateOf(link)
    state.unsentFrom = Number.POSITIVE_INFINITY
    if (link.greeted) this.opened(link)
    if (link.direction === 'outbound') return
    // Only the echo of the latest resumption counts.
    const deferred = (state.deferred = [...(state.deferred ?? [])])
    const release = (): void => {
      if (state.deferred !== deferred) return
      state.deferred = undefined
      for (const admit of deferred) admit()
    }
    link.echo().then(release, release)
  }

  closed(given: Link, error?: Error): void {
    const link = given as StreamLink
    for (const [{ reject }] of this.#awaited.get(link) ?? [])
      reject(new MeshError('ERR_LINK_CLOSED', `the link to ${link.peer} closed`, { cause: error }))
    this.#awaited.delete(link)
    this.#deadlines.delete(link)
    this.paused.forget(link.peer, link)
    if (link.order !== undefined) this.#options.order.severed(link.peer)
    const state = link.state as LinkState | undefined
    if (state === undefined) return
    const { lost, uncertain } = state.unconfirmed.lostWith(link, state.sent.size)
    if (lost > 0) this.#options.dropped(link.peer, lost, error)
    if (uncertain > 0) this.#options.unconfirmed?.(link.peer, uncertain)
    const cause = unanswered(link, error)
    this.#lose(link, cause, () => true)
    if (state.open > 0) this.#options.orphaned(cause)
  }

  #lose(link: StreamLink, cause: MeshError, matches: (sequence: number, entry: Tracked) => boolean): void {
    const state = link.state as LinkState
    const open = [...state.sent]
    const busy = open.some(([, { entry }]) => entry.running)
    const silent = this.#options.clock.monotonic() - link.heardAt > 2 * HOLD_INTERVAL_MS
    for (const [sequence, { entry }] of open) if (matches(sequence, entry)) state.lose(sequence, cause, silent, busy)
  }

  busy(link: Link): boolean {
    const state = (link as StreamLink).state as LinkState | undefined
    return state !== undefined && (state.sent.size > 0 || state.open > 0)
  }

  #untracked(link: StreamLink, body: Uint8Array): boolean {
    // Decode now, so that malformed data resets the stream. A refused message is ordered and settled like any other.
    const message = link.decoder.read(body)
    const isSpent = message.decodeFrame(this.#options.limit)
    this.#arrived(link, new RemoteInbound(link, undefined, message, -1, 1, body.length), this.#onward)
    return isSpent
  }

  #tracked(link: StreamLink, body: Uint8Array, isNumbered: boolean): boolean {
    const state = this.#stateOf(link)
    const cursor = this.#cursor.open(body)
    const attempt = cursor.varint()
    const position = isNumbered ? readProducerSequence(cursor) : undefined
    const message = link.decoder.read(body, cursor.position)
    const isSpent = message.decodeFrame(this.#options.limit)
    const sequence = this.#opened(state, message)
    const inbound = new RemoteInbound(link, state, message, sequence, attempt, body.length, position)
    this.#arrived(link, inbound, isNumbered ? this.#onwardNumbered : this.#onward)
    return isSpent
  }

  /** Takes the message just decoded. */
  #arrived(link: StreamLink, inbound: RemoteInbound, onward: Forwarding): void {
    const { decoder } = link
    const stamp = decoder.stamped ? decoder.stamp : undefined
    const deferred = (link.state as LinkState | undefined)?.deferred
    inbound.onward = onward
    if (deferred === undefined) this.#admit(link, inbound, stamp)
    else deferred.push(this.#defer(link, inbound, stamp && copyOf(stamp)))
  }

  #admit(link: StreamLink, inbound: RemoteInbound, stamp: IncomingStamp | undefined): void {
    if (stamp === undefined) inbound.deliver(undefined)
    else this.#options.order.arrive(stamp, link, inbound, inbound.bytes)
  }

  /** The message keeps its credit meanwhile. If the link closes, its withdrawal may have been lost. */
  #defer(link: StreamLink, inbound: RemoteInbound, stamp: IncomingStamp | undefined): () => void {
    inbound.detach()
    return () => {
      if (link.closed && inbound.orphaned) return inbound.refuse(WITHDRAWN)
      this.#admit(link, inbound, stamp)
      if (inbound.lease?.cancelled) this.#options.cancelled?.()
    }
  }

  #opened(state: LinkState, message: WireMessage): number {
    state.open++
    this.#deadlines.holds(state, message.attributes.guarantee?.timeout)
    return state.received++
  }

  #cancelled(state: LinkState, sequence: number): void {
    if (sequence >= state.received && !state.canRevoke)
      throw new MeshError('ERR_PROTOCOL', 'The peer cancelled an unsent message.')
    if (!this.#noteRevoked(state, sequence)) return
    // Cancellations that crossed their acks stay in the set, so it needs a bound.
    state.cancelled ??= new BoundedSet(MAX_CANCELLED)
    state.cancelled.add(sequence)
    this.#options.cancelled?.()
  }

  #withdrawn(state: LinkState, sequence: number): void {
    if (!this.#noteRevoked(state, sequence)) return
    // No number may be evicted, because an exactly-once message that was withdrawn runs elsewhere.
    if ((state.withdrawn ??= new Set()).add(sequence).size > MAX_CANCELLED)
      throw new MeshError('ERR_LIMIT', `The peer withdrew more than ${MAX_CANCELLED} messages.`)
    if (sequence < state.received) this.#options.orphaned(WITHDRAWN)
  }

  /** Returns false if the message is known to be settled. */
  #noteRevoked(state: LinkState, sequence: number): boolean {
    state.lastRevoked = Math.max(state.lastRevoked, sequence)
    return state.open > 0 || sequence >= state.received
  }

  #acknowledged(link: StreamLink, body: Uint8Array, how: (sent: Sent) => void): void {
    const state = this.#stateOf(link)
    const { sent } = state
    if (sent.size > 1) this.#options.iteration.cacheTime()
    decodeAck(body, sent.next, (first, last) => {
      sent.settleAll(first, last, how)
      if (state.overdue === undefined) return
      for (const entry of state.takeOverdue(first, last)) if (how === acknowledged) entry.acknowledgedLate?.()
    })
  }

  #stateOf(link: StreamLink): LinkState {
    if (link.state === undefined) {
      link.state = new LinkState(link, this.#options.iteration)
      this.#deadlines.add(link)
    }
    return link.state as LinkState
  }
}

function unanswered({ peer }: Link, cause: Error | undefined): MeshError {
  return new MeshError('ERR_LINK_CLOSED', `the link to ${peer} closed before an acknowledgement`, { cause })
}

/** A decoder overwrites its stamp with each message. */
function copyOf(stamp: IncomingStamp): IncomingStamp {
  const { epoch, number, previous, count } = stamp
  const changes = stamp.changes.slice(0, count).map((change) => ({ ...change }))
  const unread = { repeats: false, elsewhere: false, source: undefined, keeper: undefined }
  return { epoch, number, previous, changes, count, told: count, ...unread }
}

function acknowledged({ entry }: Sent): void {
  entry.acknowledged()
}

function recognised({ entry }: Sent): void {
  entry.recognised()
}
