/** Encodes and decodes messages that do not depend on a link's header state. */

import type { MeshError } from '../errors.ts'
import { type DecodeLimit, mayExceed } from './decoded-size/check.ts'
import { HeaderDecoder } from './header-decoder.ts'
import { HeaderEncoder } from './header-encoder.ts'
import { FORMAT_MASK, FORMAT_SHIFT } from './header-layout.ts'
import type { Outgoing } from './outgoing.ts'
import { Slab } from './slab.ts'
import type { WireMessage } from './wire-message.ts'

/**
 * Encodes a message with a self-contained header that includes its attribute set, for broadcast, relaying or storage.
 * The decoder caches the sets, so that each is parsed once.
 */
export function encodeStandalone(message: Outgoing): Uint8Array {
  return encodeBehind(EMPTY, 0, message)
}

/** Like `encodeStandalone`, prefixed with the first `length` bytes of `head`. */
export function encodeBehind(head: Uint8Array, length: number, message: Outgoing): Uint8Array {
  const bound = length + encoder.measure(message)
  if (bound > LARGEST) {
    const out = Buffer.allocUnsafeSlow(bound)
    out.set(head.subarray(0, length))
    return out.subarray(0, encoder.write(out, length, message))
  }
  const from = slab.reserve(bound)
  const { buffer } = slab
  for (let i = 0; i < length; i++) buffer[from + i] = head[i]!
  return slab.commit(encoder.write(buffer, from + length, message))
}

const CHUNK_BYTES = 32_768
const LARGEST = CHUNK_BYTES >> 2

const slab = new Slab(CHUNK_BYTES)
const EMPTY = new Uint8Array(0)
const encoder = new HeaderEncoder('standalone')

export class StandaloneDecoder {
  readonly #decoder: HeaderDecoder

  /** @param mostInflated maximum decompressed size of the data, if lower than the protocol's limit */
  constructor(mostInflated?: number) {
    this.#decoder = new HeaderDecoder('standalone', mostInflated)
  }

  /** Throws `ERR_MALFORMED`. */
  decode(bytes: Uint8Array): WireMessage {
    return this.#decoder.read(bytes)
  }

  /** Returns the error if the message's data fails the check. A malformed header is left for `decode` to report. */
  refusal(bytes: Uint8Array, limit: DecodeLimit): MeshError | undefined {
    if (!mayExceed(bytes.length, limit) && isUncompressed(bytes)) return undefined
    let message: WireMessage | undefined
    try {
      message = this.decode(bytes)
      message.check(limit)
      return undefined
    } catch (error) {
      // Data that fails the scan, such as by its depth, must not be decoded either.
      return message && (error as MeshError)
    }
  }
}

/** Reads only the flags. The formats that they can name are not compressed, and have no compression of their own. */
function isUncompressed(bytes: Uint8Array): boolean {
  const code = (bytes[0]! >> FORMAT_SHIFT) & FORMAT_MASK
  return code !== 0
}
