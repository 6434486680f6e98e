/** Messages of the datagram key exchange, and acknowledgements. */

import * as f from '../envelope/control/fields.ts'
import { KEY_BYTES, MAX_ADDRESSES } from './constants.ts'

/** An IP address and a UDP port. */
export interface Endpoint {
  readonly address: string
  readonly port: number
}

/** The address may be the longest DNS name. */
const ENDPOINT: f.Field<Endpoint> = f.struct({ address: f.text(253), port: f.integer(1, 0xffff) })

const session = f.integer(0, 0xffff_ffff)

const KEYS = {
  /** Identifies the keys in incoming datagrams. The sender picks a new value for each exchange. */
  session,
  /** X25519, new for each offer. */
  key: f.copiedBytes(KEY_BYTES, KEY_BYTES)
}

export const OFFER = f.struct(KEYS)

/** The first message of the key exchange. */
export type Offer = Readonly<f.Infer<typeof OFFER>>

export const ANSWER = f.struct({
  ...KEYS,
  /** The session that was offered. */
  offered: session,
  /** The answering node's UDP endpoints. */
  addresses: f.list(ENDPOINT, MAX_ADDRESSES)
})

export type Answer = Readonly<f.Infer<typeof ANSWER>>

/** A selective acknowledgement. */
export interface Acknowledgement {
  readonly largest: number
  /** Time since `largest` arrived, in ms. */
  readonly delay: number
  /** Bitmaps of the 32 numbers before `largest` and the 32 before those. The highest bit is the highest number. */
  readonly recent: number
  readonly earlier: number
}
