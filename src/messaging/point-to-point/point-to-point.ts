/** The driver of `protocols/point-to-point`: reads and writes message, acknowledgement and backpressure frames. */

import { Cursor, MAX_VARINT, writeVarint } from '../../../protocols/envelope/bytes/varint.ts'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import type { Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { COUNTED, LANES } from '../../../protocols/framing/constants.ts'
import { supportsJobs } from '../../../protocols/jobs/reservation.ts'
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
import type { Deliver } from './inbound.ts'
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
  /** A link closed while messages received on it were queued or running. */
  orphaned: (reason: MeshError) => void
  /** A sender has cancelled a message that may be queued or running here. */
  cancelled?: () => void
}

export class PointToPoint implements LinkHandler {
  readonly protocol = PROTOCOL
  readonly lanes = LANES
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
  readonly #awaited = new Map<StreamLink, PromiseWithResolvers<void>>()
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
    const at = link.begin(Kind.message | COUNTED, bound)
    return link.end(link.encoder.write(link.buffer, at, message), true)
  }

  /**
   * Sends with acknowledgement, and with a sequence number for duplicate detection if it has a `position`. Unless this
   * throws, exactly one outcome callback of `entry` is called.
   */
  track(link: StreamLink, message: Outgoing, attempt: number, entry: Tracked, position?: ProducerSequence): boolean {
    const state = this.#stateOf(link)
    if (entry.suspect) this.#sendJobFrame(link, Kind.suspect, state.sent.next)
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
      for (const [sequence, sent] of (link.state as LinkState).sent) {
        if (sent.entry !== entry) continue
        this.ready(link).then(
          () => this.#sendJobFrame(link, Kind.cancel, sequence),
          () => {}
        )
        return
      }
    }
    this.#options.cancelled?.()
  }

  /** Sends a frame of the `jobs` feature if the peer implements it. */
  #sendJobFrame(link: StreamLink, kind: number, sequence: number): void {
    if (supportsJobs(link.reader)) link.sendInOrder(kind, encodeNumber(sequence))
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

  /** Resolves when the peer's hello has arrived. Rejects with `ERR_LINK_CLOSED`. */
  ready(link: StreamLink): Promise<void> {
    if (link.closed) return Promise.reject(new MeshError('ERR_LINK_CLOSED', `the link to ${link.peer} closed`))
    if (link.greeted) return Promise.resolve()
    let awaited = this.#awaited.get(link)
    if (awaited === undefined) this.#awaited.set(link, (awaited = Promise.withResolvers()))
    return awaited.promise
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
    this.#awaited.get(link as StreamLink)?.resolve()
    this.#awaited.delete(link as StreamLink)
  }

  closed(given: Link, error?: Error): void {
    const link = given as StreamLink
    this.#awaited
      .get(link)
      ?.reject(new MeshError('ERR_LINK_CLOSED', `the link to ${link.peer} closed`, { cause: error }))
    this.#awaited.delete(link)
    this.#deadlines.delete(link)
    this.paused.forget(link.peer, link)
    if (link.order !== undefined) this.#options.order.severed(link.peer)
    const state = link.state as LinkState | undefined
    // Tracked messages are retried, so they do not count as lost.
    const lost = link.unsent - (state?.sent.size ?? 0)
    if (lost > 0) this.#options.dropped(link.peer, lost, error)
    if (state === undefined) return
    const cause = new MeshError('ERR_LINK_CLOSED', `the link to ${link.peer} closed before an acknowledgement`, {
      cause: error
    })
    const open = [...state.sent]
    const busy = open.some(([, { entry }]) => entry.running)
    const silent = this.#options.clock.monotonic() - link.heardAt > 2 * HOLD_INTERVAL_MS
    for (const [sequence] of open) state.lose(sequence, cause, silent, busy)
    if (state.open > 0) this.#options.orphaned(cause)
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

  /** Delivers the message just decoded, or passes it to causal ordering if it has a stamp. */
  #arrived(link: StreamLink, inbound: RemoteInbound, onward: Forwarding): void {
    const { decoder } = link
    if (!decoder.stamped) onward.deliver(inbound)
    else {
      inbound.onward = onward
      this.#options.order.arrive(decoder.stamp, link, inbound, inbound.bytes)
    }
  }

  #opened(state: LinkState, message: WireMessage): number {
    state.open++
    this.#deadlines.holds(state, message.attributes.guarantee?.timeout)
    return state.received++
  }

  #cancelled(state: LinkState, sequence: number): void {
    if (sequence >= state.received) throw new MeshError('ERR_PROTOCOL', 'The peer cancelled an unsent message.')
    if (state.open === 0) return
    // Cancellations that crossed their acks stay in the set, so it needs a bound.
    state.cancelled ??= new BoundedSet(MAX_CANCELLED)
    state.cancelled.add(sequence)
    this.#options.cancelled?.()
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

function acknowledged({ entry }: Sent): void {
  entry.acknowledged()
}

function recognised({ entry }: Sent): void {
  entry.recognised()
}
