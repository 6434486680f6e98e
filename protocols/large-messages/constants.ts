/** Constants of the large-messages extension of Noise. README.md specifies it. */

/** Listed among the stream muxers of the Noise handshake. The extension applies if both sides list it. */
export const LARGE_MESSAGES = '/phoenix/large-messages/1.0.0'

/** How Noise messages are framed after the handshake. */
export interface MessageFormat {
  /** The size of the big-endian length prefix. */
  readonly prefixBytes: number
  /** The largest message, including its tag. */
  readonly maxBytes: number
  /** Plaintext of at least this size is encrypted with AES-256-GCM. */
  readonly aesFromBytes: number
}

export const STANDARD_FORMAT: MessageFormat = { prefixBytes: 2, maxBytes: 65_535, aesFromBytes: 65_536 }
export const LARGE_FORMAT: MessageFormat = { prefixBytes: 3, maxBytes: 131_072, aesFromBytes: 512 }

/** One AES key encrypts at most 8 GiB, which is far below the limits for GCM in RFC 8446 §5.5. */
export const MESSAGES_PER_AES_KEY = 65_536
