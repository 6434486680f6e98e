/** Identifiers and limits of the membership protocol. */

/** Membership protocol id. Uses the `control` lane, so that bulk traffic cannot cause false failure detection. */
export const OVERLAY_PROTOCOL = '/phoenix/overlay/1.0.0'

/** Frame kinds. Never reuse a number. */
export const KIND = {
  digest: 0x10,
  delta: 0x12,
  ack: 0x13,
  ping: 0x14,
  pong: 0x15,
  pingRequest: 0x16,
  pingResponse: 0x17,
  heartbeat: 0x18,
  busyResponse: 0x19,
  buckets: 0x1a
} as const

/** Maximum frame body. A large delta therefore delays a ping by at most one batch. */
export const MAX_FRAME_BYTES = 64 * 1024
/** Target frame size, with a margin for estimation errors. */
export const CHUNK_BYTES = 60 * 1024
/** Live members in a view, apart from its owner and the pinned ones. */
export const MAX_MEMBERS = 5_000
/** Pinned members that a view holds beyond its size. */
export const MAX_PINNED = 255
/** The parts of a view that are compared by hash. In the largest view, listing a bucket costs about as much as all the hashes. */
export const BUCKETS = 256
/** Members in one digest frame. At 80 bytes each they fit. */
export const MAX_DIGEST_ITEMS = 768
/** Members in one delta. */
export const MAX_DELTA_ITEMS = 768
/** Entries of one member in one delta: the smallest takes 6 bytes. */
export const MAX_DELTA_ENTRIES = 8_192

/** A PeerId string has 52 characters for Ed25519 and 46 for RSA. */
export const MAX_PEER_BYTES = 128
/** Maximum bytes of an entry's key: an agent's name (255) and instance under a prefix. */
export const MAX_KEY_BYTES = 512
/** Maximum encoded size of an entry's value. Entries are for metadata only. */
export const MAX_VALUE_BYTES = 16 * 1024
/** Bytes of `name`, `region` and `zone`, each. */
export const MAX_LABEL_BYTES = 256
/** Maximum addresses in a record. */
export const MAX_ADDRESSES = 16
/** Bytes of one multiaddr as text: a relayed one with two PeerIds has about 150. */
export const MAX_ADDRESS_BYTES = 512
/** Bytes of a signed record: every field at its limit. */
export const MAX_RECORD_BYTES = 10 * 1024
/** Bytes of a signature: RSA-4096 has 512. */
export const MAX_SIGNATURE_BYTES = 1_024
/** Maximum nesting, which protects recursive readers. */
export const MAX_DEPTH = 16
/** The highest refutation number; a member that reaches it begins a new incarnation. */
export const MAX_REFUTATION = 2 ** 31

/**
 * Rate limit on new records from one peer, as a multiple of the view's capacity (burst, and per minute). Identities are
 * free to create, and each costs a signature check.
 */
export const NEW_RECORDS_PER_MEMBER = 2

/** Rate limit on a peer's own records. A peer that a full view has declined repeats its record after each digest. */
export const OWN_RECORDS = { burst: 64, perSecond: 8 } as const

/** The entry of a node that has not joined, and has met another such node. */
export const FOUNDING_ENTRY = 'founding'
/** Bootstrap addresses that count when nodes found a mesh. The entry then stays below `MAX_VALUE_BYTES`. */
export const MAX_FOUNDING_ADDRESSES = 64

/** Domain separation prefix for record signatures. */
export const RECORD_SIGNATURE_DOMAIN = 'phoenix-member-record:1:'
/** The writers that the summary of a map's stored copy lists. */
export const MAX_HEADS = 8
