/** Encodes and decodes messages that do not depend on a link's header state. */

import type { AttributeSet } from './attributes.ts'
import { HeaderDecoder } from './header-decoder.ts'
import { HeaderEncoder } from './header-encoder.ts'
import type { Outgoing } from './outgoing.ts'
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
  if (used + bound > SLAB) {
    slab = Buffer.allocUnsafeSlow(SLAB)
    used = 0
  }
  const from = used
  for (let i = 0; i < length; i++) slab[from + i] = head[i]!
  const end = encoder.write(slab, from + length, message)
  used = (end + 7) & ~7
  return new Uint8Array(slab.buffer, from, end - from)
}

/** Small messages share a slab. A separate buffer and two views for each was measured to double the cost. */
const SLAB = 32_768
const LARGEST = SLAB >> 2

let slab = Buffer.allocUnsafeSlow(SLAB)
let used = 0

const EMPTY = new Uint8Array(0)
const encoder = new HeaderEncoder('standalone')

/** Size of the attribute set cache, estimated to be well above the number that a node sees. */
const KEPT = 1024

export class StandaloneDecoder {
  readonly #sets = new Map<string, AttributeSet>()
  readonly #mostInflated: number | undefined

  /** @param mostInflated maximum decompressed size of the data, if lower than the protocol's limit */
  constructor(mostInflated?: number) {
    this.#mostInflated = mostInflated
  }

  /** Throws `ERR_MALFORMED`. */
  decode(bytes: Uint8Array): WireMessage {
    return new HeaderDecoder(this.#sets, KEPT, this.#mostInflated).read(bytes)
  }
}
