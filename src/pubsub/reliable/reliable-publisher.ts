/** Publisher side of at-least-once delivery. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { BatchWriter } from '../../../protocols/publish-subscribe/codec.ts'
import { MAX_BATCH_BYTES, MAX_BATCH_MESSAGES } from '../../../protocols/publish-subscribe/constants.ts'
import type { StreamAck } from '../../../protocols/publish-subscribe/messages.ts'
import type { Publication } from '../common/publication.ts'
import { type ReaderLists, reliableReaders } from '../core/explain.ts'
import type { AbsentBacklog } from '../core/route.ts'
import type { RemoteObstacle } from '../core/waits.ts'
import type { PeerListener } from '../interest/interest-view.ts'
import type { WaySender } from '../way.ts'
import type { Span } from './core/retained-stream.ts'
import { ReliableStream, type ReliableStreamComponents } from './reliable-stream.ts'

/** Delta-encodes the log sequence numbers of a batch. */
class BatchSpan {
  readonly before: number
  readonly #numbers = new ByteWriter(64)
  #last: number

  constructor(before: number) {
    this.before = this.#last = before
  }

  add(sequence: number): void {
    this.#numbers.number(sequence - this.#last)
    this.#last = sequence
  }

  finish(): Span {
    return { before: this.before, last: this.#last, numbers: this.#numbers.finish() }
  }
}

/** The peers with at-least-once subscriptions to a topic. */
interface ReliableRoute {
  readonly topic: string
  readonly peers: readonly string[]
  /** Counts subscriptions on live peers only. */
  readonly subscribers: number
  /** Identifies the set of peers. */
  readonly key: string
}

/** Keeps one numbered stream per subscribed peer. Nothing is dropped while that peer is alive. */
export class ReliablePublisher implements WaySender<ReliableRoute>, PeerListener {
  readonly name = 'reliable'
  readonly stampPath = DeliveryPath.reliable
  readonly #c: ReliableStreamComponents
  readonly #streams = new Map<string, ReliableStream>()
  /** The batch being built. `causalNumber` is its first causal sequence number, or 0. */
  #batch:
    | { route: ReliableRoute; writer: BatchWriter; causalNumber: number; span: BatchSpan; forced?: boolean }
    | undefined
  #serial = 0

  constructor(components: ReliableStreamComponents) {
    this.#c = components
  }

  /** The number of batches that reachable receivers have yet to confirm. */
  get unconfirmed(): number {
    return this.#streams.values().reduce((sum, stream) => sum + stream.unconfirmed, 0)
  }

