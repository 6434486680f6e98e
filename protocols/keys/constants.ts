/** Identifiers and limits of the agent key protocol. */

/** Protocol id for agent certificates and revocations. Uses the `control` lane. */
export const KEYS = '/phoenix/keys/1.0.0'

/** Prefix of the membership entry that holds an agent's newest certificate. */
export const ENTRY_PREFIX = 'key/'

/** Domain separation prefixes for signatures. */
export const CERTIFICATE_DOMAIN = 'phoenix-agent-key:1:'
export const REVOCATION_DOMAIN = 'phoenix-revocation:1:'

/** Bytes of a PeerId as text, as in the overlay. */
export const MAX_PEER_BYTES = 128
/** Bytes of an agent's name. */
export const MAX_AGENT_BYTES = 255
/** Bytes of a public key as SubjectPublicKeyInfo: P-256 has 91. */
export const MAX_PUBLIC_KEY_BYTES = 128
/** Bytes of an X25519 public key (RFC 7748). */
export const AGREEMENT_BYTES = 32
/** Characters of a key's id: 16 bytes in base64url. */
export const ID_LENGTH = 22
/** Characters of a key id's prefix, which the ids of an agent's group keys begin with: 6 bytes in base64url. */
export const ID_PREFIX_LENGTH = 8
/**
 * The minimum time for which a revocation is kept, in ms. Messages outlive their keys, and host identities never
 * expire, so this is the longest signing key period in NIST SP 800-57 (part 1, table 1).
 */
export const REVOCATION_MS = 3 * 365 * 86_400_000
/** Bytes of an Ed25519 signature (RFC 8032). */
export const SIGNATURE_BYTES = 64
/** Bytes of a certificate or a revocation with its signature: every field at its limit. */
export const MAX_SIGNED_BYTES = 1_024
/** Maximum revocations per frame, so that they fit one 64 KiB batch. */
export const MAX_REVOCATIONS = 60
/** Bytes of a frame. */
export const MAX_FRAME_BYTES = 64 * 1_024

/** Frame kinds. None consumes credit. */
export const Kind = {
  /** Asks for an agent's certificate. */
  ask: 0x10,
  /** The answer. */
  certificate: 0x11,
  /** The sender's time and the fingerprint of its revocations. */
  compare: 0x12,
  /** Answers `compare` with the receiver's time and fingerprint. */
  compared: 0x13,
  revocations: 0x14
} as const
