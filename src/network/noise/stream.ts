import type { MessageStream } from '@libp2p/interface'
import type { SendResult } from '@libp2p/utils'
import type { Uint8ArrayList } from 'uint8arraylist'
import { releaseBuffer } from '../../base/release-buffer.ts'
import { type DirectSource, isFlowing, type OnChunk, readDirectly } from '../chunks.ts'
import { TAG_BYTES } from '../cipher.ts'
import { CipherState } from './cipher-state.ts'
import { LayeredStream } from './layered-stream.ts'
import { NoiseMessageReader, PREFIX_BYTES } from './message-reader.ts'

const MAX_PLAINTEXT_BYTES = 65_535 - TAG_BYTES
const NO_HEADER = new Uint8Array(0)
/** Joins a header to its data. Connections share it, because encryption is synchronous. */
const scratch = new Uint8Array(MAX_PLAINTEXT_BYTES)

/** The transport phase of a Noise connection. A message that fails authentication resets the connection. */
export class NoiseStream extends LayeredStream implements DirectSource {
  onChunk: OnChunk | undefined = undefined
  readonly #sending: CipherState
  readonly #receiving: CipherState
  readonly #reader = new NoiseMessageReader((message) => this.#decrypt(message))

  constructor(connection: MessageStream, sendKey: Uint8Array, receiveKey: Uint8Array) {
    super(connection)
    this.#sending = new CipherState(sendKey)
    this.#receiving = new CipherState(receiveKey)
    readDirectly(connection, (chunk) => this.receive(chunk))
  }

  /**
   * Encrypts a short header and its data, and sends them in one write. The caller may reuse both at once. Returns false
   * if the caller should wait for 'drain'.
   */
  write(header: Uint8Array, data: Uint8Array): boolean {
    const total = header.length + data.length
    const wire = Buffer.allocUnsafe(total + Math.ceil(total / MAX_PLAINTEXT_BYTES) * (PREFIX_BYTES + TAG_BYTES))
    const first = Math.min(data.length, MAX_PLAINTEXT_BYTES - header.length)
    scratch.set(header)
    scratch.set(first === data.length ? data : data.subarray(0, first), header.length)
    let at = this.#encrypt(scratch.subarray(0, header.length + first), wire, 0)
    for (let from = first; from < data.length; from += MAX_PLAINTEXT_BYTES)
      at = this.#encrypt(data.subarray(from, from + MAX_PLAINTEXT_BYTES), wire, at)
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
    wire[at] = size >> 8
    wire[at + 1] = size
    this.#sending.encrypt(plaintext, wire, at + PREFIX_BYTES)
    return at + PREFIX_BYTES + size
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
