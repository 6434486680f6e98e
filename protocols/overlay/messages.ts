/** Messages of the membership protocol. */

import * as f from '../envelope/control/fields.ts'
import {
  BUCKETS,
  MAX_DELTA_ENTRIES,
  MAX_DELTA_ITEMS,
  MAX_DIGEST_ITEMS,
  MAX_FOUNDING_ADDRESSES,
  MAX_KEY_BYTES,
  MAX_LABEL_BYTES,
  MAX_PEER_BYTES,
  MAX_REFUTATION
} from './constants.ts'
import { SIGNED_RECORD } from './record.ts'

export type { OverlayRecord, SignedRecord } from './record.ts'

export type MemberStatus = 'alive' | 'suspect' | 'dead' | 'left'

const peer = f.name(MAX_PEER_BYTES)
const seq = f.integer(0, 2 ** 32 - 1)

const CLAIM = {
  incarnation: f.count,
  /** Incremented only by the member itself, to override a suspicion. */
  refutation: f.integer(0, MAX_REFUTATION),
  state: f.indexed<MemberStatus>(['alive', 'suspect', 'dead', 'left'])
}

/** A member's liveness. Ordered by incarnation, then refutation, then alive < suspect < dead < left. */
export type Claim = f.Shape<typeof CLAIM>

const DIGEST_ITEM = f.struct({
  peer,
  ...CLAIM,
  expires: f.count,
  /** Every change of the member up to this version is known to the sender. */
  version: f.count
})

export type DigestItem = f.Infer<typeof DIGEST_ITEM>

const TOMBSTONE = { key: f.text(MAX_KEY_BYTES), version: f.count }
const [tombstone, change] = [f.struct(TOMBSTONE), f.struct({ ...TOMBSTONE, value: f.unchecked() })]

/** An undefined `value` is a tombstone, which is written without its last field. */
export type DeltaEntry = f.Infer<typeof change>

const DELTA_ENTRY: f.Field<DeltaEntry> = {
  decode: (items) => change.decode(Array.isArray(items) && items.length === 2 ? [...items, undefined] : items),
  encode: (entry) => (entry.value === undefined ? tombstone : change).encode(entry)
}

const DELTA_ITEM = f.struct({
  peer,
  ...CLAIM,
  /** The suspecting peer, if `state` is `'suspect'`. */
  accuser: f.orNil(peer),
  record: f.orNil(SIGNED_RECORD),
  /** `entries` contains every change in (`from`, `to`]. */
  from: f.count,
  to: f.count,
  /** True for the chunk that reaches the sender's latest version. */
  done: f.flag,
  /** A full transfer, for a receiver behind `floor`. Entries absent from all chunks were deleted. */
  full: f.flag,
  /** The sender has forgotten tombstones up to this version. */
  floor: f.count,
  /** In ascending version order. */
  entries: f.array(DELTA_ENTRY, MAX_DELTA_ENTRIES)
})

export type DeltaItem = f.Infer<typeof DELTA_ITEM>

/** Whether a node has joined the mesh. */
export type Standing = 'joining' | 'joined'

const DELTA = {
  /** Ends the answer to a digest. */
  last: f.flag,
  items: f.array(DELTA_ITEM, MAX_DELTA_ITEMS)
}
const plainDelta = f.struct(DELTA)
const finalDelta = f.struct({ ...DELTA, standing: f.indexed<Standing>(['joining', 'joined']) })

/** `standing` ends an answer that brings the receiver up to date with the sender's whole view. */
const DELTA_FRAME: f.Field<f.Shape<typeof DELTA> & { standing?: Standing }> = {
  decode: (items) => (Array.isArray(items) && items.length === 3 ? finalDelta : plainDelta).decode(items),
  encode: ({ last, items, standing }) =>
    standing === undefined ? plainDelta.encode({ last, items }) : finalDelta.encode({ last, items, standing })
}

const FOUNDING = f.struct({
  /** The peers at the node's bootstrap addresses, once it has reached them all. */
  awaits: f.orNil(f.list(peer, MAX_FOUNDING_ADDRESSES)),
  /** The hash of a bootstrap address, and the peer that it has led to. */
  leads: f.list(f.tuple(f.count, peer), MAX_FOUNDING_ADDRESSES)
})

export type Founding = f.Infer<typeof FOUNDING>

/** The value of the founding entry. An invalid one counts as absent. */
export const FOUNDING_VALUE = f.lenient(FOUNDING)

export const FRAMES = {
  /** Describes the sender's view, or a part of it, and requests anything newer. */
  digest: f.struct({
    /** Asks for the receiver's digest as well. */
    reply: f.flag,
    /** It asks for the whole view. Otherwise only the listed members are requested. */
    complete: f.flag,
    /** The digest continues in the next frame. */
    more: f.flag,
    /** How many further members the sender's view accepts. */
    room: f.count,
    /** The sender's labels. If not all members fit, it gets the nearest. */
    region: f.orNil(f.text(MAX_LABEL_BYTES)),
    zone: f.orNil(f.text(MAX_LABEL_BYTES)),
    /** The live members that the sender holds apart from the receiver. Undefined while one of them is unconfirmed. */
    others: f.orNil(f.count),
    /** A complete digest lists all members of these buckets, by default of all. It requests nothing of the others. */
    buckets: f.orNil(f.list(f.integer(0, BUCKETS - 1), BUCKETS)),
    /** The hash of the sender's view. A receiver with another hash answers with `buckets`. */
    hash: f.orNil(f.count),
    items: f.array(DIGEST_ITEM, MAX_DIGEST_ITEMS)
  }),
  /** The hash of each bucket, or 0 if it is empty. It asks for a digest of those that differ. */
  buckets: f.struct({ hashes: f.list(f.integer(0, 2 ** 32 - 1), BUCKETS, BUCKETS) }),
  /** Carries the hash of the view, and promises another frame, so that the receiver need not ping. */
  heartbeat: f.struct({
    hash: f.count,
    /** The time until the next heartbeat, in ms. */
    next: f.count
  }),
  delta: DELTA_FRAME,
  /** Acknowledges the receiver's own changes up to a version. */
  ack: f.struct({
    incarnation: f.count,
    version: f.count,
    /** False if the sender's view has no space for the receiver, which should stop sending changes. */
    held: f.flag,
    /** Answers a delta with `last`. */
    last: f.flag
  }),
  ping: f.struct({ seq }),
  pong: f.struct({ seq }),
  /** An indirect probe. Answered only if `target` is alive. */
  pingRequest: f.struct({ seq, target: peer }),
  pingResponse: f.struct({ seq, target: peer }),
  /** A ping response whose sender has an unfinished transfer with `target`. */
  busyResponse: f.struct({ seq, target: peer })
}

export type OverlayMessage = f.Tagged<'kind', typeof FRAMES>
export type Digest = Extract<OverlayMessage, { kind: 'digest' }>
export type Delta = Extract<OverlayMessage, { kind: 'delta' }>
export type Ack = Extract<OverlayMessage, { kind: 'ack' }>

/** Describes a stored copy of a gossip map. */
export interface CopySummary {
  /** The floor of the copy's causal context, and the number of dots above it. */
  readonly floor: number
  readonly size: number
  /** For each of the writers that have changed the copy last, the hash of its ID and the number of its dots. */
  readonly heads: readonly (readonly [writer: number, count: number])[]
}
