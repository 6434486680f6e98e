import type { Stream, StreamCloseEvent, StreamMessageEvent } from '@libp2p/interface'
import { MeshError } from '../../protocols/errors.ts'
import type { Channel, ConnectionTransport } from '../base/ports.ts'
import { bufferedBytes, chunksOf, readDirectly } from './chunks.ts'
import { YamuxStream } from './yamux/stream.ts'

const ignore = (): void => {}

/**
 * Adapts a libp2p stream to the Channel port. The stream's window bounds unread data. The owner bounds unsent data by
 * honouring `write() === false`.
 *
 * Reading starts when `onBytes` is set, so early data is not lost. An early close is reported once `onClose` is set.
 */
export class StreamChannel implements Channel {
  readonly peer: string
  readonly transport: ConnectionTransport
  readonly protocol: string
  readonly direction: 'inbound' | 'outbound'
  onDrain: () => void = ignore
  readonly #stream: Stream
  readonly #closeTimeout: number
  #onBytes: (chunk: Uint8Array) => void = ignore
  #onClose: ((error?: Error) => void) | undefined
  #reading = false
  #paused = false
  /** True inside `stream.resume()`, which emits data synchronously. A pause is deferred until it returns. */
  #resuming = false
  /** Chunks that the stream had already emitted when the owner paused. */
  #held: Uint8Array[] = []
  /** `write` returned false, so `onDrain` is due. */
  #full = false
  /** The peer closed its write side, so a later close is graceful. */
  #peerFinished: boolean
  /** The stream was already closed at construction and will emit no close event. */
  readonly #closedAtStart: boolean
  #closing: Promise<void> | undefined
  #ended: { error: Error | undefined; notified: boolean } | undefined

