/** The calls, replies and commands of replicated topics. */

import * as b from '../envelope/control/binary-fields.ts'
import * as f from '../envelope/control/fields.ts'
import type { Head } from '../envelope/header/head.ts'
import type { RemoteErrorShape } from '../errors.ts'
import { type CallsOf, PAGES, TEXT } from '../paged-groups/messages.ts'
import { MAX_AGENT_CHARS, MAX_ITEMS, MAX_REASON_LENGTH } from './constants.ts'
import { CHANGE, FINGERPRINT, STORED_TEXT as text } from './fields.ts'

/** A position in the group's log. `run` identifies a leadership, so that a reader notices a log that was replaced. */
export interface Cursor {
  readonly after: number
  readonly run: number
  /** The log's count of evictions when `locate` gave the reader its start. Earlier evictions are no gap. */
  readonly since?: number | undefined
}

const optionalCount = f.optional(f.count)
const agent = f.chars(MAX_AGENT_CHARS)
const name = f.chars(128)
const queue = f.chars(128, 1)

const CURSOR = { after: f.count, run: f.count }
const SUBSCRIPTION = { agent, name, pattern: TEXT }
const CONSUMER = { ...SUBSCRIPTION, queue: f.optional(queue) }
/** A random number that identifies one open subscription of the caller. */
const member = f.count

/** A position that the group keeps: a queue group's if `queue` is set, otherwise that of `agent`'s subscription. */
export type ConsumerName = Readonly<f.MapShape<typeof CONSUMER>>
export type QueuePattern = readonly [queue: string, pattern: string]
export type MemberCall = ConsumerName & { readonly member: number }

export const OPERATIONS = {
  pages: PAGES,
  /** The body is a batch, and `queues` want some of it. A call with the same `session` and `serial` is stored once. */
  publish: { session: f.count, serial: f.count, queues: f.optional(f.list(f.tuple(queue, TEXT), MAX_ITEMS)) },
  /** Like `publish` for a dead letter of `publisher`, which only this queue group gets. */
  replay: { session: f.count, publisher: name, queue },
  /** Lists the dead letters whose number is above `after`. */
  letters: { after: f.count, queue: f.optional(f.string), id: f.optional(f.string) },
  /** Keeps the publication at the cursor as a dead letter of the caller's consumer. The reply is the letter's id. */
  letter: { ...CONSUMER, member, ...CURSOR, code: name, reason: f.chars(MAX_REASON_LENGTH), attempts: f.count },
  /** Deletes the dead letter with this number. With `replay`, its publication is stored again for its queue group. */
  settle: { letter: f.count, replay: f.flag },
  /** Without `time` or `sequence`, it finds the end of the log. With `owed`, an evicted start leads to a gap. */
  locate: { time: optionalCount, sequence: optionalCount, owed: f.optional(f.flag) },
  fetch: {
    pattern: TEXT,
    ...CURSOR,
    since: optionalCount,
    /** With `agent` and `name`, it also selects the dead letters that were stored again for that subscription. */
    agent: f.optional(agent),
    name: f.optional(name),
    messages: f.count,
    bytes: f.count
  },
  /** The body lists `WatchedPattern`s. With a cursor in their place, it waits until the log no longer ends there. */
  watch: { after: optionalCount, run: optionalCount },
  /** Acquires or renews a subscription's position. `generation` is that of the last reply, if any. */
  hold: { ...SUBSCRIPTION, member, generation: optionalCount },
  /** The body lists `EntryChange`s. */
  save: { ...SUBSCRIPTION, member },
  /** Joins a queue group and waits for assignments. A new group starts at the cursor, or at the end without one. */
  pull: {
    ...SUBSCRIPTION,
    member,
    queue,
    after: optionalCount,
    run: optionalCount,
    since: optionalCount,
    /** The member has long been open, so an existing group that starts after the cursor has a gap. */
    owed: f.optional(f.flag),
    durable: f.flag,
    acknowledges: f.flag,
    /** The `session` and `serial` of the last reply. */
    session: f.count,
    serial: f.count
  },
  /** The body is a `MemberReport`. */
  report: { ...SUBSCRIPTION, member, queue },
  /** Renews the member's lease while the reply to its `hold` or `pull` travels. */
  renew: { member },
  release: { ...CONSUMER, member, forget: f.flag },
  /** `after` is the `next` of the previous page. */
  positions: { after: f.optional(f.string) },
  /** Creates a durable consumer without members, by default at the end of the log. */
  declare: { ...CONSUMER, after: optionalCount, since: optionalCount },
  delete: CONSUMER
}

