import { encodeNumbered } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import type { Taken } from '../../../protocols/publish-subscribe/messages.ts'
import { type Numbered, RetainedStream, type Span } from '../../core/pubsub/retained-stream.ts'
import type { Clock, Timer } from '../ports.ts'
import type { PubSubLimits } from './limits.ts'
import type { PublicationLog } from './log/publication-log.ts'
import type { Outbound } from './outbound.ts'
import type { PubSubStats } from './stats.ts'

export interface AssuredStreamParts {
  clock: Clock
  outbound: Outbound
  limits: PubSubLimits
  stats: PubSubStats
  /** This node's incarnation. */
  epoch: number
  /** What this node has published. */
  log: () => Pick<PublicationLog, 'epoch' | 'began' | 'newest'>
}

/** Retries are `tail` × 2ⁿ ms apart, with n at most this: 4 s, by the defaults. */
const SLOWEST_RETRY = 4

/** The numbered stream to one node that asks for messages at least once: what it has not taken is sent again, as long as that node lives. */
export class AssuredStream {
  readonly #peer: string
  /** Which of this node's streams this is. */
  readonly #serial: number
  readonly #parts: AssuredStreamParts
  /** Number in the log of the last message that is in the stream, or could be. */
  readonly #end: () => number
  readonly #stream: RetainedStream
  #retry: Timer | undefined
  /** Retries since the receiver last came any further. */
  #tries = 0
  /** It is to be told where the stream is, and has not answered since. */
  #unheard = false
  /** The highest number of what it has announced. */
  #interest = 0
  /** Until it is no longer waited for. */
  #leave: Timer | undefined

  constructor(peer: string, serial: number, parts: AssuredStreamParts, end: () => number) {
    this.#peer = peer
    this.#serial = serial
    this.#parts = parts
    this.#end = end
    const { windowBytes: window, history } = parts.limits
    this.#stream = new RetainedStream({ window, history })
  }

  get unconfirmed(): number {
    return this.#stream.unconfirmed
  }

  get full(): boolean {
    return this.#stream.full
  }

  /** Whether not everything was taken. */
  get pending(): boolean {
    return this.#stream.pending
  }

  /** The first place in the causal order of what was not received; Infinity where all was. */
  get unreceived(): number {
    return this.#stream.unreceived
  }

  /** See `RetainedStream.push`. */
  push(body: Uint8Array, token: number, place: number, span: Span): void {
    this.#stream.push(body, token, place, span, this.#interest)
    this.send()
  }

  /** What the link has no room for now waits for the next call. */
  send(): void {
    const { outbound, stats } = this.#parts
    const stream = this.#stream
    for (let numbered = stream.peek(); numbered !== undefined; numbered = stream.peek()) {
      if (!outbound.offer(this.#peer, FRAME.numbered, this.#frame(numbered))) break
      stats.batches.direct++
      stats.bytes.direct += numbered.batch.length
      stream.sent()
    }
    this.#watch()
  }

  #frame(numbered: Numbered): Uint8Array {
    const { epoch, log } = this.#parts
    const { epoch: own, began } = log()
    return encodeNumbered({ epoch, stream: this.#serial, log: own, began, ...numbered })
  }

  #watch(): void {
    const { pending, away } = this.#stream
    if (this.#retry !== undefined || !(pending || this.#unheard) || away) return
    const { clock, limits } = this.#parts
    this.#retry = clock.after(limits.tail * 2 ** Math.min(this.#tries, SLOWEST_RETRY), () => {
      this.#retry = undefined
      this.#tries++
      this.#again()
    })
  }

  #again(): void {
    this.#stream.rewind()
    const probe = this.#stream.probe(this.#end(), this.#interest)
    this.#parts.outbound.offer(this.#peer, FRAME.numbered, this.#frame(probe))
    this.send()
  }

  /** It has come further, or its way is new: the next retry is soon. */
  #hasten(): void {
    this.#tries = 0
    this.#retry?.cancel()
    this.#retry = undefined
  }

  /** Returns false for what was said of another stream. */
  acknowledged({ epoch, stream, received, taken }: Taken): boolean {
    if (epoch !== this.#parts.epoch || stream !== this.#serial) return false
    const unheard = this.#unheard
    this.#unheard = false
    if (this.#stream.acknowledge(received, taken) || unheard) this.#hasten()
    this.send()
    return true
  }

  /** A link to the peer is gone, and perhaps what was on it. */
  unlinked(): void {
    this.#hasten()
    this.#watch()
  }

  /** The peer is held to be dead. It may only be cut off: what it wants is kept for a while, within bounds. */
  away(forget: () => void): void {
    this.#stream.away = true
    this.#leave ??= this.#parts.clock.after(this.#parts.limits.retention, forget)
  }

  /** It was only cut off. */
  back(): void {
    this.#leave?.cancel()
    this.#leave = undefined
    this.#stream.away = false
    this.#unheard = true
    this.#tries = 0
    this.#again()
  }

  /** The peer wants something: it is told from where on, so that it can tell what it may miss later. */
  wanted(interest: number, first: boolean): void {
    this.#interest = Math.max(this.#interest, interest)
    if (!first) return
    this.#unheard = true
    this.#again()
  }

  stop(): void {
    this.#retry?.cancel()
    this.#leave?.cancel()
  }
}