  /** The most publications that one receiver has yet to confirm, unless it can fetch them from the log after a restart. */
  get unsent(): number {
    if (this.#c.log.durable) return 0
    return this.#streams.values().reduce((most, stream) => Math.max(most, stream.unconfirmedPublications), 0)
  }

  /** Returns undefined if no peer has an at-least-once subscription to the topic. */
  targets(topic: string): ReliableRoute | undefined {
    const { view } = this.#c
    if (view.reliable.patterns === 0) return undefined
    const peers = view.reliable.match(topic).map(({ peer }) => peer)
    if (peers.length === 0) return undefined
    const subscribers = view.reliableOf(topic).reduce((total, peer) => total + peer.subscribers, 0)
    return { topic, peers, subscribers, key: peers.join(' ') }
  }

  subscribers(route: ReliableRoute): number {
    return route.subscribers
  }

  absentBacklog({ peers }: ReliableRoute): AbsentBacklog {
    const absent = peers.filter(this.#c.view.isAbsent)
    if (absent.length === 0) return undefined
    return absent.some((peer) => this.#streams.get(peer)?.isNearlyDropping) ? 'full' : 'open'
  }

  confirming(route: ReliableRoute): readonly string[] {
    return route.peers
  }

  explain({ topic }: ReliableRoute, { remote }: ReaderLists): void {
    remote.push(...reliableReaders(this.#c.view.reliableOf(topic)))
  }

  /** Whether all receivers have window space. */
  canTake({ peers }: ReliableRoute, { forced }: Publication): boolean {
    for (const peer of peers) if (forced ? this.#streams.get(peer)?.congested : this.#isFull(peer)) return false
    return true
  }

  obstacles({ peers }: ReliableRoute): RemoteObstacle[] {
    return peers.filter((peer) => this.#isFull(peer)).map((peer) => ({ peer, via: 'stream', name: '' }))
  }

  awaited({ peers }: ReliableRoute): string[] {
    return peers.filter((peer) => this.#isFull(peer) && this.#streams.get(peer)!.unconfirmed > 0)
  }

  /** Whether the peer has yet to receive the batch with that token. */
  isSending(peer: string, token: number): boolean {
    return this.#streams.get(peer)?.isSending(token) === true
  }

  /** The open batch counts, because a publication that is accepted but not sent would hold up its causal successors. */
  #isFull(peer: string): boolean {
    const stream = this.#streams.get(peer)
    if (!stream?.isFullWith(this.#batch?.writer.length ?? 0)) return false
    return stream.isFullWith(0) || this.#batch!.route.peers.includes(peer)
  }

  /** Whether the peer has unconsumed messages. */
  retains(peer: string): boolean {
    return this.#batch?.route.peers.includes(peer) === true || this.#streams.get(peer)?.pending === true
  }

  /** The lowest causal sequence number that the peer has not received, or Infinity. */
  unreceived(peer: string): number {
    const known = this.#streams.get(peer)?.unreceived ?? Number.POSITIVE_INFINITY
    const { route, causalNumber } = this.#batch ?? { route: undefined, causalNumber: 0 }
    return causalNumber > 0 && route?.peers.includes(peer) ? Math.min(known, causalNumber) : known
  }

  /** A publication with a token gets its own batch, which receivers acknowledge. */
  add(route: ReliableRoute, publication: Publication): void {
    const { topic, bytes, stamp, causalNumber, sequence } = publication
    const token = publication.tokens?.reliable
    publication.remote += route.subscribers
    if (publication.path === 'local' && route.subscribers > 0) publication.path = 'direct'
    const batch = this.#batch
    const full = batch !== undefined && batch.writer.length + bytes.length > MAX_BATCH_BYTES
    if (full || token !== undefined || batch?.route.key !== route.key) this.flush()
    this.#batch ??= { route, writer: new BatchWriter(), causalNumber: 0, span: new BatchSpan(sequence - 1) }
    const { writer, span } = this.#batch
    span.add(sequence)
    if (publication.forced) this.#batch.forced = true
    if (this.#batch.causalNumber === 0) this.#batch.causalNumber = causalNumber
    writer.add(topic, bytes, stamp)
    if (token !== undefined || writer.count >= MAX_BATCH_MESSAGES || writer.length >= MAX_BATCH_BYTES) this.flush(token)
  }

  flush(token = 0): void {
    const batch = this.#batch
    if (batch === undefined) return
    this.#batch = undefined
    const body = batch.writer.finish()
    const span = batch.span.finish()
    for (const peer of batch.route.peers) {
      if (!this.#c.view.reliable.has(peer)) continue
      this.#stream(peer).push(body, token, batch.causalNumber, span, batch.forced === true)
    }
  }

  #stream(peer: string): ReliableStream {
    let stream = this.#streams.get(peer)
    if (stream === undefined) {
      stream = new ReliableStream(peer, ++this.#serial, this.#c, this.#end)
      this.#streams.set(peer, stream)
    }
    return stream
  }

  /** Excludes the current batch, which has not reached the streams yet. */
  readonly #end = (): number => this.#batch?.span.before ?? this.#c.log.newest

  /** Resumes sending after links become writable. */
  pump(): void {
    for (const stream of this.#streams.values()) if (stream.pending) stream.send()
  }

  acknowledged(peer: string, taken: StreamAck): void {
    const stream = this.#streams.get(peer)
    const wasCongested = stream?.congested
    if (stream?.acknowledged(taken) && (wasCongested || !stream.isFullWith(0))) this.#c.publisher.pump()
  }

  /** Handles a closed link, whose frames may have been lost. */
  unlinked(peer: string): void {
    this.#streams.get(peer)?.unlinked()
  }

  /** Handles a peer that was declared dead. */
  away(peer: string): void {
    this.#stream(peer).away(() => this.#c.view.forgetReliable(peer))
    this.#c.publisher.pump()
  }

  absence(peer: string): void {
    this.#streams.get(peer)?.review()
  }

  /** Batches mix topics, so the peer must read them from the log, which applies the current rules. */
  forbidden(peer: string): void {
    this.#streams.get(peer)?.clear()
  }

  /** Handles a subscription announcement. */
  wanted(peer: string, interest: number, first: boolean): void {
    this.#stream(peer).wanted(interest, first, this.#c.view.mayBeLate(peer))
  }

  /** Handles a peer that returned without restarting. */
  back(peer: string): void {
    this.#streams.get(peer)?.back()
  }

  unwanted(peer: string): void {
    const stream = this.#streams.get(peer)
    if (stream === undefined) return
    stream.stop()
    this.#streams.delete(peer)
    this.#c.publisher.pump()
  }

  stop(): void {
    for (const [peer, stream] of this.#streams) {
      const { unconfirmed } = stream
      const topics = unconfirmed > 0 ? [...stream.unconfirmedTopics()] : []
      if (topics.length > 0)
        this.#c.sendMissed(peer, { reason: 'stopped', messages: 0, reader: 0, queue: '', publisher: '', topics })
      for (let i = 0; i < unconfirmed; i++) this.#c.outbound.onDropped(peer, 'ERR_STOPPED')
    }
    for (const peer of [...this.#streams.keys()]) this.unwanted(peer)
  }
}
