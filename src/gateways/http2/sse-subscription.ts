/** Streams a topic to one HTTP client as server-sent events. */

import { toCloudEvent } from '../../../protocols/envelope/cloudevents.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { MAX_OFFSETS } from '../../../protocols/http2/constants.ts'
import {
  checkpoint,
  EVENT_STREAM_HEADERS,
  HEARTBEAT,
  HEARTBEAT_MS,
  serverSentEvent
} from '../../../protocols/http2/event-stream.ts'
import { type EventOffset, formatProgress, parseProgress } from '../../../protocols/http2/offsets.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import type { Timer } from '../../base/ports.ts'
import type { Subscription } from '../../pubsub/types.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { HttpExchange } from './exchange.ts'

/** Queue limit per client. The backlog stays in the publishers' logs. */
const MAX_QUEUE = { messages: 256, bytes: 2 ** 20 }
/** Publishers that have sent this client nothing are tracked up to this many offsets, since each lengthens every id. */
const MAX_QUIET_OFFSETS = 16

/**
 * The client reads the publishers' logs at its own pace and never slows a publisher. Each event id encodes its offset
 * in every log, so it can resume with `Last-Event-ID`.
 */
export class SseSubscription {
  readonly #components: GatewayComponents
  readonly #exchange: HttpExchange
  readonly #pattern: string
  /** Offsets by publisher, least recently updated first. */
  readonly #offsets = new Map<string, EventOffset>()
  #since: number
  #id = ''
  #timer: Timer | undefined

  constructor(components: GatewayComponents, exchange: HttpExchange, pattern: string) {
    this.#components = components
    this.#exchange = exchange
    this.#pattern = pattern
    this.#since = Math.floor(components.clock.now())
  }

  /** Resolves when the client disconnects. */
  async run(caller: string): Promise<void> {
    const { headers } = this.#exchange
    const last = headers['last-event-id']
    const resumed = typeof last === 'string' && last !== ''
    if (resumed) this.#resume(last)
    const proxyAgent = this.#components.proxyAgent(caller, { hops: 1 })
    try {
      const from = resumed ? { after: [...this.#offsets.values()], time: this.#since } : 'now'
      const subscription = proxyAgent.subscribe(this.#pattern, { from, maxQueue: MAX_QUEUE })
      this.#exchange.onGone = () => void subscription.close()
      await subscription.ready
      this.#exchange.open(200, EVENT_STREAM_HEADERS)
      this.#beat(subscription)
      while (!this.#exchange.over) await this.#copy(subscription)
    } catch (error) {
      if (!this.#exchange.over) throw error
    } finally {
      this.#timer?.cancel()
      await proxyAgent.close()
    }
  }

  #resume(id: string): void {
    const { since, places } = parseProgress(id)
    this.#since = since
    for (const place of places) this.#offsets.set(place.publisher, place)
    this.#id = id
  }

  /** Returns when the subscription ends or after reporting a gap. The next call continues after the gap. */
  async #copy(subscription: Subscription): Promise<void> {
    const exchange = this.#exchange
    try {
      for await (const message of subscription) {
        if (subscription.position !== undefined) this.#advance(subscription.position)
        exchange.write(serverSentEvent(this.#id, JSON.stringify(toCloudEvent(message))))
        const whenWritable = exchange.whenWritable()
        if (whenWritable !== undefined) await whenWritable
      }
      exchange.end()
    } catch (error) {
      if ((error as MeshError).code !== 'ERR_GAP') throw error
      this.#reportGap(error)
    }
  }

  #reportGap(error: unknown): void {
    this.#exchange.write(serverSentEvent(this.#id, JSON.stringify(problemOf(error)), 'gap'))
  }

  #advance({ publisher, epoch, sequence }: EventOffset): void {
    const known = this.#offsets.get(publisher)
    if (known !== undefined && known.epoch !== epoch) {
      this.#reportGap(
        new MeshError('ERR_GAP', `Publisher ${publisher} has a new log. Unread messages of the old one are lost.`)
      )
    }
    this.#offsets.delete(publisher)
    // On resume, an evicted publisher's messages are replayed from the time that the client first subscribed.
    if (this.#offsets.size >= MAX_OFFSETS) this.#offsets.delete(this.#offsets.keys().next().value!)
    this.#offsets.set(publisher, { publisher, epoch, sequence })
    this.#id = formatProgress({ since: this.#since, places: [...this.#offsets.values()] })
  }

  /**
   * Also sends an id, so that a client that has had no event can resume without depending on the publishers' clocks.
   */
  #beat(subscription: Subscription): void {
    this.#timer = this.#components.clock.after(HEARTBEAT_MS, () => this.#beat(subscription))
    if (this.#exchange.whenWritable() !== undefined) return
    const before = this.#id
    for (const offset of subscription.offsets?.().toSorted((a, b) => b.sequence - a.sequence) ?? []) {
      const known = this.#offsets.get(offset.publisher)
      const isNew =
        known === undefined
          ? this.#offsets.size < MAX_QUIET_OFFSETS
          : known.epoch !== offset.epoch || known.sequence < offset.sequence
      if (isNew) this.#advance(offset)
    }
    this.#exchange.write(this.#id === before ? HEARTBEAT : HEARTBEAT + checkpoint(this.#id))
  }
}
