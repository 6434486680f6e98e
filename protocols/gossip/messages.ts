/** Messages of the gossip protocol. */

import * as f from '../envelope/control/fields.ts'
import { MAX_ADDRESS_BYTES, MAX_ADDRESSES, MAX_KEY_BYTES } from '../overlay/constants.ts'
import { ABSENT, COPY_HOLDER } from '../overlay/stored-copies.ts'
import { MAX_TOPIC_BYTES } from '../publish-subscribe/constants.ts'
import {
  BUCKETS,
  LIVES,
  MAX_ABSENT_COPIES,
  MAX_EVICTED_TOPICS,
  MAX_GAPS,
  MAX_LIVES,
  MAX_MAP_NAME_BYTES,
  MAX_NAMED_WRITERS,
  MAX_PEER_BYTES,
  MAX_RANGES,
  MAX_REFERRALS
} from './constants.ts'

/** Ascending, non-adjacent ranges of positive integers: first, last, first, last … */
function ranges(max: number): f.Field<readonly number[]> {
  const areRanges = (bounds: readonly number[]): boolean =>
    bounds.length % 2 === 0 && bounds.every((bound, at) => at === 0 || bound >= bounds[at - 1]! + (at % 2 ? 0 : 2))
  return f.refine(f.list(f.integer(1), 2 * max), 'ascending ranges', areRanges)
}

/** The rumours that a node spread in one event-loop iteration, under one signature. */
export interface Packet {
  /** PeerId of the signer. */
  origin: string
  /** Random id of the origin's incarnation. */
  life: number
  /** Starts at 1 and is contiguous within an incarnation. */
  number: number
  /** The lowest unexpired number. Gaps below it need no repair. */
  oldest: number
  /** Wall-clock ms of the origin when it was signed. */
  time: number
  /** Lifetime in ms, counted from `time`. */
  ttl: number
  /** How many peers each receiver contacts in its next anti-entropy round. */
  fanout: number
}

/** A packet with its signed encoding, which is forwarded unchanged. */
export interface SealedPacket extends Packet {
  readonly bytes: Uint8Array
}

const LIFE_DIGEST = f.struct({ origin: f.text(MAX_PEER_BYTES), life: f.integer(0, LIVES), heard: ranges(MAX_RANGES) })

/** The numbers of the packets received from one incarnation, including expired ones. */
export type LifeDigest = f.Infer<typeof LIFE_DIGEST>

const EVICTION = f.tuple(f.text(MAX_TOPIC_BYTES), f.count)

/** A topic, and the wall-clock ms at which the last of its evicted rumours expires. */
export type Eviction = f.Infer<typeof EVICTION>

/** A forwarded packet. `hops` and `age` are not signed. */
export interface Relayed {
  kind: 'packet'
  packet: SealedPacket
  /** Connections crossed to reach the receiver. */
  hops: number
  /** Elapsed lifetime in ms. */
  age: number
}

/** Identifies a write: the writer's incarnation and a contiguous sequence number from 1. */
export interface Dot {
  readonly writer: string
  readonly number: number
}

/** A value and the identity of the write that stored it. */
export interface Cell extends Dot {
  readonly key: string
  /** The writer's wall-clock ms. Resolves concurrent writes. */
  readonly time: number
  readonly value: Uint8Array
}

/** A change to one key. Changes are commutative and idempotent. */
export interface MapChange {
  readonly key: string
  /** Undefined for a deletion. */
  readonly cell: Cell | undefined
  /** The writes that this one supersedes. */
  readonly over: readonly Dot[]
}

export const MAP_NAME = f.text(MAX_MAP_NAME_BYTES)
/** A writer id is `<PeerId>/<incarnation>/<generation>`. Stored ids may lack the generation, which is then 0. */
export const WRITER = f.text(MAX_PEER_BYTES + 34)
export const SEEN = f.list(f.tuple(WRITER, ranges(MAX_GAPS)), MAX_NAMED_WRITERS)

/** Rows of a causal context: the writes seen by a replica, including superseded ones, as ranges per writer. */
export type Seen = f.Infer<typeof SEEN>

