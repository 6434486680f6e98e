/** Encodes and decodes HyParView frames, including the addresses of the peers that they name. */

import { type FrameCodec, frameCodecOf } from '../envelope/control/field-codecs.ts'
import * as f from '../envelope/control/fields.ts'
import { FRAME, MAX_ADDRESS_BYTES, MAX_ADDRESSES, MAX_FRAME_BYTES } from './constants.ts'
import { framesOf, type HyParViewMessage, PEER } from './messages.ts'

/** Returns a peer's known listen addresses. */
export type AddressesOf = (peer: string) => readonly string[]
/** Called during decoding for each peer and its addresses. */
export type Learn = (peer: string, addresses: readonly string[]) => void

const CONTACT = f.tuple(PEER, f.list(f.text(MAX_ADDRESS_BYTES), MAX_ADDRESSES))

export function encodeHyParView(
  message: HyParViewMessage,
  self: string,
  addressesOf: AddressesOf
): { kind: number; body: Uint8Array } {
  return { kind: FRAME[message.kind], body: codecWith({ self, addressesOf }).encode(message) }
}

/** Does not retain `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
export function decodeHyParView(kind: number, body: Uint8Array, learn: Learn): HyParViewMessage {
  return codecWith({ learn }).decode(kind, body)
}

/** Encoding needs `self` and `addressesOf`, and decoding needs `learn`. */
function codecWith(book: { self?: string; addressesOf?: AddressesOf; learn?: Learn }): FrameCodec<HyParViewMessage> {
  const contact = f.convert(CONTACT, {
    decode([peer, addresses]) {
      book.learn!(peer, addresses)
      return peer
    },
    encode: (peer) => [peer, book.addressesOf!(peer).slice(0, MAX_ADDRESSES)] as const
  })
  return frameCodecOf('hyparview', FRAME, framesOf(contact, book.self ?? ''), { maxBytes: MAX_FRAME_BYTES })
}