  constructor(
    stream: Stream,
    peer: string,
    transport: ConnectionTransport,
    closeTimeout: number,
    roundTrip: () => number | undefined
  ) {
    this.#stream = stream
    if (stream instanceof YamuxStream) stream.roundTrip = roundTrip
    this.#closeTimeout = closeTimeout
    this.peer = peer
    this.transport = transport
    this.protocol = stream.protocol
    this.direction = stream.direction
    this.#peerFinished = stream.remoteWriteStatus === 'closed' && stream.status !== 'reset'
    this.#closedAtStart = stream.status === 'closed'
    stream.addEventListener('drain', this.#drained)
    stream.addEventListener('close', this.#closed)
    stream.addEventListener('remoteCloseWrite', this.#finished)
    if (stream.status === 'reset' || stream.status === 'aborted') this.#finish(this.#lost())
  }

  get onBytes(): (chunk: Uint8Array) => void {
    return this.#onBytes
  }

  set onBytes(take: (chunk: Uint8Array) => void) {
    this.#onBytes = take
    if (this.#reading) return
    this.#reading = true
    this.#stream.addEventListener('message', this.#received)
    readDirectly(this.#stream, this.#receivedChunk)
    queueMicrotask(this.#closeWhenRead)
  }

  get onClose(): (error?: Error) => void {
    return this.#onClose ?? ignore
  }

  set onClose(notify: (error?: Error) => void) {
    this.#onClose = notify
    if (this.#ended !== undefined) queueMicrotask(() => this.#notifyClose())
  }

  get buffered(): number | undefined {
    return bufferedBytes(this.#stream)
  }

  write(bytes: Uint8Array): boolean {
    if (this.#ended !== undefined || this.#closing !== undefined) return true
    try {
      if (this.#stream.send(bytes)) return true
      this.#full = true
      return false
    } catch (error) {
      // The stream has closed. Its close event notifies the owner.
      this.#stream.abort(error as Error)
      return true
    }
  }

  pause(): void {
    if (this.#ended !== undefined) return
    this.#paused = true
    if (!this.#resuming && this.#stream.readStatus === 'readable') this.#stream.pause()
  }

  resume(): void {
    if (!this.#paused || this.#ended !== undefined) return
    this.#paused = false
    this.#deliver(this.#held.splice(0))
    if (this.#paused || this.#resuming) return
    if (this.#stream.readStatus === 'paused') this.#resumeStream()
    this.#closeWhenRead()
  }

  /** `resume()` grants a new window even if the reader pauses during the call, so the pause is applied afterwards. */
  #resumeStream(): void {
    this.#resuming = true
    try {
      this.#stream.resume()
    } catch (error) {
      this.#stream.abort(error as Error)
    } finally {
      this.#resuming = false
    }
    if (this.#paused && this.#stream.readStatus === 'readable') this.#stream.pause()
  }

  close(): Promise<void> {
    this.#closing ??= this.#closeBothWays()
    return this.#closing
  }

  abort(error: Error): void {
    this.#stream.abort(error)
    this.#finish(error)
  }

  async #closeBothWays(): Promise<void> {
    if (this.#ended !== undefined) return
    const signal = AbortSignal.timeout(this.#closeTimeout)
    try {
      // Resume and discard input, because a paused stream would never see the peer's close.
      this.#onBytes = ignore
      this.#reading = true
      this.#stream.addEventListener('message', ignore)
      this.resume()
      await this.#stream.close({ signal })
      await this.#untilEnded(signal)
      // The connection was lost during protocol negotiation, so no close event will follow.
      if (this.#closedAtStart) this.#finish(this.#lost())
    } catch (error) {
      this.#stream.abort(error as Error)
      this.#finish(error as Error)
    }
  }

  #untilEnded(signal: AbortSignal): Promise<void> {
    if (this.#ended !== undefined || this.#stream.status !== 'open') return Promise.resolve()
    return new Promise((resolve, reject) => {
      const done = () => {
        signal.removeEventListener('abort', late)
        resolve()
      }
      const late = () => reject(new MeshError('ERR_TIMEOUT', `Peer ${this.peer} did not close its side in time`))
      signal.addEventListener('abort', late, { once: true })
      this.#stream.addEventListener('close', done, { once: true })
    })
  }

  readonly #received = (event: StreamMessageEvent): void => {
    if (this.#paused) this.#held.push(...chunksOf(event.data))
    else this.#deliver(chunksOf(event.data))
    if (this.#peerFinished) queueMicrotask(this.#closeWhenRead)
  }

  readonly #receivedChunk = (chunk: Uint8Array): void => {
    if (this.#paused) this.#held.push(chunk)
    else this.#onBytes(chunk)
  }

  #deliver(pieces: Uint8Array[]): void {
    let given = 0
    while (given < pieces.length && !this.#paused && this.#ended === undefined) this.#onBytes(pieces[given++]!)
    if (given < pieces.length) this.#held = [...pieces.slice(given), ...this.#held]
  }

  /** Deferred so that the stream's own drain listener can flush its buffer first. */
  readonly #drained = (): void => {
    if (this.#full) queueMicrotask(this.#checkDrained)
  }

  readonly #checkDrained = (): void => {
    const busy = this.#stream.writableNeedsDrain || this.#stream.writeBufferLength > 0
    if (!this.#full || busy || this.#ended !== undefined) return
    this.#full = false
    this.onDrain()
  }

  readonly #finished = (): void => {
    this.#peerFinished = true
    if (this.#reading) queueMicrotask(this.#closeWhenRead)
  }

  /**
   * Closes once the peer has finished and all its data is delivered. The stream's 'end' event is not used because it
   * fires too early if the peer finished before protocol negotiation did.
   */
  readonly #closeWhenRead = (): void => {
    const unread = this.#held.length > 0 || this.#stream.readBufferLength > 0
    if (this.#peerFinished && !unread && this.#ended === undefined) void this.close()
  }

  readonly #closed = (event: StreamCloseEvent): void => {
    if (event.error !== undefined) this.#finish(this.#lost(event.error))
    else if (this.#peerFinished || this.#closing !== undefined) this.#finish(undefined)
    else this.#finish(this.#lost())
  }

  #lost(cause?: Error): Error {
    if (cause instanceof MeshError) return cause
    const why = cause === undefined ? 'the connection closed' : cause.message
    return new MeshError('ERR_LINK_CLOSED', `The stream ${this.protocol} with ${this.peer} failed: ${why}`, { cause })
  }

  #finish(error: Error | undefined): void {
    if (this.#ended !== undefined) return
    this.#ended = { error, notified: false }
    this.#held = []
    this.#notifyClose()
  }

  #notifyClose(): void {
    if (this.#ended === undefined || this.#ended.notified || this.#onClose === undefined) return
    this.#ended.notified = true
    this.#onClose(this.#ended.error)
  }
}