export type Call = CallsOf<typeof OPERATIONS>

export interface PublishReply {
  /** The sequence number of the first publication that is not listed in `exceptions`. The others follow it. */
  readonly first: number
  /** By position in the batch: the sequence number of an earlier copy, or why the publication was refused. */
  readonly exceptions: readonly (readonly [index: number, outcome: number | RemoteErrorShape])[]
  /** Set in the reply to `replay`: whether the queue group has a position that reads the publication. */
  readonly isRead?: boolean
  /** The refused publications that would fit in a call without the others. */
  readonly again?: readonly number[]
  /** The publications whose topics wait for a position to make room in the log, and that position's pattern. */
  readonly later?: readonly (readonly [index: number, pattern: string])[]
}

/** `letters` are dead letter records, oldest first. `last` is the number of the newest match, or 0. */
export interface LettersReply {
  readonly letters: readonly Uint8Array[]
  readonly last: number
}

export interface SettleReply {
  readonly found: boolean
  /** For a letter that was not found: whether a replay has stored its publication. */
  readonly replayed?: boolean
  /** Why a replay stored nothing. As an error, a lack of space would be retried. */
  readonly refusal?: RemoteErrorShape | undefined
}

/** `time` is the leader's clock. */
export interface LocateReply extends Cursor {
  readonly time: number
}

/** Publications that a reader can no longer get. `messages` may include other topics. */
export interface Gap {
  readonly reason: 'evicted' | 'replaced' | 'lost' | 'late-member' | 'no-members'
  readonly messages: number
}

/** The matching publications in `(after, to]`. `after` differs from the call's only with a `gap` or after eviction. */
export interface FetchReply extends Cursor {
  readonly to: number
  readonly head: number
  readonly gap?: Gap | undefined
  /** Encoded `StoredPublication`s. */
  readonly publications: Uint8Array
}

export interface WatchedPattern extends Cursor {
  readonly pattern: string
}

/** `due` has the indexes of the patterns that need a `fetch`. The others have nothing up to `after`. */
export interface WatchReply extends Cursor {
  readonly due: readonly number[]
}

/** `generation` is 0 while another subscription holds the position. `entries` come with a new one. */
export interface HoldReply {
  readonly generation: number
  readonly entries?: Uint8Array | undefined
}

/** One assignment of publish-subscribe. `tags` has the tag and the number of redeliveries of each publication, alternating. */
export interface PulledAssignment {
  readonly round: number
  readonly mode: string
  readonly tags: readonly number[]
  readonly publications: Uint8Array
}

/**
 * `session` changes with each dispatcher of the queue group. `serial` numbers its replies to this member. The group has
 * finished every publication up to the cursor.
 */
export interface PullReply extends Cursor {
  readonly session: number
  readonly serial: number
  readonly assignments: readonly PulledAssignment[]
  readonly gap?: Gap | undefined
}

/** The position of a subscription with `durable: 'replicated'`, or of a queue group. */
export interface PositionRecord {
  /** Exactly one of `agent` and `queue` is set. It owns the position. */
  readonly agent?: string | undefined
  readonly queue?: string | undefined
  readonly name?: string | undefined
  readonly pattern: string
  /** False for a queue group that expires once it has no members. */
  readonly durable: boolean
  /** The number of open subscriptions that hold the position. */
  readonly members: number
  /** The peer IDs of their nodes, at most 16. */
  readonly holders: readonly string[]
  /** The matching publications that it has not finished. */
  readonly lag: number
  /** The age of the oldest of them in ms, or 0. */
  readonly oldestUnreadAge: number
  /** When it was last held or else declared, in ms by the leader's clock. After a crash, up to a minute too early. */
  readonly lastUsedAt: number
}

export interface PositionsReply {
  readonly positions: readonly PositionRecord[]
  readonly next?: string | undefined
}

/** The result of `node.positions.declare()`. */
export interface DeclareReply {
  /** False if the position existed. */
  readonly created: boolean
}

const cursors: b.BinaryField<readonly Cursor[]> = b.list(b.struct({ after: b.count, run: b.count }), MAX_ITEMS)

