import type { MessageStream } from '@libp2p/interface'
import type { SendResult } from '@libp2p/utils'
import type { Uint8ArrayList } from 'uint8arraylist'
import { LARGE_FORMAT, type MessageFormat } from '../../../protocols/large-messages/constants.ts'
import { releaseBuffer } from '../../base/release-buffer.ts'
import { type DirectSource, isFlowing, type OnChunk, readDirectly } from '../chunks.ts'
import { TAG_BYTES } from '../cipher.ts'
import { CipherState } from './cipher-state.ts'
import { LayeredStream } from './layered-stream.ts'
import { NoiseMessageReader } from './message-reader.ts'

const NO_HEADER = new Uint8Array(0)
/** Joins a header to its data. Connections share it, because encryption is synchronous. */
const scratch = new Uint8Array(LARGE_FORMAT.maxBytes)

/** The transport phase of a Noise connection. A message that fails authentication resets the connection. */
export class NoiseStream extends LayeredStream implements DirectSource {
  onChunk: OnChunk | undefined = undefined
  readonly #sending: CipherState
  readonly #receiving: CipherState
  readonly #reader: NoiseMessageReader
  readonly #prefixBytes: number
  readonly #maxPlaintext: number

  constructor(connection: MessageStream, sendKey: Uint8Array, receiveKey: Uint8Array, format: MessageFormat) {
    super(connection)
    this.#sending = new CipherState(sendKey, format)
    this.#receiving = new CipherState(receiveKey, format)
    this.#reader = new NoiseMessageReader(format, (message) => this.#decrypt(message))
    this.#prefixBytes = format.prefixBytes
    this.#maxPlaintext = format.maxBytes - TAG_BYTES
    readDirectly(connection, (chunk) => this.receive(chunk))
  }

  /**
   * Encrypts a short header and its data, and sends them in one write. The caller may reuse both at once. Returns false
   * if the caller should wait for 'drain'.
   */
  write(header: Uint8Array, data: Uint8Array): boolean {
    const max = this.#maxPlaintext
    const total = header.length + data.length
    const wire = Buffer.allocUnsafe(total + Math.ceil(total / max) * (this.#prefixBytes + TAG_BYTES))
    const first = Math.min(data.length, max - header.length)
    scratch.set(header)
    scratch.set(first === data.length ? data : data.subarray(0, first), header.length)
    let at = this.#encrypt(scratch.subarray(0, header.length + first), wire, 0)
    for (let from = first; from < data.length; from += max)
      at = this.#encrypt(data.subarray(from, from + max), wire, at)
    if (this.connection.send(wire)) return true
    this.writableNeedsDrain = true
    return false
  }

  sendData(data: Uint8ArrayList): SendResult {
    return { sentBytes: data.byteLength, canSendMore: this.write(NO_HEADER, data.subarray()) }
  }

  /** Returns the offset in `wire` after the message. */
  #encrypt(plaintext: Uint8Array, wire: Uint8Array, at: number): number {
    const size = plaintext.length + TAG_BYTES
    const start = at + this.#prefixBytes
    for (let i = start - 1, rest = size; i >= at; i--, rest >>= 8) wire[i] = rest
    this.#sending.encrypt(plaintext, new Uint8Array(wire.buffer, wire.byteOffset + start, size))
    return start + size
  }

  protected receive(chunk: Uint8Array): void {
    try {
      this.#reader.push(chunk)
      releaseBuffer(chunk)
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
