import type { MessageStream } from '@libp2p/interface'
import type { SendResult } from '@libp2p/utils'
import type { Uint8ArrayList } from 'uint8arraylist'
import { paceCollector } from '../../base/collector-pacing.ts'
import { releaseBuffer } from '../../base/release-buffer.ts'
import {
  bufferedBytes,
  type DirectSource,
  isFlowing,
  type LendingSource,
  type OnChunk,
  readDirectly,
  sendDisposable
} from '../chunks.ts'
import { TAG_BYTES } from '../crypto/cipher.ts'
import { sodiumIfLoaded } from '../crypto/sodium.ts'
import { LayeredStream } from '../layered-stream.ts'
import { CipherState } from './cipher-state.ts'
import { MAX_MESSAGE_BYTES, NoiseMessageReader, PREFIX_BYTES } from './message-reader.ts'

const NO_HEADER = new Uint8Array(0)
const MAX_PLAINTEXT_BYTES = MAX_MESSAGE_BYTES - TAG_BYTES
/** Writes within this range use a reusable buffer, which stays in the CPU cache. It fits the largest Yamux frame. */
const MIN_REUSED_BYTES = 16_384
const REUSED_BYTES = 2 * (PREFIX_BYTES + MAX_MESSAGE_BYTES)
/** Reusable buffers that no connection refers to. There is one per level of nesting, so a relay adds a second. */
const spares: ArrayBufferLike[] = []

/** The transport phase of a Noise connection. A message that fails authentication resets the connection. */
export class NoiseStream extends LayeredStream implements DirectSource {
  onChunk: OnChunk | undefined = undefined
  readonly #sending: CipherState
  readonly #receiving: CipherState
  readonly #reader: NoiseMessageReader

  constructor(connection: MessageStream & Partial<LendingSource>, sendKey: Uint8Array, receiveKey: Uint8Array) {
    super(connection)
    this.#sending = new CipherState(sendKey, sodiumIfLoaded())
    this.#receiving = new CipherState(receiveKey, sodiumIfLoaded())
    this.#reader = new NoiseMessageReader((message) => this.#decrypt(message))
    readDirectly(connection, (chunk) => this.receive(chunk))
    connection.lendChunks?.((chunk) => this.#read(chunk))
  }

  /**
   * Encrypts a short header and its data, and sends them in one write. The caller may reuse both at once. Returns false
   * if the caller should wait for 'drain'.
   */
  write(header: Uint8Array, data: Uint8Array): boolean {
    const max = MAX_PLAINTEXT_BYTES
    const total = header.length + data.length
    const size = total + Math.ceil(total / max) * (PREFIX_BYTES + TAG_BYTES)
    const reuses = size >= MIN_REUSED_BYTES && size <= REUSED_BYTES && bufferedBytes(this.connection) === 0
    const wire = reuses ? Buffer.from(spares.pop() ?? new ArrayBuffer(REUSED_BYTES), 0, size) : Buffer.allocUnsafe(size)
    let from = Math.min(data.length, max - header.length)
    let at = this.#encrypt(header, from === data.length ? data : data.subarray(0, from), wire, 0)
    for (; from < data.length; from += max) at = this.#encrypt(NO_HEADER, data.subarray(from, from + max), wire, at)
    const canSendMore = sendDisposable(this.connection, wire)
    if (reuses && bufferedBytes(this.connection) === 0) spares.push(wire.buffer)
    else paceCollector(size)
    if (!canSendMore) this.writableNeedsDrain = true
    return canSendMore
  }

  sendData(data: Uint8ArrayList): SendResult {
    return { sentBytes: data.byteLength, canSendMore: this.write(NO_HEADER, data.subarray()) }
  }

  /** Writes one message to `wire` at offset `at`, and returns the offset after it. */
  #encrypt(header: Uint8Array, data: Uint8Array, wire: Uint8Array, at: number): number {
    const size = header.length + data.length + TAG_BYTES
    const start = at + PREFIX_BYTES
    wire[at] = size >> 8
    wire[at + 1] = size
    const message = new Uint8Array(wire.buffer, wire.byteOffset + start, size)
    message.set(header)
    message.set(data, header.length)
    this.#sending.encrypt(message)
    return start + size
  }

  protected receive(chunk: Uint8Array): void {
    this.#read(chunk)
    releaseBuffer(chunk)
  }

  #read(chunk: Uint8Array): void {
    try {
      this.#reader.push(chunk)
    } catch (error) {
      this.abort(error as Error)
    }
  }

  #decrypt(message: Uint8Array): void {
    const plaintext = this.#receiving.decrypt(message)
    if (this.onChunk !== undefined && isFlowing(this)) this.onChunk(plaintext)
    else this.onData(plaintext)
  }
}
