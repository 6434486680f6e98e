/** The direct way: at-most-once batches over the link to each subscribed peer. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { joinedLength, type SplitMessage } from '../../../protocols/envelope/header/head.ts'
import { BATCH_BYTES } from '../../../protocols/framing/constants.ts'
import { BatchWriter, SAME_STAMP } from '../../../protocols/publish-subscribe/batch.ts'
import { decodeAsked, encodeAcknowledgement, encodeAsked } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME, MAX_BATCH_BYTES, MAX_BATCH_MESSAGES } from '../../../protocols/publish-subscribe/constants.ts'
import type { Link } from '../../links/types.ts'
import type { Publication } from '../common/publication.ts'
import type { PublisherLinks } from '../common/publisher-links.ts'
import { atMostOnceReaders, type ReaderLists } from '../core/explain.ts'
import type { AbsentBacklog, Route, Targets } from '../core/route.ts'
import type { FrameHandlers, Way, WayContext, WaySender } from '../way.ts'

/** As much as one read from a socket can complete in plain batches, so a subscription's queue gets no larger bursts. */
const MAX_COMPACT_BATCH_BYTES = 2 * MAX_BATCH_BYTES
/** Two batches of this size fill one write to the socket. */
const HALF_WRITE_BYTES = (BATCH_BYTES >> 1) - 64

/** The last messages of the open batch, which share one causal stamp. */
interface Run {
  readonly topic: string
  /** The version of the causal history after its first message. */
  readonly version: number
}

/**
 * Batches at-most-once publications for links. To preserve order, only consecutive messages to the same peers share a
 * batch.
 */
export class DirectWay implements Way, WaySender<Route> {
  readonly name = 'direct'
  readonly stampPath = DeliveryPath.link
  readonly frames: FrameHandlers = {
    [FRAME.messages]: (link, body) => void this.#receive(link, body),
    [FRAME.asked]: (link, body) => {
      const { token, batch } = decodeAsked(body)
      const subscribers = this.#receive(link, batch)
      link.send(FRAME.acknowledgement, encodeAcknowledgement({ token, subscribers }), false)
    }
  }
  readonly #c: WayContext
  readonly #outbound: PublisherLinks
  readonly #compact = new BatchWriter({ compact: true })
  #plain = new BatchWriter()
  /** The one of the two that holds the open batch. */
  #writer = this.#plain
  /** The limit of the open batch, with its heads written out. */
  #maxBytes = MAX_BATCH_BYTES
  #maxWireBytes = MAX_BATCH_BYTES
  /** The receivers of the batch in `#writer`. Undefined while it is empty. */
  #targets: Targets | undefined
  #run: Run | undefined
  /** Whether the links of the open batch were writable after the previous batch had left. */
  #admitted = false

  constructor(context: WayContext) {
    this.#c = context
    this.#outbound = context.outbound
  }

  targets(_topic: string, route: Route): Route | undefined {
    return !route.broadcast && route.interested.length > 0 ? route : undefined
  }

  subscribers(route: Route): number {
    return route.subscribers
  }

  absentBacklog({ linked }: Route): AbsentBacklog {
    return this.#outbound.absentBacklog(linked.peers)
  }

  confirming(route: Route): readonly string[] {
    return route.linked.peers
  }

  explain(route: Route, { remote }: ReaderLists): void {
    remote.push(...atMostOnceReaders(route))
  }

  /** Whether the targets' links have capacity. They are asked once per batch, because only a flush uses it up. */
  canTake({ linked: targets }: Route): boolean {
    if (targets !== this.#targets) return this.#outbound.ready(targets.peers)
    return (this.#admitted ||= this.#outbound.ready(targets.peers))
  }

  awaited({ linked }: Route): string[] {
    return linked.peers.filter((peer) => !this.#outbound.ready([peer]))
  }

  /** A publication with a token gets its own batch, which receivers acknowledge. */
  add(route: Route, publication: Publication): void {
    const token = publication.tokens?.once
    const apart = token !== undefined || this.#targets !== route.linked || !this.#fits(publication)
    if (apart) this.#begin(publication)
    this.#targets = route.linked
    this.#run = undefined
    this.#append(route, publication, publication.stamp)
    const writer = this.#writer
    if (token !== undefined || writer.count >= MAX_BATCH_MESSAGES || writer.length >= this.#maxBytes) this.flush(token)
  }

  #append(route: Route, publication: Publication, stamp: Uint8Array | undefined): void {
    this.#writer.add(publication.topic, publication.rest, stamp, publication.head)
    publication.path = 'direct'
    publication.remote += route.subscribers
  }

  /** A message that fills a batch by itself gains nothing from the compact form. */
  #begin({ head, rest }: SplitMessage): void {
    this.flush()
    const isCompact = joinedLength(head, rest) < MAX_BATCH_BYTES
    this.#writer = isCompact ? this.#compact : this.#plain
    this.#maxBytes = isCompact ? MAX_COMPACT_BATCH_BYTES : MAX_BATCH_BYTES
    const isSmall = isCompact && rest.length < HALF_WRITE_BYTES / 32
    this.#maxWireBytes = isSmall ? HALF_WRITE_BYTES : MAX_BATCH_BYTES
  }

  /** Lets later publications share the stamp of the one just added, unless its batch has left. */
  beginRun(_route: Route, { topic }: Publication, version: number): void {
    if (this.#targets !== undefined) this.#run = { topic, version }
  }

  /**
   * Adds a publication under the previous one's stamp, if nothing has happened in between and it fits the batch. A run
   * travels in one frame and is delivered in one step, so causal order can treat it as a single message.
   */
  extendRun(route: Route, publication: Publication, version: number): boolean {
    const run = this.#run
    if (run?.version !== version || run.topic !== publication.topic || route.linked !== this.#targets) return false
    if (!this.#fits(publication)) return false
    this.#append(route, publication, SAME_STAMP)
    return true
  }

  #fits({ head, rest }: SplitMessage): boolean {
    const { count, length, expansion } = this.#writer
    const size = length + joinedLength(head, rest)
    return count < MAX_BATCH_MESSAGES && size <= this.#maxBytes && size - expansion <= this.#maxWireBytes
  }

  flush(token?: number): void {
    const targets = this.#targets
    if (targets === undefined) return
    this.#targets = this.#run = undefined
    this.#admitted = false
    const kind = token === undefined ? FRAME.messages : FRAME.asked
    const framed = (batch: Uint8Array): Uint8Array => (token === undefined ? batch : encodeAsked(token, batch))
    if (this.#writer === this.#compact) {
      const { peers, bytes } = this.#outbound.sendCompact(targets.peers, kind, this.#compact, framed)
      this.#compact.clear()
      this.#count(peers, bytes)
      return
    }
    // Links copy the body, so the buffer is reused, unless a large message has grown it.
    const body = this.#plain.take()
    if (body.length > 2 * MAX_BATCH_BYTES) this.#writer = this.#plain = new BatchWriter()
    const peers = this.#outbound.send(targets.peers, kind, framed(body))
    this.#count(peers, peers * body.length)
  }

  #count(batches: number, bytes: number): void {
    this.#c.stats.batches.direct += batches
    this.#c.stats.bytes.direct += bytes
  }

  /** Returns the number of local subscriptions reached. */
  #receive(link: Link, batch: Uint8Array): number {
    const { compactFrames, arrivals, local } = this.#c
    return arrivals.batch(DeliveryPath.link, link.peer, batch, local, compactFrames.admit(link, batch))
  }
}
