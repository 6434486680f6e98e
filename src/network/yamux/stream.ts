import type { Logger } from '@libp2p/interface'
import { AbstractStream, type SendResult } from '@libp2p/utils'
import type { Uint8ArrayList } from 'uint8arraylist'
import type { WindowBudget } from '../../base/core/flow/adaptive-window.ts'
import { type DirectSource, isFlowing, type OnChunk } from '../chunks.ts'
import { INITIAL_WINDOW_BYTES, ReceiveWindow } from '../core/receive-window.ts'
import type { SendWindow } from '../core/send-window.ts'
import { Flag, FrameType, HEADER_BYTES } from './frames.ts'

/** Two Noise messages. Larger writes are split, so that backpressure applies between their frames. */
const MAX_BODY_BYTES = 2 * 65_519 - HEADER_BYTES
/** A stream may send small writes of this many bytes per round trip while the connection's window is full. */
const ALLOWANCE_BYTES = 2_048

/** The muxer, as seen by a stream. */
export interface YamuxSession {
  readonly log: Logger
  /** Whether the connection is waiting to drain. */
  readonly saturated: boolean
  /** In ms. Undefined until the peer has answered a ping. */
  readonly pingTime: number | undefined
  /** Shared by all streams of the connection. */
  readonly window: Readonly<Pick<SendWindow, 'isFull' | 'step' | 'sent' | 'confirmed'>>
  /** Calls the stream's `onMuxerDrain` when the window has room for it. */
  awaitTurn(stream: YamuxStream): void
  /** Copies `body`. Returns false if the connection is saturated, and throws if it is closed. */
  sendData(flags: number, stream: number, body: Uint8Array, isOpening: boolean): boolean
  /** Sends a frame without a body. Does nothing if the connection is closed. */
  sendControl(type: number, flags: number, stream: number, length: number): void
}

/** A Yamux stream. Data skips libp2p's read and write buffers unless it has to wait. */
export class YamuxStream extends AbstractStream implements DirectSource {
  onChunk: OnChunk | undefined = undefined
  /** A better estimate of the round-trip time than the session's rare pings, in ms. It sizes the receive window. */
  roundTrip: (() => number | undefined) | undefined = undefined
  readonly receiveWindow: ReceiveWindow
  readonly #session: YamuxSession
  readonly #number: number
  #sendWindow = INITIAL_WINDOW_BYTES
  /** What is left of the allowance, and the position in the connection whose confirmation renews it. */
  #allowance = 0
  #allowanceFrom = -1
  /** An inbound stream is acknowledged by the first frame that it sends. */
  #pendingFlags: number

  constructor(
    session: YamuxSession,
    number: number,
    direction: 'inbound' | 'outbound',
    maxWindowBytes: number,
    budget: WindowBudget
  ) {
    // The read buffer must hold a full window. Otherwise a paused stream is reset instead of slowing its sender.
    const maxReadBufferLength = maxWindowBytes + INITIAL_WINDOW_BYTES
    super({ id: `${number}`, direction, log: session.log.newScope(`${direction}:${number}`), maxReadBufferLength })
    this.#session = session
    this.#number = number
    this.#pendingFlags = direction === 'inbound' ? Flag.ack : Flag.none
    this.receiveWindow = new ReceiveWindow(maxWindowBytes, budget)
    this.addEventListener('close', () => this.receiveWindow.release())
  }

  // ---- sending -----------------------------------------------------------------------------------------------------