export const MEMBER_REPORT = b.struct({
  /** The session that the member knows. */
  session: b.count,
  /** The `serial` of this session's last reply whose gap the application has seen, or 0. */
  seenGap: b.count,
  /** Encoded reports of publish-subscribe, in order. */
  reports: b.list(b.bytes(), MAX_ITEMS),
  /** The publications of earlier sessions that the member still has. `after` is the sequence number. */
  held: cursors,
  /** The publications that it has finished. */
  done: cursors
})

export type MemberReport = Readonly<b.Infer<typeof MEMBER_REPORT>>

export interface StoredPublication {
  readonly sequence: number
  /** When it was stored, by the leader's clock. */
  readonly time: number
  readonly publisher: string
  readonly topic: string
  readonly bytes: Uint8Array
}

/** With a `head`, `bytes` are the rest of the message. */
export interface SplitPublication extends StoredPublication {
  readonly head?: Head | undefined
}

/** An undefined value deletes the entry. */
export type EntryChange = Readonly<b.Infer<typeof CHANGE>>

const SPAN = b.struct({
  /** The topic. For a replayed dead letter, a space and the queue group follow. */
  key: text,
  last: b.count,
  count: b.count
})

/** The publications of one topic in a batch. `last` is the position of the last one. */
export type TopicSpan = Readonly<b.Infer<typeof SPAN>>

const spans = b.list(SPAN)
const numbers = b.list(b.count)
/** A consumer's key, and the peer ID, a space and the member's number. */
const MEMBERSHIP = { consumer: text, member: text }

/** A queue group has read up to `read`. It has not finished `opened`, and has finished `closed`. */
const PROGRESS = b.struct({
  consumer: text,
  read: b.count,
  opened: numbers,
  closed: numbers,
  /** Finished publications above `read`. */
  early: numbers,
  /** The evicted publications that no member's application has been told about. */
  missed: b.count
})

/** `opened` and `closed` are stored as distances below `read`. The same subtraction converts them back. */
function mirror(progress: b.Infer<typeof PROGRESS>): b.Infer<typeof PROGRESS> {
  const below = (list: readonly number[]): number[] => list.map((one) => progress.read - one)
  return { ...progress, opened: below(progress.opened), closed: below(progress.closed) }
}

/** The log stores a section's position in this table, so new ones go at the end. */
const SECTION = b.variant({
  batch: b.struct({
    publisher: text,
    session: b.count,
    serial: b.count,
    spans,
    /** The index and fingerprint of each publication that has its caller's own id. */
    fingerprints: b.list(b.pair(b.count, FINGERPRINT)),
    batch: b.bytes()
  }),
  attach: b.struct({
    ...MEMBERSHIP,
    name: text,
    pattern: text,
    /** Empty unless it is a queue group. */
    queue: text,
    durable: b.flag,
    /** Where a new queue group starts. Undefined for the end of the log. */
    after: b.convert(b.count, { decode: (n) => (n === 0 ? undefined : n - 1), encode: (after) => (after ?? -1) + 1 })
  }),
  detach: b.struct({ ...MEMBERSHIP, forget: b.flag }),
  save: b.struct({ ...MEMBERSHIP, changes: b.list(CHANGE) }),
  progress: b.convert(PROGRESS, {
    decode(stored) {
      const isValid = (distance: number): boolean => distance <= stored.read
      if (stored.opened.every(isValid) && stored.closed.every(isValid)) return mirror(stored)
      throw f.malformed('progress of a queue group', `distances of at most ${stored.read}`)
    },
    encode: mirror
  }),
  /** Replaces the stored batch that begins at `first` by the publications in `batch`, which may be none. */
  evict: b.struct({
    first: b.count,
    publisher: text,
    spans,
    /** Their positions in the original batch. */
    indexes: numbers,
    batch: b.bytes()
  }),
  forget: b.struct({ fingerprints: b.list(FINGERPRINT) })
})

export type Section = Readonly<b.Infer<typeof SECTION>>
export type BatchSection = Extract<Section, { kind: 'batch' }>
export type EvictSection = Extract<Section, { kind: 'evict' }>

const RETENTION = b.struct({ age: b.count, bytes: b.count })

/** `age` is in ms. */
export type TopicRetention = Readonly<b.Infer<typeof RETENTION>>

/** It follows the command's version. */
export const COMMAND = b.struct({ time: b.count, run: b.count, retention: RETENTION, sections: b.list(SECTION) })

export type Command = Readonly<b.Infer<typeof COMMAND>>
