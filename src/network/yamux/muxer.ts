/** Yamux (`/yamux/1.0.0`), as specified in https://github.com/libp2p/specs/tree/master/yamux. */

import {
  type AbortOptions,
  type CreateStreamOptions,
  type Logger,
  type MessageStream,
  MuxerClosedError,
  type StreamMuxerFactory,
  serviceCapabilities,
  TooManyOutboundProtocolStreamsError
} from '@libp2p/interface'
import { AbstractStreamMuxer } from '@libp2p/utils'
import type { Uint8ArrayList } from 'uint8arraylist'
import { MeshError } from '../../../protocols/errors.ts'
import type { WindowBudget } from '../../base/core/flow/adaptive-window.ts'
import { PeriodicCheck } from '../../base/periodic-check.ts'
import { systemClock } from '../../system/clock.ts'
import { chunksOf, readDirectly } from '../chunks.ts'
import { pingIdAt, ReturnDelay } from '../core/return-delay.ts'
import { SendWindow } from '../core/send-window.ts'
import { Uplink } from '../core/uplink.ts'
import { NoiseStream } from '../noise/stream.ts'
import { AckBacklog, MAX_ACK_BACKLOG } from './ack-backlog.ts'
import { closeConnection } from './close-connection.ts'
import { FrameBatch } from './frame-batch.ts'
import { Flag, type FrameListener, FrameType, GoAwayCode, HEADER_BYTES, writeHeader, YamuxReader } from './frames.ts'
import { type YamuxSession, YamuxStream } from './stream.ts'

const PROTOCOL = '/yamux/1.0.0'
/** Keeps an idle connection from reaching the TCP transport's two-minute timeout. */
const PING_INTERVAL_MS = 30_000
/** Pings that are sent even on a busy connection, because the handshake distorts the first round trip. */
const ROUND_TRIP_SAMPLES = 2
/** Limit on control frames that queue up while the peer does not read. It can provoke them, for example with pings. */
const MAX_QUEUED_CONTROL_FRAMES = 16_384
const MAX_STREAM_ID = 2 ** 32 - 1
const NO_BODY = new Uint8Array(0)
const header = new Uint8Array(new ArrayBuffer(HEADER_BYTES))
const twoHeaders = new Uint8Array(new ArrayBuffer(2 * HEADER_BYTES))

export interface YamuxLimits {
  /** Open streams per direction. */
  readonly streams: number
  /** The largest receive window of a stream. */
  readonly windowBytes: number
  /** Shared by the windows of all connections. */
  readonly budget: WindowBudget
}

export function yamuxMuxer(limits: YamuxLimits): StreamMuxerFactory & { [serviceCapabilities]: string[] } {
  const uplink = new Uplink()
  return {
    protocol: PROTOCOL,
    [serviceCapabilities]: ['@libp2p/stream-multiplexing'],
    createStreamMuxer: (connection) => new YamuxMuxer(connection, limits, uplink)
  }
}

/** One Yamux session. When it ends, for any reason, it closes its connection. */
class YamuxMuxer extends AbstractStreamMuxer<YamuxStream> implements YamuxSession, FrameListener {
  declare readonly log: Logger
  pingTime: number | undefined
  readonly window: SendWindow
  readonly #returnDelay = new ReturnDelay()
  /** The streams that wait for the window, in the order of their turns. */
  readonly #waiting = new Set<YamuxStream>()
  readonly #limits: YamuxLimits
  readonly #reader = new YamuxReader(this)
  readonly #byId = new Map<number, YamuxStream>()
  readonly #open = { inbound: 0, outbound: 0 }
  readonly #backlog = new AckBacklog<number>()
  readonly #batch = new FrameBatch((frames) => this.#writeControl(frames))
  readonly #keepAlive = new PeriodicCheck(systemClock, PING_INTERVAL_MS, () => this.#pingIfIdle())
  /** The dialler's streams have odd ids and the listener's have even ids. */
  #nextId: number
  /** The stream of the frame being read. Undefined if it has closed. */
  #current: YamuxStream | undefined
  /** Whether data or the answer to a ping was sent since the last keep-alive check. */
  #hasSent = false
  #pings = 0
  #echo: PromiseWithResolvers<object> | undefined
  #queuedControlFrames = 0

