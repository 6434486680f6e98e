/** A libp2p stream over a native QUIC stream, with backpressure and coalesced writes. */

import type { Logger } from '@libp2p/interface'
import { AbstractStream } from '@libp2p/utils'
import { Uint8ArrayList } from 'uint8arraylist'
import type { NativeStream } from './native.ts'
import type { Slabs } from './slabs.ts'

/** The read size adapts within this range, because each read allocates its full size. Larger reads save no CPU. */
const MIN_READ_BYTES = 4_096
const MAX_READ_BYTES = 2 ** 16
/** Reading stops at this level, so that QUIC flow control slows the peer. */
const MAX_UNREAD_BYTES = 2 ** 18

/**
 * Replaces the package's stream, which keeps reading while paused until libp2p resets it, reports a reset as a clean
 * end, and does not batch writes.
 */
export class QuicStream extends AbstractStream {
  /** Called with the length of each chunk that arrives. */
  onRead: (bytes: number) => void = () => {}
  readonly #native: NativeStream
  readonly #slabs: Slabs
  /** Data collected for the next write, and its length. */
  #slab: Uint8Array | undefined
  #gathered = 0
  #writing = false
  #finishing: PromiseWithResolvers<void> | undefined
  /** Resolves when the reader resumes. */
  #wanted: PromiseWithResolvers<void> | undefined

  constructor(native: NativeStream, slabs: Slabs, direction: 'inbound' | 'outbound', log: Logger) {
    super({ id: native.id(), direction, log })
    this.#native = native
    this.#slabs = slabs
    void this.#read()
  }

  /** Copies `data`, because quinn reads on another thread and the caller may reuse the buffer. */
  override sendData(data: Uint8ArrayList): { sentBytes: number; canSendMore: boolean } {
    this.#slab ??= this.#slabs.take()
    const freeBytes = this.#slab.length - this.#gathered
    let sentBytes = 0
    for (const piece of data) {
      const part = piece.length > freeBytes - sentBytes ? piece.subarray(0, freeBytes - sentBytes) : piece
      this.#slab.set(part, this.#gathered + sentBytes)
      sentBytes += part.length
      if (sentBytes === freeBytes) break
    }
    this.#gathered += sentBytes
    if (!this.#writing) void this.#write()
    return { sentBytes, canSendMore: this.#slab === undefined || sentBytes < freeBytes }
  }

  async #write(): Promise<void> {
    this.#writing = true
    try {
      while (this.#slab !== undefined) {
        const [slab, bytes] = [this.#slab, this.#gathered]
        this.#slab = undefined
        this.#gathered = 0
        if (this.writableNeedsDrain) this.safeDispatchEvent('drain')
        await this.#native.write(slab.subarray(0, bytes))
        this.#slabs.give(slab)
      }
    } catch (error) {
      this.abort(error as Error)
    } finally {
      this.#writing = false
      this.#finishing?.resolve()
    }
  }

  override async sendCloseWrite(): Promise<void> {
    if (this.#writing) {
      this.#finishing = Promise.withResolvers()
      await this.#finishing.promise
    }
    await this.#native.finishWrite()
  }

  async #read(): Promise<void> {
    let length = MIN_READ_BYTES
    try {
      for (;;) {
        const chunk = await this.#native.read(length)
        if (chunk === null) break
        this.onRead(chunk.length)
        if (chunk.length === length) length = Math.min(2 * length, MAX_READ_BYTES)
        else if (chunk.length < length / 4) length = Math.max(length / 2, MIN_READ_BYTES)
        this.onData(new Uint8ArrayList(chunk))
        if (this.readBufferLength >= MAX_UNREAD_BYTES) await this.#untilWanted()
      }
      this.onRemoteCloseWrite()
    } catch (error) {
      // A lost connection is reported by the connection itself.
      if (this.status !== 'open' || !String(error).includes('reset')) return
      this.onRemoteReset()
      // Reset the write side too. The peer cannot request that while its read is pending.
      void this.#native.resetWrite()
    }
  }

  #untilWanted(): Promise<void> {
    this.#wanted = Promise.withResolvers()
    return this.#wanted.promise
  }

  override addEventListener(...args: Parameters<AbstractStream['addEventListener']>): void {
    super.addEventListener(...args)
    if (args[0] === 'message') this.#wanted?.resolve()
  }

  override sendResume(): void {
    this.#wanted?.resolve()
  }

  /** The read loop stops by itself, so the peer's window does not grow. */
  override sendPause(): void {}

  /** Keeps reading until the peer's end of stream. */
  override async sendCloseRead(): Promise<void> {
    this.#wanted?.resolve()
  }

  /** The binding waits for a pending read or write, so a stalled peer sees the reset only once it reads again. */
  override sendReset(): void {
    this.#wanted?.resolve()
    void this.#native.resetWrite()
    void this.#native.stopRead()
  }
}
