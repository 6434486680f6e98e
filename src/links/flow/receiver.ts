/** The receiving half of a link: parses frames, enforces credit and dispatches them. */

import { MeshError } from '../../../protocols/errors.ts'
import { BATCH_BYTES, COUNTED, FIRST_PROTOCOL_KIND, Kind } from '../../../protocols/framing/constants.ts'
import { FrameReader, type OnFrame } from '../../../protocols/framing/frame-reader.ts'
import type { Credit } from '../../../protocols/framing/messages.ts'
import { paceCollector } from '../../base/collector-pacing.ts'
import type { Clock } from '../../base/ports.ts'
import { releaseBuffer } from '../../base/release-buffer.ts'
import type { Link, LinkHandler } from '../types.ts'
import { ReceiveCredit } from './credit.ts'
import type { WindowPath } from './credit-window.ts'

/** A link reports that its peer is alive at most this often, which is far more than failure detection needs. */
const HEARD_INTERVAL_MS = 1

/** A link pauses after this much expansion. One read from a socket returns about as many bytes. */
const BURST_BYTES = BATCH_BYTES / 2

export interface LinkReceiverOwner {
  readonly clock: Clock
  readonly limits: {
    /** The receive limits, advertised in each hello. */
    readonly window: Credit
    /** Whether the window may grow on a long path. Default false. */
    readonly adaptiveCredit?: boolean
    readonly maxFrame: number
  }
  heard(peer: string, now: number): void
  /** Charges uncounted frames to the peer's rate limit. Returns false if it is exceeded. */
  allowsUncounted(peer: string, frames: number): boolean
}

export interface ReceiverLink extends Link, WindowPath {
  /** Whether the peer's hello has arrived. */
  readonly greeted: boolean
}

/** Every protocol frame uses either credit or the peer's quota of uncounted frames. */
export class LinkReceiver {
  readonly credit: ReceiveCredit
  /** Monotonic time of the last read. */
  heardAt: number
  /** All bytes received. */
  bytes = 0
  #reportedAt = Number.NEGATIVE_INFINITY
  readonly #owner: LinkReceiverOwner
  readonly #link: ReceiverLink
  readonly #handler: LinkHandler
  readonly #control: OnFrame
  readonly #reader: FrameReader
  /** The expansion since the last pause. */
  #burst = 0

  /** `control` handles link-level frames. If it throws, the link is aborted. */
  constructor(owner: LinkReceiverOwner, link: ReceiverLink, handler: LinkHandler, control: OnFrame) {
    const { window, maxFrame, adaptiveCredit } = owner.limits
    this.#owner = owner
    this.#link = link
    this.#handler = handler
    this.#control = control
    this.heardAt = owner.clock.monotonic()
    this.credit = new ReceiveCredit(window, maxFrame, adaptiveCredit && handler.adaptiveCredit ? link : undefined)
    this.#reader = new FrameReader(maxFrame, (kind, body) => this.#frame(kind, body), releaseBuffer)
  }

  /** The bytes of the incomplete frame. */
  get held(): number {
    return this.#reader.held
  }

  /** Call when bytes have arrived, which a secure channel may not pass on yet. */
  heard(): void {
    this.heardAt = this.#owner.clock.monotonic()
    if (this.heardAt - this.#reportedAt >= HEARD_INTERVAL_MS) {
      this.#reportedAt = this.heardAt
      this.#owner.heard(this.#link.peer, this.heardAt)
    }
  }

  push(chunk: Uint8Array): void {
    if (this.#link.closed) return
    this.bytes += chunk.length
    this.#read(chunk)
  }

  /** Without a chunk, it resumes after a pause. */
  #read(chunk?: Uint8Array): void {
    try {
      if (chunk === undefined) this.#reader.resume()
      else this.#reader.push(chunk)
    } catch (error) {
      this.#link.abort(error as Error)
    }
  }

  /**
   * See `Link.expanded`. One read can hold thousands of compact messages, which would overflow the queue of a loop that
   * keeps up. So the link pauses until pending promise jobs have run, which is still before the next I/O event.
   */
  expanded(bytes: number): void {
    if (!this.credit.expand(bytes))
      throw new MeshError('ERR_PROTOCOL', `${this.#link.peer} exceeded its flow-control credit`)
    this.#burst += bytes
    if (this.#burst < BURST_BYTES || this.#reader.paused) return
    this.#reader.pause()
    queueMicrotask(() => process.nextTick(() => this.#resume()))
  }

  #resume(): void {
    this.#burst = 0
    if (!this.#link.closed) this.#read()
  }

  /** Handles every frame that has arrived, because the stream has ended. */
  finish(): void {
    while (this.#reader.paused && !this.#link.closed) this.#resume()
  }

  #frame(kind: number, body: Uint8Array): boolean {
    const link = this.#link
    if (link.closed) return false
    if (!link.greeted && kind !== Kind.hello)
      throw new MeshError('ERR_PROTOCOL', 'The first frame on a link must be a hello')
    if (kind < FIRST_PROTOCOL_KIND) {
      this.#control(kind, body)
      return kind === Kind.credit || kind === Kind.progress
    }
    if (kind >= COUNTED) {
      if (!this.credit.receive(body.length))
        throw new MeshError('ERR_PROTOCOL', `${link.peer} exceeded its flow-control credit`)
    } else {
      // Otherwise a sender could bypass flow control by clearing the counted bit.
      if (this.#handler.counted?.has(kind) === true) {
        throw new MeshError('ERR_PROTOCOL', `A frame of kind ${kind} must have the counted bit set`)
      }
      this.chargeUncounted(1)
    }
    const { length } = body
    const burst = this.#burst
    const isSpent = this.#handler.frame(link, kind & ~COUNTED, body) === true
    // A frame that expands holds many small messages, which leave enough garbage of their own.
    paceCollector(length - (this.#burst - burst))
    return isSpent
  }

  /** Throws `ERR_LIMIT` if the peer exceeds its quota of uncounted frames. */
  chargeUncounted(frames: number): void {
    if (this.#owner.allowsUncounted(this.#link.peer, frames)) return
    throw new MeshError('ERR_LIMIT', `${this.#link.peer} sends too many frames that cost no credit`)
  }
}
