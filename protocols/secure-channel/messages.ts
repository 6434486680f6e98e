/** Messages of the secure channel handshake. */

import * as f from '../envelope/control/fields.ts'
import { ALL, ENC_BYTES, MAX_HANDSHAKE, MAX_NAME_BYTES, NONCE_BYTES } from './constants.ts'

const IDENTITY = {
  nonce: f.bytes(NONCE_BYTES, NONCE_BYTES),
  /** Wall-clock ms. */
  time: f.count,
  /** The sending agent's certificate. */
  certificate: f.bytes(MAX_HANDSHAKE)
}

/** The initiator's first message in the secure channel handshake. */
export const OFFER = f.struct({
  /** The target agent. */
  agent: f.text(MAX_NAME_BYTES),
  /** The requested `Protection` flags. */
  protection: f.integer(1, ALL),
  ...IDENTITY
})

export const ANSWER = f.struct({
  ...IDENTITY,
  /** The HPKE encapsulated key. Empty if no shared secret is needed. */
  enc: f.refine(f.bytes(), `0 or ${ENC_BYTES} bytes`, ({ length }) => length === 0 || length === ENC_BYTES)
})

export type Answer = Readonly<f.Infer<typeof ANSWER>>

export const REFUSAL = f.struct({ code: f.text(64), message: f.text(MAX_HANDSHAKE) })

/** Sent instead of an answer to reject an offer. */
export type Refusal = Readonly<f.Infer<typeof REFUSAL>>
