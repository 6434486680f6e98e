/** The sending half of a link: packs frames into batches and applies backpressure. */

import { MeshError } from '../../../protocols/errors.ts'
import { BATCH_BYTES, BATCH_EXPANSION, BATCH_FRAMES, COUNTED } from '../../../protocols/framing/constants.ts'
import { FrameWriter } from '../../../protocols/framing/frame-writer.ts'
import type { Credit, Hello } from '../../../protocols/framing/messages.ts'
import { RECORD_HEADER_BYTES } from '../../../protocols/resumption/constants.ts'
import { paceCollector } from '../../base/collector-pacing.ts'
import type { Channel, Timer } from '../../base/ports.ts'
import type { Flushable } from './flush-scheduler.ts'
import type { BatchLimits, SenderLink, SenderOwner } from './sender-port.ts'
import { allocateSlab, SLAB_BYTES } from './slab-pool.ts'
import { Transmitter } from './transmitter.ts'

const NO_OVERHEAD = { batch: 0, message: 0 }
const DEFAULT_BATCH: BatchLimits = { bytes: BATCH_BYTES, frames: BATCH_FRAMES, wait: 0 }
/** Unsent bytes at which `writable` turns false. With 4 batches, small messages are about 10% slower. */
const HIGH_WATER = 16 * BATCH_BYTES
/** Limit on queued acknowledgements and credit. A peer that exceeds it by not reading loses the stream. */
const MAX_URGENT = 1 << 20
/** Raises that limit for each frame of a grown window, because a closing agent refuses all its messages at once. */
const URGENT_BYTES_PER_FRAME = 256

/** A batch is sent when it is full or when the scheduler flushes it. Frames queue until a channel is attached. */
export class LinkSender implements Flushable {
  readonly #owner: SenderOwner
  readonly #link: SenderLink
  readonly #writer: FrameWriter
  readonly #transmitter: Transmitter
  readonly #highWater: number
  /** The batch size that fills one transport message, and the security overhead per frame. */
  readonly #batchBytes: number
  readonly #frameBytes: number
  readonly #batchFrames: number
  readonly #batchWait: number
  /** Runs while the batch being built waits for more frames. */
  #waitTimer: Timer | undefined
  /** From the peer's hello. */
  #maxFrame: number | undefined
  /** Counted frames in the batch being built, and their bytes. */
  #frames = 0
  #counted = 0
  /** The part of `#counted` that is not sent. */
  #expansion = 0
  /** How far the latest counted frame has taken the queue beyond its limit. */
  #overshoot = 0
  #scheduled = false
  #flushedIn = -1
  #drained: PromiseWithResolvers<void> | undefined
  /** Monotonic time at which the link was last saturated. */
  crowdedAt = Number.NEGATIVE_INFINITY

  constructor(owner: SenderOwner, link: SenderLink) {
    this.#owner = owner
    this.#link = link
    const { batch, message } = link.security?.overhead ?? NO_OVERHEAD
    const limits = (link.handler.batched && link.lane !== 'control' && owner.limits.batch) || DEFAULT_BATCH
    this.#batchBytes = Math.min(limits.bytes, BATCH_BYTES - batch - (link.handler.resumable ? RECORD_HEADER_BYTES : 0))
    this.#batchFrames = limits.frames
    this.#batchWait = limits.wait
    this.#frameBytes = message
    this.#highWater = Math.min(HIGH_WATER, owner.limits.queueBytes)
    this.#writer = new FrameWriter(SLAB_BYTES, (slab) => this.#transmitter.left(slab), allocateSlab)
    this.#transmitter = new Transmitter(owner, link, this.#writer, () => this.#pumped())
  }

  get closed(): boolean {
    return this.#transmitter.closed
  }

