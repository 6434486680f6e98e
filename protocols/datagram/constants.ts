/** Identifiers and limits of the datagram protocol. */

/** Protocol id of the `control` link that sets up UDP datagrams for small real-time messages. */
export const PROTOCOL = '/phoenix/datagram/1.0.0'

/** Membership entry of nodes that accept datagrams. */
export const ENTRY = 'datagram'

/** Frames of the link. */
export const Kind = {
  /** Starts an association or rotates its keys. Body: MessagePack [session, key]. */
  offer: 0x10,
  /** Body: MessagePack [session, key, offered session, addresses]. */
  answer: 0x11,
  /** Fallback for content that is too large or cannot get through by UDP. Counted. Body: as in a datagram. */
  content: 0x12
} as const

/** Content kinds: the first byte of a datagram's content or of a `content` frame. */
export const Content = {
  /** Elicits an acknowledgement. Padded with zeros. */
  probe: 0x00,
  /** An at-most-once message. Body: header, data. */
  message: 0x01,
  /** Body: call, ms left (0: no deadline), header, data. */
  request: 0x02,
  /** Body: call, header, data. */
  reply: 0x03,
  /** Body: as `fail` of request-response. */
  fail: 0x04,
  /** Cancels a request. Body: call. */
  cancel: 0x05,
  /** An acknowledged message. Body: number (sequence shared with calls), attempt, header, data. */
  tracked: 0x06,
  /** Its handler has returned. Body: number. */
  done: 0x07,
  /** It was not processed. Body: as `nak` of point-to-point. */
  refuse: 0x08,
  /** The message has arrived and is still pending. Body: number. */
  hold: 0x09,
  /** Defines an attribute set that does not fit in its message's datagram. Body: header. */
  define: 0x0a,
  /** Validates an address. Body: a random number. */
  challenge: 0x0b,
  /** Body: the challenge's number. */
  response: 0x0c
} as const

/** The cleartext header: the receiver's session (4 bytes) and the datagram number (6). */
export const HEADER_BYTES = 10
export const KEY_BYTES = 32
export const TAG_BYTES = 16
/** An acknowledgement: largest number and delay as varints, and two words. */
export const MAX_ACK_BYTES = 24
/** Maximum bytes of a datagram besides its content. */
export const OVERHEAD = HEADER_BYTES + 1 + MAX_ACK_BYTES + TAG_BYTES

/** UDP payload size that every path supports (RFC 8899 §5.1.2; the minimum IPv6 MTU is 1,280). */
export const BASE_BYTES = 1_200
/** Maximum UDP payload: one Ethernet frame over IPv4. */
export const MAX_BYTES = 1_472

/** How long an acknowledgement may wait to be piggybacked, in ms. */
export const ACK_DELAY = 5
/** Datagrams covered by one acknowledgement. One is due after half as many arrive. */
export const ACK_REACH = 65

/** Deduplication window. A sender must not run this far ahead of its oldest unacknowledged call. */
export const CALL_WINDOW = 1_024
/**
 * Key rotation interval in ms. Rotation is a precaution: 48-bit numbers last nine years at a million datagrams per
 * second, and the cipher's limit is higher (RFC 9001 §6.6).
 */
export const KEY_LIFE = 3_600_000
/** How long the previous keys remain valid for datagrams in flight, in ms. */
export const KEY_OVERLAP = 10_000

/** Maximum addresses in one answer. */
export const MAX_ADDRESSES = 8
