/** The log way: every publication is appended to its publisher's log, from which subscriptions fetch it. */

import { MeshError } from '../../../protocols/errors.ts'
import { ANY_PUBLISHER, FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import {
  decodeDeparted,
  decodeEntries,
  decodeFetch,
  encodeDeparted,
  encodeFetch
} from '../../../protocols/publish-subscribe/log-codec.ts'
import type { Fetch } from '../../../protocols/publish-subscribe/messages.ts'
import { encodeMissed, type Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { validatePattern } from '../../base/core/topic.ts'
import type { Link } from '../../links/types.ts'
import type { Publication } from '../common/publication.ts'
import { randomId } from '../common/random-id.ts'
import type { Memory } from '../common/types.ts'
import { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { FrameHandlers, Subscribed, SubscribeRequest, Way, WayContext, WaySender } from '../way.ts'
import { LogClient } from './log-client.ts'
import { LogServer } from './log-server.ts'
import { PublicationLog } from './publication-log.ts'
import type { ReadableLog } from './types.ts'

export interface LogWayComponents extends WayContext {
  /** Returns a stream replica of that log that is complete for the pattern. */
  streamed(publisher: string, pattern: string, logId: number): ReadableLog | undefined
  /** Called when a reader opens. */
  read(): void
}

/** A request and its answer may each have to open a link. */
const ANSWER_ROUND_TRIPS = 3

/** Connects this node's log, the server that serves it and the client that reads other logs to the network. */
export class LogWay implements Way, WaySender<string> {
  readonly name = 'log'
  readonly senders = [this]
  readonly frames: FrameHandlers = {
    [FRAME.entries]: ({ peer }, body) => this.client.entries(peer, decodeEntries(body)),
    [FRAME.departed]: ({ peer }, body) => this.client.discovered(peer, decodeDeparted(body))
  }
  readonly controlFrames: FrameHandlers = { [FRAME.fetch]: ({ peer }, body) => this.#fetch(peer, body) }
  readonly log: PublicationLog
  readonly server: LogServer
  readonly client: LogClient
  readonly #c: LogWayComponents

  constructor(components: LogWayComponents) {
    const { self, clock, membership, emit, report = () => {}, coalescer, outbound } = components
    const limits = components.limits.log
    this.#c = components
    this.log = new PublicationLog({
      clock,
      limits,
      report,
      open: () => components.publisher.pump(),
      logId: membership.self.incarnation,
      newRun: () => randomId(components.rng),
      grown: () => this.server.pump(),
      failed: (messages, topics) => {
        this.server.unlogged(topics)
        for (let i = 0; i < messages; i++)
          coalescer.note('unlogged', 0, (count) => emit({ kind: 'unlogged', messages: count }))
      }
    })
    this.client = new LogClient({
      clock,
      steady: components.steady,
      membership,
      limits,
      emit,
      ask: (peer, fetch) => this.#ask(peer, fetch),
      afterAnswers: (timeout, peers, expired) => {
        const roundTrip = Math.max(0, ...peers.map((peer) => components.links.roundTripTo(peer) ?? 0))
        return components.transit.after(timeout + Math.floor(ANSWER_ROUND_TRIPS * roundTrip), peers, expired)
      },
      isAbsent: components.view.isAbsent,
      awaitsRole: (publisher, source) => components.admission.awaitsRole(publisher, source)
    })
    this.server = new LogServer({
      clock,
      peerClocks: components.peerClocks,
      own: this.log,
      replica: (publisher, pattern, logId) =>
        components.streamed(publisher, pattern, logId) ?? this.client.replica(publisher, pattern),
      send: (peer, body) => (peer === self ? this.#deliverLocally(body) : outbound.offer(peer, FRAME.entries, body)),
      unreadable: (peer, error) =>
        coalescer.note('unreadable', 0, () => emit({ kind: 'publication-log-unreadable', peer, error })),
      missed: (peer, reader, reason, messages) => {
        const notice = { reason, messages, reader, queue: '', publisher: '', topics: [] }
        if (peer === self) this.missed(peer, notice)
        // A reader can open before its node is in the view.
        else outbound.signal(peer, FRAME.missed, encodeMissed(notice))
      },
      mayBeForgotten: (created) => Math.max(created, this.log.logId) < clock.now() - 2 * limits.retention.age,
      readers: limits.readers,
      reads: (peer, pattern) => peer === self || components.admission.reads(peer, pattern),
      read: (anyReader) => {
        this.log.eager = anyReader
        if (anyReader) components.read()
      }
    })
  }

  async open({ store, disk }: Memory): Promise<void> {
    this.client.open(store)
    if (disk !== undefined) await this.log.open(disk)
  }

  /** Readers are not announced, and a later one may ask for any topic, so the log is on every route. */
  targets(topic: string): string {
    return topic
  }

  serves(topic: string): boolean {
    return this.server.wanting(topic).some(({ peer }) => !this.#c.view.isAbsent(peer))
  }

  /** It is never full, because the log's retention does not wait for readers. */
  absentBacklog(topic: string): 'open' | undefined {
    return this.server.wanting(topic).some(({ peer }) => this.#c.view.isAbsent(peer)) ? 'open' : undefined
  }

  canTake(): boolean {
    return !this.log.full
  }

  add(_topic: string, publication: Publication): void {
    publication.sequence = this.log.append(publication.topic, publication.rest, publication.head)
  }

  /** The subscription fetches only what it has room for, so it never applies backpressure. */
  subscribe(request: SubscribeRequest): Subscribed {
    const { options, limits, owner } = request
    this.client.check(owner, options)
    const subscription = new ReliableSubscription(request, this.#c)
    const ready = this.client.feed(subscription, options, limits)
    return { subscription, announce: () => ready, failed: (error) => subscription.fail(error as MeshError) }
  }

  #ask(peer: string, fetch: Fetch): void {
    if (peer !== this.#c.self) this.#c.outbound.signal(peer, FRAME.fetch, encodeFetch(fetch))
    else this.#c.clock.endOfIteration(() => this.server.fetch(peer, fetch))
  }

  /** Delivers a frame to this node asynchronously, as a link would. */
  #deliverLocally(body: Uint8Array): boolean {
    this.#c.clock.endOfIteration(() => this.client.entries(this.#c.self, decodeEntries(body)))
    return true
  }

  /** Throws `ERR_MALFORMED` or `ERR_INVALID_TOPIC`. */
  #fetch(peer: string, body: Uint8Array): void {
    const fetch = decodeFetch(body)
    validatePattern(fetch.pattern)
    if (fetch.publisher === ANY_PUBLISHER) this.#listDeparted(peer, fetch)
    else this.server.fetch(peer, fetch)
  }

  #listDeparted(peer: string, { reader, pattern, value, creation }: Fetch): void {
    const { admission, outbound, clock, peerClocks } = this.#c
    if (!admission.reads(peer, pattern) || this.client.departedSince(pattern, 0).length === 0) return
    const answer = (since: number): void => {
      const logs = this.client.departedSince(pattern, since)
      if (logs.length > 0) outbound.send([peer], FRAME.departed, encodeDeparted({ reader, logs }))
    }
    const located = (time: number | undefined): void => {
      if (time !== undefined) answer(time + clock.now() - clock.monotonic())
    }
    if (creation !== undefined) peerClocks.locate(peer, creation.time, { located })
    else answer(value)
  }

  /** Handles a notice for one of this node's readers. */
  missed(peer: string, notice: Missed): void {
    this.client.missed(peer, notice)
  }

  /** An outbound link carried the entries that the peer reads, and an inbound link those that this node reads. */
  linkClosed({ peer, direction }: Link): void {
    if (direction === 'outbound') this.server.forget(peer)
    this.client.broken(peer)
  }

  linkWritable(): void {
    this.server.pump()
  }

  /** Entries of this node's log that its readers have yet to be sent. */
  drain(): number {
    return this.server.behind(this.log.newest).reduce((sum, { entries }) => sum + entries, 0)
  }

  unsent(): number {
    const readers = this.log.durable ? [] : this.server.behind(this.log.newest)
    return readers.reduce((most, { peer, entries }) => (peer === this.#c.self ? most : Math.max(most, entries)), 0)
  }

  /** Tells every reader how long the log is, once it is written. */
  async reportHead(): Promise<void> {
    await this.log.end()
    this.server.reportHead()
  }

  /** Throws `ERR_NO_DATA_DIR`. */
  checkDurable(): void {
    if (this.log.durable) return
    const message = 'A durable publication requires a node with a dataDir.'
    throw new MeshError('ERR_NO_DATA_DIR', message, { details: { key: 'durable' } })
  }

  stop(): Promise<void> {
    if (!this.log.durable) {
      for (const { peer } of this.server.behind(this.log.newest)) this.#c.outbound.onDropped(peer, 'ERR_STOPPED')
    }
    // A reader that is behind learns how much it misses, also if the stop did not wait for it.
    if (this.drain() > 0) this.server.reportHead()
    this.client.stop()
    this.server.stop()
    return this.log.close()
  }
}