  get writable(): boolean {
    const { closed, queue, credit } = this.#transmitter
    return (
      !closed &&
      queue.bytes + this.#writer.size < this.#highWater &&
      credit.remainsAfter(queue.frames + this.#frames, queue.counted + this.#counted)
    )
  }

  /** Unsent bytes. */
  get queued(): number {
    return this.#transmitter.queue.bytes + this.#writer.size
  }

  /** All bytes given to the channel. */
  get written(): number {
    return this.#transmitter.written
  }

  /** Whether a caller is waiting in `drained`. */
  get awaited(): boolean {
    return this.#drained !== undefined
  }

  /** Counted bytes sent. */
  get carried(): number {
    return this.#transmitter.credit.spent
  }

  /** See `SendCredit.exceeds`. */
  hasMoreCreditThan(window: Credit): boolean {
    return this.#transmitter.credit.exceeds(window)
  }

  /** Monotonic time of the last attempt to transmit. */
  get activeAt(): number {
    return this.#transmitter.activeAt
  }

  /** The buffer to encode into, between `begin` and `end`. */
  get buffer(): Buffer {
    return this.#writer.buffer
  }

  // ---- the channel and the peer ------------------------------------------------------------------------------------

  attach(channel: Channel): void {
    this.#transmitter.attach(channel)
    this.flush()
  }

  /** Called when the channel has drained. */
  unblocked(): void {
    this.#transmitter.unblocked()
  }

  /** Applies the peer's limits. Queued frames go out with the next flush. */
  greeted(hello: Hello): void {
    this.#maxFrame = hello.maxFrame
    this.#transmitter.credit.raise(hello)
  }

  granted(credit: Credit): void {
    this.#transmitter.granted(credit)
  }

  // ---- frames ------------------------------------------------------------------------------------------------------

  /** Sends a frame that uses credit. Throws like `begin`. */
  send(kind: number, body: Uint8Array): boolean {
    const at = this.begin(kind | COUNTED, body.length)
    this.buffer.set(body, at)
    return this.end(at + body.length, true)
  }

  /** Sends `start` and `body` as one frame, which uses credit for `expansion` more bytes. Throws like `begin`. */
  sendCompact(kind: number, start: Uint8Array, body: Uint8Array, expansion: number): boolean {
    if (this.#expansion > 0 && this.#expansion + expansion > BATCH_EXPANSION) this.#seal()
    const at = this.begin(kind | COUNTED, start.length + body.length)
    this.buffer.set(start, at)
    this.buffer.set(body, at + start.length)
    this.#expansion += expansion
    return this.end(at + start.length + body.length, true, expansion)
  }

  /** Sends a frame in order without using credit or waiting for a full batch. Never throws. */
  sendInOrder(kind: number, body: Uint8Array): void {
    if (this.closed) return
    if (this.queued > this.#owner.limits.queueBytes + this.#overshoot + MAX_URGENT) {
      this.#link.abort(new MeshError('ERR_LIMIT', `${this.#link.peer} does not read its replies`))
      return
    }
    const at = this.#start(kind, body.length)
    this.buffer.set(body, at)
    this.end(at + body.length, false)
    this.expedite()
  }

  /** Sends a frame ahead of those that wait for credit. Never throws. */
  sendUrgent(kind: number, body: Uint8Array): void {
    if (this.closed) return
    const { urgent } = this.#transmitter
    const at = urgent.begin(kind, body.length)
    urgent.buffer.set(body, at)
    urgent.end(at + body.length)
    if (urgent.size > MAX_URGENT && urgent.size > MAX_URGENT + URGENT_BYTES_PER_FRAME * this.#link.peakGrowth)
      this.#link.abort(new MeshError('ERR_LIMIT', `${this.#link.peer} does not read its acknowledgements`))
    else this.#schedule()
  }

  /**
   * Starts a frame of at most `bound` body bytes in the batch being built; returns where in `buffer` the body begins.
   */
  begin(kind: number, bound: number): number {
    const { peer } = this.#link
    if (this.closed) throw new MeshError('ERR_LINK_CLOSED', `the link to ${peer} is closed`)
    if (bound >= (this.#maxFrame ?? this.#owner.maxFrameOf(peer))) {
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `A message of ${bound} bytes exceeds the peer's frame limit; send larger data as a stream`
      )
    }
    const { queueBytes } = this.#owner.limits
    // A writable link accepts one more frame of any size. Otherwise large messages would fail unpredictably.
    const overshoot = Math.max(0, this.queued + bound - queueBytes)
    if (overshoot > 0 && this.queued >= this.#highWater) {
      throw new MeshError(
        'ERR_QUEUE_FULL',
        `The send queue for ${peer} is full with ${this.queued} bytes. Await earlier sends before sending more.`
      )
    }
    this.#overshoot = overshoot
    return this.#start(kind, bound)
  }

  #start(kind: number, bound: number): number {
    const { size } = this.#writer
    if (size > 0 && size + bound + (this.#frames + 1) * this.#frameBytes > this.#batchBytes) this.#seal()
    if (this.#batchWait > 0 && this.#writer.size === 0) this.#beginWait()
    return this.#writer.begin(kind, bound)
  }

  /** Finishes the current frame. Returns whether the link is still writable. */
  end(end: number, counted: boolean, expansion = 0): boolean {
    const bytes = this.#writer.end(end)
    // The application usually drops the data that it has sent. Many small messages leave enough garbage of their own.
    paceCollector(bytes - expansion)
    if (counted) {
      this.#frames++
      this.#counted += bytes + expansion
    }
    if (this.#writer.size + this.#frames * this.#frameBytes >= this.#batchBytes || this.#frames >= this.#batchFrames) {
      this.#seal()
      this.#transmitter.pump()
    } else {
      this.#schedule()
    }
    if (this.writable) return true
    this.crowdedAt = this.#owner.iteration.monotonic
    return false
  }

  // ---- batches -----------------------------------------------------------------------------------------------------

  #beginWait(): void {
    this.#waitTimer ??= this.#owner.clock.after(this.#batchWait, () => this.flushAll())
  }

  #endWait(): void {
    this.#waitTimer?.cancel()
    this.#waitTimer = undefined
  }

  /** Schedules a batch that waits for more frames. */
  expedite(): void {
    if (this.#waitTimer === undefined) return
    this.#endWait()
    this.#schedule()
  }

  #seal(): void {
    this.#endWait()
    this.#transmitter.queue.add(
      this.#writer.seal(),
      this.#frames,
      this.#counted,
      this.#link.security?.evidence(),
      this.#expansion
    )
    this.#frames = 0
    this.#counted = 0
    this.#expansion = 0
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#owner.iteration.schedule(this, this.#flushedIn)
  }

  /** Like `flush`, including a batch that waits for more frames. */
  flushAll(): void {
    this.#endWait()
    this.flush()
  }

  flush(): void {
    this.#scheduled = false
    this.#flushedIn = this.#owner.iteration.number
    this.#transmit(false)
  }

  /** The open batch keeps growing while the link is stalled, so batch size adapts to link speed. */
  #transmit(last: boolean): void {
    if (this.closed) return
    if (this.#transmitter.queue.next !== undefined) this.#transmitter.pump(last)
    if (this.#writer.size > 0 && (last || this.#maySeal)) this.#seal()
    this.#transmitter.pump(last)
  }

  get #maySeal(): boolean {
    return this.#waitTimer === undefined && !this.#transmitter.stalled
  }

  /** Resolves when `writable` is true again; rejects with `ERR_LINK_CLOSED`. */
  drained(): Promise<void> {
    if (this.closed) {
      return Promise.reject(new MeshError('ERR_LINK_CLOSED', `the link to ${this.#link.peer} is closed`))
    }
    if (this.writable) return Promise.resolve()
    this.#drained ??= Promise.withResolvers()
    return this.#drained.promise
  }

  /** Runs after each transmission: schedules the open batch and wakes waiting senders. */
  #pumped(): void {
    if (this.#writer.size > 0 && this.#maySeal) this.#schedule()
    if (this.#drained !== undefined && this.writable) {
      this.#drained.resolve()
      this.#drained = undefined
    }
  }

  // ---- ending ------------------------------------------------------------------------------------------------------

  /** Flushes as much as credit allows. */
  finish(): void {
    this.#transmit(true)
  }

  /** Discards the queue and returns the number of unsent counted frames. */
  close(cause: Error | undefined): number {
    const unsent = this.#transmitter.queue.frames + this.#frames
    this.#endWait()
    this.#transmitter.close()
    this.#drained?.promise.catch(() => {})
    this.#drained?.reject(new MeshError('ERR_LINK_CLOSED', `the link to ${this.#link.peer} closed`, { cause }))
    this.#drained = undefined
    return unsent
  }
}
