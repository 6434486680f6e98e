/** Identifiers and limits of the publish-subscribe protocol. */

/** Publish-subscribe protocol id for direct links. Uses the `normal` lane. */
export const PUBLISH_SUBSCRIBE = '/phoenix/publish-subscribe/1.0.0'

/**
 * Number of broadcast channels. Topics are sharded, because gossipsub pays a heartbeat per topic and fits only about
 * 1,000.
 */
export const CHANNELS = 64

/** The gossipsub topic of a broadcast channel. */
export function channelName(channel: number): string {
  return `${PUBLISH_SUBSCRIBE}/${channel}`
}

/** A gossipsub topic without messages. A node subscribes to it while some member's broadcasts cannot reach it directly. */
export const FORWARDING_TOPIC = '/phoenix/forwarding/1.0.0'

/**
 * Rate limits on gossipsub traffic. An RPC costs 1, plus 1 per message and 1 per 256 other bytes. An honest peer spends
 * about 3.2 per message, 10 per second on upkeep, and up to 400 to join or leave all channels.
 */
export const GOSSIP_LIMITS = {
  own: { burst: 4_096, perSecond: 256 },
  /** Per address. Allows 100 nodes to join all channels at once. */
  shared: { burst: 32_768, perSecond: 1_024 },
  perMessage: 4,
  /** Maximum saved allowance: 8 s at 1,000 packets per second. */
  behind: 32_768
} as const

/** Bounds the depth of the pattern trie. */
export const MAX_TOPIC_TOKENS = 16
/** Characters (UTF-16 units) of a topic or pattern. Each message carries its topic. */
export const MAX_TOPIC_LENGTH = 256
/** In UTF-8 a UTF-16 unit takes at most three bytes. */
export const MAX_TOPIC_BYTES = 3 * MAX_TOPIC_LENGTH
/** The most runs in a log history on the wire. */
export const MAX_HISTORY_RUNS = 32

/** About one link write. Larger batches add latency without improving throughput. */
export const MAX_BATCH_BYTES = 65_536
/** Bounds the reader's work per batch. */
export const MAX_BATCH_MESSAGES = 1_024
/** The largest factor by which a link's window grows on a long path. */
export const MAX_WINDOW_GROWTH = 4

/** The heads that a compact batch, or a link, can refer to. */
export const HEAD_SLOTS = 256
/** The most that a compact batch may grow when its heads are written out. */
export const MAX_BATCH_EXPANSION = 524_288
/** How many records back a record on disk may find its head. */
export const MAX_RECORD_DISTANCE = 1_024
/** Fits a causal stamp with 64 dependencies. */
export const MAX_STAMP_BYTES = 65_536
/** Larger packets use links only, because gossip would duplicate them. */
export const MAX_GOSSIP_BYTES = 262_144

/** A PeerId string has 52 characters for Ed25519 and 46 for RSA. */
export const MAX_PEER_BYTES = 128
export const MAX_SIGNATURE_BYTES = 1_024
/** Peers that one packet may ask for an acknowledgement. */
export const MAX_ASKED = 8
/** Packets that one repair may ask for. */
export const MAX_REPAIR = 64
/** Separates these signatures from every other use of the host's key. */
export const SIGNATURE_DOMAIN = 'phoenix-publish-subscribe-1:'

/** The membership entry that lists a publisher's lasting backlogs of at-least-once queue groups. */
export const BACKLOGS_KEY = 'queue-backlogs'
/** Topics in one `missed` frame. */
export const MAX_MISSED_TOPICS = 64
/** A queue group's name has at most 128 UTF-16 units. */
export const MAX_QUEUE_BYTES = 384

/** Frame kinds. Counted frames stay in order; others may overtake them. */
export const FRAME = {
  /** A batch. Counted. */
  messages: 0x10,
  /** A token and a batch that must be acknowledged. Counted. */
  asked: 0x11,
  /** A signed broadcast packet, sent as a repair or to a node outside the channel. Counted. */
  packet: 0x12,
  /** A delivery barrier. Counted, so that it cannot overtake earlier frames. */
  sync: 0x13,
  /** Ends a repair. Counted for the same reason. */
  skip: 0x14,
  acknowledgement: 0x15,
  repair: 0x16,
  /** Log entries for the subscriptions that it names. Counted. */
  entries: 0x17,
  /** Acknowledgements and seeks. They return on the link that carried the entries. */
  acks: 0x18,
  /** Positions of cursors, answers to seeks, and gaps. Counted, so that they stay in order with the entries. */
  notices: 0x19,
  /** How far subscriptions are behind. Not counted, so that it passes a blocked link. */
  backlogs: 0x1a,
  /** Asks for notices. It is the only frame about cursors that a subscriber sends on its own link. */
  asks: 0x1d,
  /** Work for a member of a queue group. Counted. */
  assign: 0x1b,
  report: 0x1c,
  /** The kind of another counted frame, and its body as a compact batch. Counted. */
  compact: 0x1f,
  /** Reports publications that a queue group will not get. Not counted, so that it passes a blocked link. */
  missed: 0x28,
  /** Asks for the receiver's steady time. Not counted, because any delay makes the answer less exact. */
  clockQuery: 0x2b,
  clockAnswer: 0x2c
} as const
