/** Streams a topic to one HTTP client as server-sent events. */

import { toCloudEvent } from '../../../protocols/envelope/cloudevents.ts'
import { MeshError } from '../../../protocols/errors.ts'
import {
  checkpoint,
  EVENT_STREAM_HEADERS,
  HEARTBEAT,
  HEARTBEAT_MS,
  serverSentEvent
} from '../../../protocols/http2/event-stream.ts'
import { parseProgress } from '../../../protocols/http2/offsets.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import type { Timer } from '../../base/ports.ts'
import { YIELDS } from '../../pubsub/common/options.ts'
import type { Subscription } from '../../pubsub/common/types.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { HttpExchange } from './listener/exchange.ts'
import { SseCursor } from './sse-cursor.ts'

/** Queue limit per client. The backlog stays in the publishers' logs. */
const MAX_QUEUE = { messages: 256, bytes: 2 ** 20 }

/**
 * The client reads the publishers' logs at its own pace and never slows a publisher. Each event id encodes its offset
 * in every log, so it can resume with `Last-Event-ID`.
 */
export class SseSubscription {
  readonly #components: GatewayComponents
  readonly #exchange: HttpExchange
  readonly #pattern: string
  readonly #cursor: SseCursor
  readonly #resumed: boolean
  #timer: Timer | undefined

  constructor(components: GatewayComponents, exchange: HttpExchange, pattern: string) {
    this.#components = components
    this.#exchange = exchange
    this.#pattern = pattern
    const last = String(exchange.headers['last-event-id'] ?? '')
    this.#resumed = last !== ''
    const progress = this.#resumed ? parseProgress(last) : { since: Math.floor(components.clock.now()), places: [] }
    this.#cursor = new SseCursor(progress, (message) => this.#reportGap(new MeshError('ERR_GAP', message)))
  }

  /** Resolves when the client disconnects. */
  async run(caller: string): Promise<void> {
    const { clock, departures } = this.#components
    const proxyAgent = this.#components.proxyAgent(caller, { hops: 1 })
    try {
      const from = this.#resumed ? { after: this.#cursor.offsets, time: this.#cursor.since } : 'now'
      // A slow client outside the mesh must not make publishers wait.
      const options = { from, maxQueue: MAX_QUEUE, [YIELDS]: true } as const
      const subscription = proxyAgent.subscribe(this.#pattern, options)
      this.#exchange.onGone = () => void subscription.close()
      await subscription.ready
      this.#exchange.open(200, EVENT_STREAM_HEADERS)
      if (this.#resumed) this.#cursor.resume(departures, clock.now())
      this.#beat(subscription, !this.#resumed)
      while (!this.#exchange.over) await this.#copy(subscription)
    } catch (error) {
      if (!this.#exchange.over) throw error
    } finally {
      this.#timer?.cancel()
      await proxyAgent.close()
    }
  }

  /** Returns when the subscription ends or after reporting a gap. The next call continues after the gap. */
  async #copy(subscription: Subscription): Promise<void> {
    const exchange = this.#exchange
    try {
      for await (const message of subscription) {
        this.#advance(subscription)
        exchange.write(serverSentEvent(this.#cursor.id, JSON.stringify(toCloudEvent(message))))
        const whenWritable = exchange.whenWritable()
        if (whenWritable !== undefined) await whenWritable
      }
      exchange.end()
    } catch (error) {
      const { code, details } = error as MeshError
      if (code !== 'ERR_GAP') throw error
      // The cursor reports a reset itself, with an id in the new log.
      const resets =
        details?.['reason'] === 'log-replaced' ? this.#cursor.checkResets(subscription.offsets?.() ?? []) : []
      if (!resets.includes(details?.['publisher'] as string)) this.#reportGap(error)
    }
  }

  #reportGap(error: unknown): void {
    this.#exchange.write(serverSentEvent(this.#cursor.id, JSON.stringify(problemOf(error)), 'gap'))
  }

  #advance(subscription: Subscription): void {
    const { position } = subscription
    if (position === undefined) return
    if (!this.#cursor.continues(position)) this.#cursor.checkResets(subscription.offsets?.() ?? [])
    this.#cursor.advance(position)
  }

  /**
   * Also sends an id, so that a client that has had no event can resume. A new client `lacksId` even if no publisher has
   * an offset yet. Its id then holds only the start time.
   */
  #beat(subscription: Subscription, lacksId = false): void {
    this.#timer = this.#components.clock.after(HEARTBEAT_MS, () => this.#beat(subscription))
    if (this.#exchange.whenWritable() !== undefined) return
    const before = this.#cursor.id
    this.#cursor.sync(subscription.offsets?.() ?? [], this.#components.departures, this.#components.clock.now())
    const { id } = this.#cursor
    this.#exchange.write(id === before && !lacksId ? HEARTBEAT : HEARTBEAT + checkpoint(id))
  }
}
