/** Message types of the gossip protocol. */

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

/** The packets received from one incarnation, including expired ones. */
export interface LifeDigest {
  origin: string
  life: number
  /** Ranges of numbers: first, last, first, last …, rising. */
  heard: readonly number[]
}

/** A fingerprint that avoids sending a digest when both nodes agree. */
export interface Compare {
  kind: 'compare'
  sum: number
}

/** Lists received packets and requests all other unexpired ones. */
export interface Digest {
  kind: 'digest'
  /** Asks for the receiver's digest as well. */
  reply: boolean
  lives: LifeDigest[]
}

/** A forwarded packet. `hops` and `age` are not signed. */
export interface Relayed {
  kind: 'packet'
  packet: SealedPacket
  /** Connections crossed to reach the receiver. */
  hops: number
  /** Elapsed lifetime in ms. */
  age: number
}

export type RumourMessage = Compare | Digest | Relayed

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

/** The causal context: all writes seen by a replica, including superseded ones, as ranges per writer. */
export type Seen = readonly (readonly [writer: string, ranges: readonly number[]])[]

export interface MapCompare {
  kind: 'map-compare'
  map: string
  sum: number
}

export interface MapDigest {
  kind: 'map-digest'
  map: string
  reply: boolean
  /** A fingerprint of each bucket. */
  sums: readonly number[]
  seen: Seen
}

export interface MapChanges {
  kind: 'map-changes'
  map: string
  changes: readonly MapChange[]
}

/** Ends the answer to a digest. Lists the live writes in these buckets; other seen writes there are superseded. */
export interface MapCensus {
  kind: 'map-census'
  map: string
  seen: Seen
  buckets: readonly { readonly bucket: number; readonly dots: readonly Dot[] }[]
  /** True if all differing buckets were covered. Otherwise the receiver must ask again. */
  whole: boolean
}

export type MapMessage = MapCompare | MapDigest | MapChanges | MapCensus
export type GossipMessage = RumourMessage | MapMessage