/** `map-codec.ts` has the frames that number their writers. */
export const FRAMES = {
  /** A fingerprint that avoids sending a digest when both nodes agree. */
  compare: f.struct({ sum: f.count }),
  /** Lists received packets and requests all other unexpired ones. */
  digest: f.struct({
    /** Asks for the receiver's digest as well. */
    reply: f.flag,
    /** The sender is about to leave, so no rumour is safe with it. */
    stopping: f.flag,
    lives: f.array(LIFE_DIGEST, MAX_LIVES),
    evicted: f.list(EVICTION, MAX_EVICTED_TOPICS)
  }),
  /** `version` asks for a confirmation unless it is 0. */
  'map-compare': f.struct({ map: MAP_NAME, sum: f.count, version: f.count }),
  'map-digest': f.struct({
    map: MAP_NAME,
    reply: f.flag,
    /** The census repeats it. */
    token: f.count,
    /** A fingerprint of each bucket of keys. */
    sums: f.list(f.count, BUCKETS, BUCKETS),
    floor: f.count,
    /** Some rows of the causal context. */
    seen: SEEN,
    /** Fingerprints of the other rows: one for all of them, or one for each bucket of writers. */
    rest: f.refine(f.list(f.count, BUCKETS), `1 or ${BUCKETS} sums`, ({ length }) => length === 1 || length === BUCKETS)
  }),
  'map-confirm': f.struct({ map: MAP_NAME, version: f.count }),
  'map-inquiry': f.struct({ map: MAP_NAME }),
  /** Whether the sender has a replica, and some of the other holders in its view. */
  'map-holders': f.struct({
    map: MAP_NAME,
    holds: f.flag,
    /** The stored copies whose nodes the sender knows to be away. */
    away: ABSENT,
    others: f.list(
      f.struct({ peer: f.name(MAX_PEER_BYTES), addresses: f.list(f.text(MAX_ADDRESS_BYTES), MAX_ADDRESSES) }),
      MAX_REFERRALS
    )
  }),
  'absent-copies': f.struct({ records: f.list(f.tuple(f.text(MAX_KEY_BYTES), COPY_HOLDER), MAX_ABSENT_COPIES) })
}

type Frame = f.Tagged<'kind', typeof FRAMES>
export type Compare = Extract<Frame, { kind: 'compare' }>
export type Digest = Extract<Frame, { kind: 'digest' }>
export type MapCompare = Extract<Frame, { kind: 'map-compare' }>
export type MapDigest = Extract<Frame, { kind: 'map-digest' }>
export type MapHolderList = Extract<Frame, { kind: 'map-holders' }>
export type HolderMessage = Extract<Frame, { kind: 'map-inquiry' }> | MapHolderList
type MapConfirm = Extract<Frame, { kind: 'map-confirm' }>

/**
 * How much of the difference an answer covers: nothing, because the digest lacked detail; some buckets of keys; all
 * of them; or all of them and all rows of the causal context.
 */
export const EXTENTS = ['none', 'some-keys', 'all-keys', 'whole'] as const

export interface MapChanges {
  kind: 'map-changes'
  map: string
  changes: readonly MapChange[]
}

/** Ends the answer to a digest. Lists the live writes in these buckets; other seen writes there are superseded. */
export interface MapCensus {
  kind: 'map-census'
  map: string
  /** The token of the digest. */
  token: number
  /** Asks for a confirmation unless it is 0. */
  version: number
  /** Whether the sender's replica is ready. */
  ready: boolean
  /** When the latest change that the sender knows of was made, in ms since the Unix epoch, or 0. */
  changedAt: number
  floor: number
  seen: Seen
  buckets: readonly { readonly bucket: number; readonly dots: readonly Dot[] }[]
  /** The receiver must ask again unless it is `whole`. */
  extent: (typeof EXTENTS)[number]
}

export type RumourMessage = Compare | Digest | Relayed
export type MapMessage = MapCompare | MapDigest | MapChanges | MapCensus | MapConfirm
export type GossipMessage = RumourMessage | MapMessage | HolderMessage | Extract<Frame, { kind: 'absent-copies' }>
