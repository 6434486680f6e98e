/** A simulated byte stream with backpressure, multiplexed over a simulated connection. */

import { MeshError } from '../../protocols/errors.ts'
import type { Channel } from '../base/ports.ts'
import type { Arrival, Stream } from './multiplexer.ts'

/** What a channel needs from its connection. */
export interface Carrier {
  /** False once the connection has closed or the host has crashed. */
  readonly up: boolean
  /** `write` signals backpressure above this many unread bytes, until half of them are read. */
  readonly window: number
  /** Delivers bytes or a signal to the remote side, after the stream's earlier writes. */
  carry(stream: Stream, event: string, protocol: string, bytes: Uint8Array | undefined, arrive: Arrival): void
  /** Delivers a signal ahead of all unsent writes. */
  signal(event: string, protocol: string, arrive: () => void): void
  /** Whether the stream's writes wait for bandwidth. */
  isBacklogged(stream: Stream): boolean
  /** Returns the offset at which to split a write, or 0 to keep it whole. */
  splitAt(bytes: number): number
  /** Releases a closed channel. The unsent writes of a `failed` channel are dropped. */
  forget(channel: SimulatedChannel, failed: boolean): void
}

const ignore = (): void => {}

type State = 'open' | 'closing' | 'closed'

/**
 * One end of a channel. It holds a reference to the other end, but sends all data and signals through the connection.
 */
export class SimulatedChannel implements Channel, Stream {
  readonly peer: string
  readonly protocol: string
  readonly direction: 'inbound' | 'outbound'
  onDrain: () => void = ignore
  #onBytes: ((chunk: Uint8Array) => void) | undefined
  #onClose: ((error?: Error) => void) | undefined

  readonly #carrier: Carrier
  #remote!: SimulatedChannel
  #state: State = 'open'
  #inbox: Uint8Array[] = []
  #paused = false
  #pumping = false
  /** The remote end closed gracefully. This takes effect once the inbox is empty. */
  #remoteClosed = false
  /** Bytes written here that the remote reader has not received. */
  #outstanding = 0
  /** The writer waits for the remote reader. */
  #full = false
  /** The writer waits for bandwidth. */
  #backlogged = false
  /** The close result, until `onClose` has received it. */
  #pendingClose: { error: Error | undefined } | undefined
  readonly #ended = Promise.withResolvers<void>()

  constructor(carrier: Carrier, peer: string, protocol: string, direction: 'inbound' | 'outbound') {
    this.#carrier = carrier
    this.peer = peer
    this.protocol = protocol
    this.direction = direction
  }

  static join(a: SimulatedChannel, b: SimulatedChannel): void {
    a.#remote = b
    b.#remote = a
  }

  get onBytes(): (chunk: Uint8Array) => void {
    return this.#onBytes ?? ignore
  }

  /** Bytes are buffered until a handler is set. */
  set onBytes(take: (chunk: Uint8Array) => void) {
    this.#onBytes = take
    if (this.#inbox.length > 0 || this.#remoteClosed) queueMicrotask(() => this.#pump())
  }

  get onClose(): (error?: Error) => void {
    return this.#onClose ?? ignore
  }

  set onClose(notify: (error?: Error) => void) {
    this.#onClose = notify
    if (this.#pendingClose !== undefined) queueMicrotask(() => this.#notifyClose())
  }

  write(bytes: Uint8Array): boolean {
    if (this.#state !== 'open') return true
    if (bytes.length === 0) return !this.#full && !this.#backlogged
    this.#outstanding += bytes.length
    const split = this.#carrier.splitAt(bytes.length)
    if (split > 0) this.#send(bytes.subarray(0, split))
    this.#send(split > 0 ? bytes.subarray(split) : bytes)
    this.#full = this.#outstanding > this.#carrier.window
    this.#backlogged ||= this.#carrier.isBacklogged(this)
    return !this.#full && !this.#backlogged
  }

  transmitted(): void {
    if (!this.#backlogged || this.#carrier.isBacklogged(this)) return
    this.#backlogged = false
    if (!this.#full && this.#carrier.up) this.#drain()
  }

  #drain(): void {
    if (this.#state === 'open' && !this.#backlogged) this.onDrain()
  }

  /** Sends a copy, because the caller may reuse its buffer. Small copies come from the pool of `Buffer`. */
  #send(given: Uint8Array): void {
    const copy = Buffer.from(given)
    const bytes = new Uint8Array(copy.buffer, copy.byteOffset, copy.length)
    this.#carrier.carry(this, 'data', this.protocol, bytes, (piece) => this.#remote.#receive(piece!))
  }

  pause(): void {
    this.#paused = true
  }

  resume(): void {
    this.#paused = false
    this.#pump()
  }

  close(): Promise<void> {
    if (this.#state === 'open') {
      this.#state = 'closing'
      this.#carrier.carry(this, 'close', this.protocol, undefined, () => {
        this.#remote.#remoteClosed = true
        this.#remote.#pump()
        this.end()
      })
    }
    return this.#ended.promise
  }

  abort(error: Error): void {
    if (this.#state === 'closed') return
    this.#carrier.signal('reset', this.protocol, () => {
      this.#remote.end(new MeshError('ERR_LINK_CLOSED', `The ${this.protocol} stream was reset by the peer.`))
    })
    this.end(error)
  }

  /** Closes this end without notifying the other. */
  end(error?: Error): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#inbox = []
    this.#carrier.forget(this, error !== undefined)
    this.#ended.resolve()
    this.#pendingClose = { error }
    this.#notifyClose()
  }

  #notifyClose(): void {
    if (this.#pendingClose === undefined || this.#onClose === undefined) return
    const { error } = this.#pendingClose
    this.#pendingClose = undefined
    this.#onClose(error)
  }

  #receive(bytes: Uint8Array): void {
    if (this.#state !== 'open') return
    this.#inbox.push(bytes)
    this.#pump()
  }

  #pump(): void {
    if (this.#pumping || this.#onBytes === undefined) return
    this.#pumping = true
    try {
      while (!this.#paused && this.#state === 'open') {
        const chunk = this.#inbox.shift()
        if (chunk === undefined) break
        this.#remote.#consumed(chunk.length)
        this.#onBytes(chunk)
      }
    } finally {
      this.#pumping = false
    }
    if (this.#remoteClosed && this.#inbox.length === 0) this.end()
  }

  /** Records that the remote end has read `bytes`. A window update is sent only if the writer is blocked. */
  #consumed(bytes: number): void {
    this.#outstanding -= bytes
    if (!this.#full || this.#outstanding > this.#carrier.window / 2) return
    this.#full = false
    this.#remote.#carrier.signal('window', this.protocol, () => this.#drain())
  }
}
