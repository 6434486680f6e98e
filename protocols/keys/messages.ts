/** Agent certificates, revocations and their frames. */

import * as f from '../envelope/control/fields.ts'
import {
  AGREEMENT_BYTES,
  ID_LENGTH,
  MAX_AGENT_BYTES,
  MAX_PEER_BYTES,
  MAX_PUBLIC_KEY_BYTES,
  MAX_REVOCATIONS,
  MAX_SIGNED_BYTES
} from './constants.ts'

export type SigningAlgorithm = 'ed25519' | 'p256'

const peer = f.name(MAX_PEER_BYTES)
const agent = f.name(MAX_AGENT_BYTES)
const keyId = f.refine(f.text(ID_LENGTH), 'the id of a key', (id) => id.length === ID_LENGTH)
const signedBlob = f.copiedBytes(MAX_SIGNED_BYTES)

export const CERTIFICATE = f.refine(
  f.struct({
    /** PeerId of the host. */
    peer,
    agent,
    algorithm: f.indexed<SigningAlgorithm>(['ed25519', 'p256']),
    /** SubjectPublicKeyInfo (RFC 5280), in DER. */
    verification: f.copiedBytes(MAX_PUBLIC_KEY_BYTES),
    /** X25519. */
    agreement: f.copiedBytes(AGREEMENT_BYTES, AGREEMENT_BYTES),
    from: f.count,
    /** When the host switches to the next key. */
    renewal: f.count,
    until: f.count
  }),
  'an expiry after the start time',
  ({ from, until }) => until > from
)

/** An agent's public keys, signed by its host. Times are wall-clock ms. */
export type Certificate = f.Infer<typeof CERTIFICATE>

export const REVOCATION = f.struct({
  /** The signer's PeerId. */
  issuer: peer,
  /** PeerId of the host whose key it is. */
  peer,
  /** The key's id; undefined: the host itself, and with it all keys of its agents. */
  key: f.orNil(keyId),
  /** Issue time in wall-clock ms. */
  at: f.count,
  /** When the key expires and the revocation can be dropped, in wall-clock ms. */
  until: f.count
})

/** Revokes one key or a whole host. Signed by the issuer. */
export type Revocation = f.Infer<typeof REVOCATION>

export const FRAMES = {
  ask: f.struct({
    /** Request id, echoed in the answer. */
    ask: f.count,
    agent,
    /** The id of an unexpired key, or undefined for the current one. */
    key: f.orNil(keyId)
  }),
  certificate: f.struct({
    ask: f.count,
    /** Undefined if the agent or the key is unknown. */
    blob: f.orNil(signedBlob)
  }),
  compare: f.struct({
    /** Wall-clock ms of its sender. */
    time: f.count,
    /** Fingerprint of the sender's revocations. */
    fingerprint: f.count
  }),
  compared: f.struct({
    /** The `time` that it answers. */
    asked: f.count,
    time: f.count,
    fingerprint: f.count
  }),
  revocations: f.convert(f.list(signedBlob, MAX_REVOCATIONS), {
    decode: (blobs) => ({ blobs }),
    encode: ({ blobs }) => blobs
  })
}

export type KeysMessage = f.Tagged<'kind', typeof FRAMES>
export type Ask = Extract<KeysMessage, { kind: 'ask' }>
