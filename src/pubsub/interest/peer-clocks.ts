/** Converts a peer's steady time to this node's monotonic time, by asking the peer how much time has passed. */

import { decodeClock, encodeClock } from '../../../protocols/publish-subscribe/clock-codec.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { PublisherLinks } from '../common/publisher-links.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import type { Transit } from '../common/transit.ts'
import { MomentBounds } from './core/moment-bounds.ts'
import type { InterestView, PeerListener } from './interest-view.ts'

export interface PeerClocksComponents {
  readonly self: string
  readonly clock: Clock
  readonly steady: SteadyClock
  readonly view: Pick<InterestView, 'knows' | 'incarnationOf'>
  readonly outbound: Pick<PublisherLinks, 'signal'>
  readonly transit: Pick<Transit, 'after'>
}

export interface ClockListener {
  /** Gets a monotonic time that is not after the moment, or undefined if the peer has not answered. */
  located(time: number | undefined): void
  /** The sequence number at a monotonic time. The query is repeated while its delay leaves that number in doubt. */
  sequenceAt?(time: number): number
}

interface Conversion {
  readonly peer: string
  readonly incarnation: number | undefined
  readonly listener: ClockListener
  readonly bounds: MomentBounds
  readonly startedAt: number
  /** When each query was sent, by token. */
  readonly queries: Map<number, number>
  timer?: Timer
}

const RETRY_MS = 2_000
/** Outlasts a short loss of contact. */
const TIMEOUT_MS = 60_000
/** The first query often waits for its link to open, so further ones are worth a short delay. */
const MAX_SAMPLES = 3
const REFINE_MS = 500
const MAX_CONVERSIONS_PER_PEER = 16_384

/** Answers are not cached, because the peer's clock may jump between two conversions. */
export class PeerClocks implements PeerListener {
  readonly #c: PeerClocksComponents
  readonly #byPeer = new Map<string, Set<Conversion>>()
  readonly #byToken = new Map<number, Conversion>()
  #token = 0

  constructor(components: PeerClocksComponents) {
    this.#c = components
  }

  /** Calls the listener once, possibly synchronously. */
  locate(peer: string, moment: number, listener: ClockListener): void {
    const { self, clock, steady } = this.#c
    const startedAt = clock.monotonic()
    const pending = this.#byPeer.get(peer) ?? new Set()
    const bounds = new MomentBounds(moment)
    const incarnation = this.#c.view.incarnationOf(peer)
    const conversion: Conversion = { peer, incarnation, listener, bounds, startedAt, queries: new Map() }
    this.#byPeer.set(peer, pending.add(conversion))
    if (peer === self) bounds.add(startedAt, steady.now(), startedAt)
    if (peer === self || pending.size > MAX_CONVERSIONS_PER_PEER) this.#finish(conversion)
    else this.#ask(conversion)
  }

  #ask(conversion: Conversion): void {
    const { clock, outbound, view, transit } = this.#c
    const { peer, bounds, queries, startedAt } = conversion
    conversion.timer?.cancel()
    conversion.timer = transit.after(bounds.samples > 0 ? REFINE_MS : RETRY_MS, [peer], () => {
      if (bounds.samples > 0 || clock.monotonic() - startedAt >= TIMEOUT_MS) this.#finish(conversion)
      else this.#ask(conversion)
    })
    const isRetry = queries.size > bounds.samples
    if (isRetry && !view.knows(peer)) return
    const token = ++this.#token
    queries.set(token, clock.monotonic())
    this.#byToken.set(token, conversion)
    outbound.signal(peer, FRAME.clockQuery, encodeClock({ token, time: 0 }))
  }

  onQuery(peer: string, body: Uint8Array): void {
    const { outbound, steady } = this.#c
    outbound.signal(peer, FRAME.clockAnswer, encodeClock({ ...decodeClock(body), time: steady.now() }))
  }

  onAnswer(peer: string, body: Uint8Array): void {
    const { token, time } = decodeClock(body)
    const conversion = this.#byToken.get(token)
    if (conversion?.peer !== peer) return
    const { bounds, listener, queries, startedAt } = conversion
    const now = this.#c.clock.monotonic()
    bounds.add(queries.get(token)!, time, now)
    const isExact = listener.sequenceAt?.(bounds.earliest) === listener.sequenceAt?.(bounds.latest)
    // A query that has waited behind a transfer gives a time that is too early by that wait.
    const wasDelayed = now - queries.get(token)! > RETRY_MS
    if (isExact || bounds.samples >= MAX_SAMPLES || (now - startedAt >= REFINE_MS && !wasDelayed))
      this.#finish(conversion)
    else this.#ask(conversion)
  }

  #finish(conversion: Conversion): void {
    const { peer, bounds, listener, queries, timer } = conversion
    const pending = this.#byPeer.get(peer)!
    timer?.cancel()
    for (const token of queries.keys()) this.#byToken.delete(token)
    pending.delete(conversion)
    if (pending.size === 0) this.#byPeer.delete(peer)
    listener.located(bounds.samples > 0 ? bounds.earliest : undefined)
  }

  /** The peer's next process has another clock. */
  down(peer: string, mayReturn: boolean): void {
    if (!mayReturn) for (const conversion of [...(this.#byPeer.get(peer) ?? [])]) this.#finish(conversion)
  }

  joining(peer: string, incarnation: number): void {
    for (const conversion of [...(this.#byPeer.get(peer) ?? [])])
      if ((conversion.incarnation ?? incarnation) !== incarnation) this.#finish(conversion)
  }

  stop(): void {
    for (const peer of [...this.#byPeer.keys()]) this.down(peer, false)
  }
}