  override send(data: Uint8Array | Uint8ArrayList): boolean {
    const fits = data instanceof Uint8Array && data.length > 0 && data.length <= this.#sendable
    const waits = this.writableNeedsDrain || this.sendingData || this.writeBuffer.byteLength > 0
    if (!fits || waits || this.writeStatus !== 'writable' || this.#session.window.isFull) return super.send(data)
    if (this.#sendFrame(data)) return true
    this.writableNeedsDrain = true
    return false
  }

  sendData(data: Uint8ArrayList): SendResult {
    let sentBytes = 0
    while (sentBytes < data.byteLength) {
      const end = Math.min(data.byteLength, sentBytes + this.#sendable)
      if (end === sentBytes || !this.#hasTurn(data.byteLength - sentBytes)) return { sentBytes, canSendMore: false }
      if (!this.#sendFrame(data.subarray(sentBytes, end))) return { sentBytes: end, canSendMore: false }
      sentBytes = end
    }
    return { sentBytes, canSendMore: true }
  }

  /** Whether the stream may send now, with `bytes` left to write. If not, it gets in line. */
  #hasTurn(bytes: number): boolean {
    const { isFull, sent, confirmed } = this.#session.window
    if (!isFull) return true
    if (confirmed > this.#allowanceFrom) {
      this.#allowance = ALLOWANCE_BYTES
      this.#allowanceFrom = sent
    }
    if (bytes > this.#allowance) {
      this.#session.awaitTurn(this)
      return false
    }
    this.#allowance -= bytes
    return true
  }

  /** See `bufferedBytes`. Data that did not have to wait has been copied. */
  get buffered(): number {
    return this.writeBufferLength
  }

  /** The largest body that may be sent now. */
  get #sendable(): number {
    return Math.min(this.#sendWindow, this.#session.window.step, MAX_BODY_BYTES)
  }

  #sendFrame(body: Uint8Array): boolean {
    this.#sendWindow -= body.length
    return this.#session.sendData(this.#takeFlags(), this.#number, body, this.protocol === '')
  }

  #takeFlags(): number {
    const flags = this.#pendingFlags
    this.#pendingFlags = Flag.none
    return flags
  }

  /** Applies the peer's window update. A peer that does not read cannot use updates to fill the socket's buffer. */
  granted(bytes: number): void {
    this.#sendWindow += bytes
    if (!this.#session.saturated) this.onMuxerDrain()
  }

  /** Emits 'drain' only once the buffer is empty. Otherwise a writer such as a relay would add more than each turn takes. */
  override onMuxerDrain(): void {
    if (!this.writableNeedsDrain) return
    this.writableNeedsDrain = false
    try {
      if (this.processSendQueue()) super.onMuxerDrain()
    } catch {
      // The connection has closed, and the stream was aborted with that error.
    }
  }

  async sendCloseWrite(): Promise<void> {
    this.#session.sendControl(FrameType.windowUpdate, this.#takeFlags() | Flag.fin, this.#number, 0)
  }

  sendReset(): void {
    this.#session.sendControl(FrameType.windowUpdate, Flag.rst, this.#number, 0)
  }

  // ---- receiving ---------------------------------------------------------------------------------------------------

  received(chunk: Uint8Array): void {
    if (this.remoteWriteStatus === 'closed') return
    if (this.receiveWindow.use(chunk.length)) this.receiveWindow.sample(performance.now())
    if (this.onChunk !== undefined && isFlowing(this)) this.onChunk(chunk)
    else this.onData(chunk)
    if (this.receiveWindow.updateDue) this.#updateWindow(true)
  }

  protected override dispatchReadBuffer(): void {
    super.dispatchReadBuffer()
    if (this.receiveWindow.updateDue) this.#updateWindow(false)
  }

  /** Unread data holds the update back, so a stream that has no reader yet slows its sender too. */
  #updateWindow(keepsUp: boolean): void {
    if (this.readStatus === 'paused' || this.readBufferLength > 0 || this.remoteWriteStatus === 'closed') return
    const roundTrip = this.roundTrip === undefined ? this.#session.pingTime : this.roundTrip()
    // The reader may have just closed the stream, which then must not take from the budget again.
    const increment = this.receiveWindow.update(performance.now(), roundTrip, keepsUp && this.status === 'open')
    if (increment > 0) this.#session.sendControl(FrameType.windowUpdate, this.#takeFlags(), this.#number, increment)
  }

  /** A paused stream sends no window updates, which stops the peer. */
  sendPause(): void {}

  sendResume(): void {
    if (this.receiveWindow.updateDue) this.#updateWindow(false)
  }

  /** Yamux cannot signal this. Further data is discarded on arrival. */
  async sendCloseRead(): Promise<void> {}
}
