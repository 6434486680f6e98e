/** Protected publications and group key distribution. */

import * as f from '../envelope/control/fields.ts'
import { MAX_LEAVES, MAX_SIGNATURE_BYTES } from '../proof/constants.ts'
import {
  ENC_BYTES,
  GROUP_ID_BYTES,
  KEY_BYTES,
  MAX_AGENT_BYTES,
  MAX_CERTIFICATE_BYTES,
  MAX_SEALED,
  MAX_TOPIC_BYTES,
  NONCE_BYTES,
  TAG_BYTES
} from './constants.ts'

const MAX_REASON_BYTES = 1_024

const ask = f.count
const keyId = f.text(64)
const certificate = f.copiedBytes(MAX_CERTIFICATE_BYTES)
const exactly = (length: number) => f.copiedBytes(length, length)

const SIGNATURE = f.struct({
  /** Id of the agent's key. */
  key: keyId,
  signature: f.bytes(MAX_SIGNATURE_BYTES),
  size: f.integer(0, MAX_LEAVES),
  index: f.integer(0, MAX_LEAVES),
  branch: f.bytes()
})

/** A signature over a batch's Merkle root, with this message's inclusion proof. */
export type BatchSignature = Readonly<f.Infer<typeof SIGNATURE>>

const SEAL = f.struct({
  /** The group key's id. */
  id: f.bytes(GROUP_ID_BYTES, GROUP_ID_BYTES),
  /** The message number, unique under this key. */
  number: f.integer(0, MAX_SEALED - 1),
  /** The plaintext's data code, for encrypted data. Unencrypted data is authenticated by `tag`. */
  code: f.integer(0, 0xff),
  tag: f.orNil(f.bytes(TAG_BYTES, TAG_BYTES))
})

/** Encryption or authentication under a topic's group key. */
export type GroupSeal = Readonly<f.Infer<typeof SEAL>>

export const PROTECTION = f.refine(
  f.struct({
    /** Wall-clock ms at which it was protected. */
    time: f.count,
    signature: f.orNil(SIGNATURE),
    seal: f.orNil(SEAL)
  }),
  'a signature or a seal',
  ({ signature, seal }) => signature !== undefined || seal !== undefined
)

/** The protection of a standalone message. */
export type Protection = Readonly<f.Infer<typeof PROTECTION>>

const GROUP = {
  /** The publishing agent. */
  agent: f.text(MAX_AGENT_BYTES),
  topic: f.text(MAX_TOPIC_BYTES)
}

/** Identifies the readers of one agent's publications on one topic. */
export type Group = Readonly<f.Shape<typeof GROUP>>

export const FRAMES = {
  ask: f.struct({
    ask,
    ...GROUP,
    id: exactly(GROUP_ID_BYTES),
    /** The reading agent's certificate. */
    certificate
  }),
  key: f.struct({ ask, enc: exactly(ENC_BYTES), nonce: exactly(NONCE_BYTES), sealed: exactly(KEY_BYTES + TAG_BYTES) }),
  refusal: f.struct({
    ask,
    code: f.text(64),
    message: { ...f.text(MAX_REASON_BYTES), encode: (message: string) => message.slice(0, MAX_REASON_BYTES / 4) }
  }),
  leave: f.struct({
    ask,
    ...GROUP,
    /** The agent that leaves. */
    reader: f.text(MAX_AGENT_BYTES)
  }),
  left: f.struct({ ask }),
  who: f.struct({
    ask,
    /** Id of the agent's key. */
    key: keyId
  }),
  certificate: f.struct({ ask, blob: f.orNil(certificate) })
}

export type SealedMessage = Readonly<f.Tagged<'kind', typeof FRAMES>>
export type KeyAsk = Extract<SealedMessage, { kind: 'ask' }>
export type KeyAnswer = Extract<SealedMessage, { kind: 'key' }>
export type KeyRefusal = Extract<SealedMessage, { kind: 'refusal' }>
export type Leave = Extract<SealedMessage, { kind: 'leave' }>
export type Left = Extract<SealedMessage, { kind: 'left' }>
export type Who = Extract<SealedMessage, { kind: 'who' }>
export type Certificate = Extract<SealedMessage, { kind: 'certificate' }>
