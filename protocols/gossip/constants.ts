/** Identifiers and limits of the gossip protocol. */

/** Gossip protocol id, on the `bulk` lane. Also the name of its broadcast channel. */
export const GOSSIP = '/phoenix/gossip/1.0.0'

/** Maximum rumour size, including attributes. Small, because every node stores each rumour. */
export const MAX_RUMOUR_BYTES = 65_536
/** Maximum uncompressed batch size. Fits the largest rumour and its topic. */
export const MAX_BATCH_BYTES = MAX_RUMOUR_BYTES + 4_096
/** Smaller batches take longer to compress than to send. */
export const MIN_COMPRESSED_BYTES = 1_024
/** One day, in ms. Use a map for longer-lived data. */
export const MAX_TTL = 86_400_000
export const MAX_FANOUT = 64

/** A PeerId string has 52 characters for Ed25519 and 46 for RSA. */
export const MAX_PEER_BYTES = 128
export const MAX_SIGNATURE_BYTES = 1_024
/** Separates these signatures from every other use of the host's key. */
export const SIGNATURE_DOMAIN = 'phoenix-gossip-1:'
/** Exclusive upper bound of the random incarnation id. */
export const LIVES = 2 ** 48

/** Maximum incarnations in a digest. It lists those with live or recently expired packets. */
export const MAX_LIVES = 8_192
/** Maximum received ranges per incarnation. Beyond it, the oldest gap is abandoned. */
export const MAX_RANGES = 1_024
/** Maximum topics of evicted rumours in a digest. Beyond it, `ANY_TOPIC` replaces them. */
export const MAX_EVICTED_TOPICS = 64
export const ANY_TOPIC = ''

/** Topic prefix for map changes, followed by the map's name. No user topic can contain it. */
export const MAP_TOPIC = '>'
/** Hash buckets that replicas of a map compare separately. */
export const BUCKETS = 256
export const MAX_MAP_NAME_BYTES = 256
/** Prefix of the membership entry that announces a replica. */
export const ENTRY_PREFIX = 'gossip-map/'
/** The most holders that the answer to an inquiry names. */
export const MAX_REFERRALS = 4
/** Records in one frame of absent copies. */
export const MAX_ABSENT_COPIES = 32
/** Key and encoded value limits, chosen so that one write fits a rumour. */
export const MAX_KEY_BYTES = 1_024
export const MAX_VALUE_BYTES = 60 * 1_024
/** Limits of one map. Every host that opens it holds a full copy. */
export const MAX_KEYS = 65_536
export const MAX_MAP_BYTES = 64 * 2 ** 20
/** Maximum concurrent writes kept for one key. */
export const MAX_SIBLINGS = 256
/** The most writers whose dots a replica tracks one by one. The floor of the causal context covers the older ones. */
export const MAX_WRITERS = 65_536
/** The most writers that one list in a frame names. */
export const MAX_NAMED_WRITERS = 4_096
/** Maximum sequence ranges per writer. Equals the key limit. */
export const MAX_GAPS = 65_536

/** Frame kinds. Counted frames stay in order; others may overtake them. */
export const FRAME = {
  /** A fingerprint of the known rumours. */
  compare: 0x10,
  digest: 0x11,
  /** A signed packet. Counted. */
  packet: 0x12,
  /** A fingerprint of a map. */
  mapCompare: 0x13,
  mapDigest: 0x14,
  /** Part of a map. Counted. */
  mapChanges: 0x15,
  /** All live dots of some buckets. Counted, so that it cannot overtake the changes. */
  mapCensus: 0x16,
  /** The sender has merged a version of the receiver's map. */
  mapConfirm: 0x17,
  /** Asks which nodes hold a map. */
  mapInquiry: 0x18,
  mapHolders: 0x19,
  /** Records of stored copies whose nodes are away. Counted. */
  absentCopies: 0x1a
} as const
