/** Identifiers and limits of the sealed message protocol. */

/** Protocol id for requesting group keys from a publisher. Uses the `control` lane. */
export const SEALED = '/phoenix/sealed/1.0.0'

/** The code of a `refusal` for a revoked key of the publisher. */
export const REVOKED = 'ERR_REVOKED'

/**
 * Maximum messages per signature. Branches take 576 bytes; 16 messages would take 480 but need four times the
 * signatures.
 */
export const MAX_SIGNED = 64
/** Signature context prefix that separates standalone messages from those of secure channels. */
export const CONTEXT = 'alone'

/** Size of a group key's id, which is also its derivation salt. */
export const GROUP_ID_BYTES = 16
/** Size of a group key and of an HPKE shared secret. */
export const KEY_BYTES = 32
export const NONCE_BYTES = 12
export const TAG_BYTES = 16
/** Size of HPKE's encapsulated X25519 key. */
export const ENC_BYTES = 32

/** Messages under one group key: RFC 8439 allows far more, and a number has to fit the nonce. */
export const MAX_SEALED = 2 ** 32

/** Maximum size of one message's signature, branch and seal. */
export const MAX_PROTECTION_BYTES = 4_096
/** Bytes of an agent's name, as in `keys`, and of a topic in UTF-8, as in `publish-subscribe`. */
export const MAX_AGENT_BYTES = 255
export const MAX_TOPIC_BYTES = 768
export const MAX_CERTIFICATE_BYTES = 1_024
/** Fits a certificate, a name and a topic. */
export const MAX_FRAME_BYTES = 4_096

/** Frame kinds. None consumes credit. */
export const Kind = {
  /** Asks for a group's key. */
  ask: 0x10,
  /** The answer: the key, sealed for the agent that asked. */
  key: 0x11,
  /** Rejects a key request. */
  refusal: 0x12,
  /** A reader leaves the group and must not be able to read later messages. */
  leave: 0x13,
  left: 0x14,
  /** Asks a host for the certificate of a key that one of its agents has signed with. */
  who: 0x15,
  /** Answers `who`. Empty if the host does not have the key. */
  certificate: 0x16
} as const