  constructor(connection: MessageStream, limits: YamuxLimits, uplink: Uplink) {
    super(connection, { protocol: PROTOCOL, name: 'yamux', maxEarlyStreams: MAX_ACK_BACKLOG })
    this.#limits = limits
    this.window = new SendWindow(uplink)
    this.#nextId = connection.direction === 'outbound' ? 1 : 2
    this.#keepAlive.start()
    connection.addEventListener('drain', () => {
      this.#queuedControlFrames = 0
      this.#giveTurns()
    })
    connection.addEventListener('remoteCloseWrite', () => this.onTransportClosed())
    readDirectly(connection, (chunk) => this.#receive(chunk))
    this.#ping()
  }

  // ---- streams -----------------------------------------------------------------------------------------------------

  override async createStream(options?: CreateStreamOptions): Promise<YamuxStream> {
    const streams = this.#open.outbound + this.#backlog.waiting
    if (streams >= this.#limits.streams)
      throw new TooManyOutboundProtocolStreamsError(`The connection has ${streams} outbound streams.`)
    return this.#backlog.admit(() => super.createStream(options), options?.signal)
  }

  onCreateStream(): YamuxStream {
    const id = this.#nextId
    if (id > MAX_STREAM_ID) {
      const error = new MuxerClosedError('The connection has used all stream ids. Connect again.')
      this.abort(error)
      throw error
    }
    this.#nextId += 2
    const stream = this.#addStream(id, 'outbound')
    this.#backlog.add(id)
    this.sendControl(FrameType.windowUpdate, Flag.syn, id, 0)
    return stream
  }

  /** Early streams arrive before libp2p has finished setting up the connection. One too many would end the session. */
  #accept(id: number): void {
    if (id % 2 === this.#nextId % 2 || this.#byId.has(id)) throw violation(`opened stream ${id}, which it may not use`)
    const hasRoom = this.#open.inbound < this.#limits.streams && this.earlyStreams.length < this.maxEarlyStreams
    if (this.status === 'open' && hasRoom) this.onRemoteStream(this.#addStream(id, 'inbound'))
    else this.sendControl(FrameType.windowUpdate, Flag.rst, id, 0)
  }

  #addStream(id: number, direction: 'inbound' | 'outbound'): YamuxStream {
    const stream = new YamuxStream(this, id, direction, this.#limits.windowBytes, this.#limits.budget)
    this.#byId.set(id, stream)
    this.#open[direction]++
    stream.addEventListener('close', () => {
      if (this.#byId.delete(id)) this.#open[direction]--
      this.#backlog.delete(id)
      this.#waiting.delete(stream)
    })
    return stream
  }

  // ---- sending -----------------------------------------------------------------------------------------------------

  get saturated(): boolean {
    return this.maConn.writableNeedsDrain
  }

  sendData(flags: number, stream: number, body: Uint8Array, isOpening: boolean): boolean {
    writeHeader(header, FrameType.data, flags, stream, body.length)
    this.#hasSent = true
    this.window.sent += body.length
    // The peer decrypts a Noise message whole, so a ping at its start confirms the body too.
    if (this.window.pingDue) return this.#write(this.#batch.before(this.#withPing(header, body.length)), body)
    if (isOpening && !this.saturated && this.#batch.hold(header, body)) return true
    return this.#write(this.#batch.before(header), body)
  }

  awaitTurn(stream: YamuxStream): void {
    this.#waiting.add(stream)
    if (this.window.pingDue) this.#ping()
  }

  /** A stream that fills the window again goes to the end of the line. */
  #giveTurns(): void {
    for (const stream of this.#waiting) {
      if (this.window.isFull || this.saturated) break
      this.#waiting.delete(stream)
      stream.onMuxerDrain()
    }
  }

  sendControl(type: number, flags: number, stream: number, length: number): void {
    if (this.saturated && ++this.#queuedControlFrames > MAX_QUEUED_CONTROL_FRAMES) {
      this.maConn.abort(new MeshError('ERR_LIMIT', 'The peer does not read the replies to its Yamux frames.'))
      return
    }
    writeHeader(header, type, flags, stream, length)
    const opensStream = type === FrameType.windowUpdate && flags === Flag.syn
    if (!opensStream || !this.#batch.hold(header, NO_BODY)) this.#writeControl(this.#batch.before(header))
  }

  #writeControl(frames: Uint8Array): void {
    try {
      this.#write(frames, NO_BODY)
    } catch {
      // The connection is closing, and its close event ends all streams. That event may have preceded this session.
      this.#keepAlive.stop()
    }
  }

  #write(start: Uint8Array, body: Uint8Array): boolean {
    const connection = this.maConn
    if (connection instanceof NoiseStream) return connection.write(start, body)
    return connection.send(Buffer.concat([start, body]))
  }

  #pingIfIdle(): void {
    this.window.expire(performance.now())
    if (!this.#hasSent || this.#pings < ROUND_TRIP_SAMPLES) this.#ping()
    this.#hasSent = false
  }

  /** Sends a ping, and resolves at the next answer to any. Stays pending if the session ends first. */
  echo(): Promise<object> {
    const { promise } = (this.#echo ??= Promise.withResolvers())
    this.#ping()
    return promise
  }

  #ping(): void {
    this.sendControl(FrameType.ping, Flag.syn, 0, this.#nextPing())
  }

  #withPing(frameHeader: Uint8Array, bytes: number): Uint8Array {
    writeHeader(twoHeaders, FrameType.ping, Flag.syn, 0, this.#nextPing(bytes))
    twoHeaders.set(frameHeader, HEADER_BYTES)
    return twoHeaders
  }

  #nextPing(bytes = 0): number {
    const now = performance.now()
    const id = pingIdAt(now)
    this.#pings++
    this.window.pinged(id, now, bytes)
    return id
  }

  // ---- receiving ---------------------------------------------------------------------------------------------------

  onData(data: Uint8Array | Uint8ArrayList): void {
    for (const chunk of chunksOf(data)) this.#receive(chunk)
  }

  #receive(chunk: Uint8Array): void {
    try {
      this.#reader.push(chunk)
    } catch (error) {
      this.#fail(error as Error, GoAwayCode.protocolError)
    }
  }

  header(type: number, flags: number, id: number, length: number): void {
    const forSession = type === FrameType.ping || type === FrameType.goAway
    if (forSession !== (id === 0)) throw violation(`sent a frame of type ${type} for stream ${id}`)
    if (!forSession && (flags & Flag.syn) !== 0) this.#accept(id)
    const stream = this.#byId.get(id)
    this.#current = stream
    // Any frame shows that the peer has the stream. `@libp2p/yamux` omits the ACK flag if a stream starts paused.
    this.#backlog.delete(id)
    if (type === FrameType.data) {
      if (stream?.receiveWindow.allows(length) === false) throw violation(`exceeded the window of stream ${id}`)
    } else if (type === FrameType.windowUpdate) stream?.granted(length)
    else if (type === FrameType.ping) this.#pinged(flags, length)
    else if (length === GoAwayCode.normal) this.onTransportClosed()
    else this.abort(new MeshError('ERR_LINK_CLOSED', `The peer ended the Yamux session with error code ${length}.`))
  }

  body(part: Uint8Array): void {
    this.#current?.received(part)
  }

  end(flags: number): void {
    if ((flags & Flag.fin) !== 0) this.#current?.onRemoteCloseWrite()
    if ((flags & Flag.rst) !== 0) this.#current?.onRemoteReset()
  }

  #pinged(flags: number, id: number): void {
    const now = performance.now()
    if ((flags & Flag.syn) !== 0) {
      this.#returnDelay.pinged(id, now)
      this.#hasSent = true
      this.sendControl(FrameType.ping, Flag.ack, 0, id)
    } else if ((flags & Flag.ack) !== 0) {
      const roundTrip = this.window.answered(id, now, this.#returnDelay.at(now))
      if (roundTrip === undefined) return
      this.#echo?.resolve({})
      this.#echo = undefined
      this.pingTime = Math.min(this.pingTime ?? roundTrip, roundTrip)
      this.#giveTurns()
      // The window may have shrunk below the bytes that no ping follows yet.
      if (this.window.pingDue) this.#ping()
    }
  }

  // ---- ending ------------------------------------------------------------------------------------------------------

  override async close(options?: AbortOptions): Promise<void> {
    if (this.status !== 'open') return
    try {
      const closing = super.close(options)
      this.#stop()
      await closing
      this.sendControl(FrameType.goAway, Flag.none, 0, GoAwayCode.normal)
      await this.maConn.close(options)
    } catch (error) {
      this.abort(error as Error)
      throw error
    }
  }

  override abort(error: Error): void {
    this.#fail(error, GoAwayCode.internalError)
  }

  #fail(error: Error, code: number): void {
    if (this.status !== 'closed') {
      super.abort(error)
      this.#stop()
      this.sendControl(FrameType.goAway, Flag.none, 0, code)
    }
    this.maConn.abort(error)
  }

  /** Also called when the peer ends the session normally, or closes its side of the connection. */
  override onTransportClosed(error?: Error): void {
    super.onTransportClosed(error)
    this.#stop()
    closeConnection(this.maConn)
  }

  #stop(): void {
    this.#keepAlive.stop()
    this.window.close()
    this.#backlog.end()
  }
}

function violation(what: string): MeshError {
  return new MeshError('ERR_PROTOCOL', `The Yamux peer ${what}.`)
}
