/** Identifiers and limits of the secure-channel protocol. */

/** Protocol id suffix of a secure channel, as in `/phoenix/point-to-point/1.0.0/normal/secure/1`. */
export const SECURE = '/secure/1'

/** Frame kinds. Frames have the same layout as on links. */
export const Kind = { handshake: 0x10, record: 0x11 } as const

/** Protection flags. */
export const Protection = { authenticated: 1, signed: 2, encrypted: 4 } as const
export const ALL = 7

export const NONCE_BYTES = 32
export const MAC_BYTES = 32
/** AES-256-GCM. */
export const KEY_BYTES = 32
export const IV_BYTES = 12
export const TAG_BYTES = 16
export const TIME_BYTES = 6
/** Signature context layout: transcript (32), direction (1), record number (8), time (6), content hash (32). */
export const CONTEXT_TIME_AT = 41
export const CONTEXT_BYTES = CONTEXT_TIME_AT + TIME_BYTES + 32
/** Size of HPKE's encapsulated X25519 key. */
export const ENC_BYTES = 32

/** Bytes of a handshake: two certificates would fit. */
export const MAX_HANDSHAKE = 8_192
/** Bytes of an agent's name. */
export const MAX_NAME_BYTES = 4_096
/** Maximum content bytes per record. A link writes at most 131,026 at once. */
const MAX_CONTENT = 262_144
/** Maximum signed messages per record: one link batch. */
export const MAX_MESSAGES = 1_024
/** Bytes of a signature: Ed25519 has 64, ECDSA P-256 up to 72. */
export const MAX_SIGNATURE = 128
/** Maximum record size, excluding the length prefix. */
export const MAX_RECORD = MAX_CONTENT + MAX_MESSAGES * 32 + MAX_SIGNATURE + 64

/** Records under one key; far below what AES-GCM allows with counted nonces (2^24.5 of 16 KiB, RFC 8446 §5.5). */
export const RECORDS_PER_KEY = 1 << 20
