/** The calls, replies and commands of replicated topics. */

import type { RemoteErrorShape } from '../errors.ts'
import type { PagesCall } from '../paged-groups/messages.ts'

/** A position in the group's log. `run` identifies a leadership, so that a reader notices a log that was replaced. */
export interface Cursor {
  readonly after: number
  readonly run: number
  /** The log's count of evictions when `locate` gave the reader its start. Earlier evictions are no gap. */
  readonly since?: number | undefined
}

/** A position that the group keeps: a queue group's if `queue` is set, otherwise that of `agent`'s subscription. */
export interface ConsumerName {
  readonly agent: string
  readonly name: string
  readonly pattern: string
  readonly queue?: string | undefined
}

/** `member` is a random number that identifies one open subscription of the caller. */
export interface MemberCall extends ConsumerName {
  readonly member: number
}

export type Call =
  | PagesCall
  /** The body is a batch. A call with the same `session` and `serial` is stored once. */
  | { readonly op: 'publish'; readonly session: number; readonly serial: number }
  /** Like `publish` for a dead letter of `publisher`, which only this queue group gets. */
  | { readonly op: 'replay'; readonly session: number; readonly publisher: string; readonly queue: string }
  /** Lists the dead letters whose number is above `after`. */
  | {
      readonly op: 'letters'
      readonly after: number
      readonly queue?: string | undefined
      readonly id?: string | undefined
    }
  /** Keeps the publication at the cursor as a dead letter of the caller's consumer. The reply is the letter's id. */
  | ({ readonly op: 'letter'; readonly code: string; readonly reason: string; readonly attempts: number } & Cursor &
      MemberCall)
  /** Deletes the dead letter with this number. With `replay`, its publication is stored again for its queue group. */
  | { readonly op: 'settle'; readonly letter: number; readonly replay: boolean }
  /** Without `time` or `sequence`, it finds the end of the log. With `owed`, an evicted start leads to a gap. */
  | {
      readonly op: 'locate'
      readonly time?: number | undefined
      readonly sequence?: number | undefined
      readonly owed?: boolean | undefined
    }
  /** With `agent` and `name`, it also selects the dead letters that were stored again for that subscription. */
  | ({ readonly op: 'fetch'; readonly pattern: string; readonly messages: number; readonly bytes: number } & Cursor & {
        readonly agent?: string | undefined
        readonly name?: string | undefined
      })
  /** The body lists `WatchedPattern`s. */
  | { readonly op: 'watch' }
  /** Acquires or renews a subscription's position. `generation` is that of the last reply, if any. */
  | ({ readonly op: 'hold'; readonly generation?: number | undefined } & MemberCall)
  /** The body lists `EntryChange`s. */
  | ({ readonly op: 'save' } & MemberCall)
  /** Joins a queue group and waits for assignments. A new group starts at the cursor, or at the end without one. */
  | ({
      readonly op: 'pull'
      readonly after?: number | undefined
      readonly run?: number | undefined
      readonly since?: number | undefined
      readonly durable: boolean
      readonly acknowledges: boolean
      /** The `session` and `serial` of the last reply. */
      readonly session: number
      readonly serial: number
    } & MemberCall)
  /** The body is a `MemberReport`. */
  | ({ readonly op: 'report' } & MemberCall)
  | ({ readonly op: 'release'; readonly forget: boolean } & MemberCall)
  /** `after` is the `next` of the previous page. */
  | { readonly op: 'positions'; readonly after?: string | undefined }
  /** Creates a durable consumer without members, by default at the end of the log. */
  | ({
      readonly op: 'declare'
      readonly after?: number | undefined
      readonly since?: number | undefined
    } & ConsumerName)
  | ({ readonly op: 'delete' } & ConsumerName)
  /** Counts the consumer's retained publications up to `after`. */
  | ({ readonly op: 'skipped'; readonly after: number } & ConsumerName)

export interface PublishReply {
  /** The sequence number of the first publication that is not listed in `exceptions`. The others follow it. */
  readonly first: number
  /** By position in the batch: the sequence number of an earlier copy, or why the publication was refused. */
  readonly exceptions: readonly (readonly [index: number, outcome: number | RemoteErrorShape])[]
  /** The queue groups that read some of these publications from the log. */
  readonly queues: readonly (readonly [queue: string, pattern: string])[]
  /** The refused publications that would fit in a call without the others. */
  readonly again?: readonly number[]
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
  readonly reason: 'evicted' | 'replaced' | 'lost'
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
  /** Where the group starts, if this call has created it. */
  readonly start?: number | undefined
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
  /** The retained matching publications before the start of a new position. */
  readonly skipped: number
}

export interface MemberReport {
  /** The session that the member knows. */
  readonly session: number
  /** The `serial` of this session's last reply whose gap the application has seen, or 0. */
  readonly seenGap: number
  /** Encoded reports of publish-subscribe, in order. */
  readonly reports: readonly Uint8Array[]
  /** The publications of earlier sessions that the member still has. `after` is the sequence number. */
  readonly held: readonly Cursor[]
  /** The publications that it has finished. */
  readonly done: readonly Cursor[]
}

export interface StoredPublication {
  readonly sequence: number
  /** When it was stored, by the leader's clock. */
  readonly time: number
  readonly publisher: string
  readonly topic: string
  readonly bytes: Uint8Array
}

/** An undefined value deletes the entry. */
export interface EntryChange {
  readonly key: string
  readonly value: Uint8Array | undefined
}

/** The publications of one topic in a batch. `last` is the position of the last one. */
export interface TopicSpan {
  /** The topic. For a replayed dead letter, a space and the queue group follow. */
  readonly key: string
  readonly last: number
  readonly count: number
}

export interface BatchSection {
  readonly kind: 'batch'
  readonly publisher: string
  readonly session: number
  readonly serial: number
  readonly spans: readonly TopicSpan[]
  /** The publications that have their caller's own id. A fingerprint is a string of 16 byte values. */
  readonly fingerprints: readonly (readonly [index: number, fingerprint: string])[]
  readonly batch: Uint8Array
}

/** Replaces the stored batch that begins at `first` by the publications in `batch`, which may be none. */
export interface EvictSection extends Pick<BatchSection, 'publisher' | 'spans' | 'batch'> {
  readonly kind: 'evict'
  readonly first: number
  /** Their positions in the original batch. */
  readonly indexes: readonly number[]
}

/** `consumer` is a consumer's key, and `member` the peer ID, a space and the member's number. */
export type Section =
  | BatchSection
  | EvictSection
  | { readonly kind: 'forget'; readonly fingerprints: readonly string[] }
  | {
      readonly kind: 'attach'
      readonly consumer: string
      readonly member: string
      readonly name: string
      readonly pattern: string
      /** Empty unless it is a queue group. */
      readonly queue: string
      readonly durable: boolean
      /** Where a new queue group starts. Undefined for the end of the log. */
      readonly after: number | undefined
    }
  | { readonly kind: 'detach'; readonly consumer: string; readonly member: string; readonly forget: boolean }
  | {
      readonly kind: 'save'
      readonly consumer: string
      readonly member: string
      readonly changes: readonly EntryChange[]
    }
  /** A queue group has read up to `read`. It has not finished `opened`, and has finished `closed`. */
  | {
      readonly kind: 'progress'
      readonly consumer: string
      readonly read: number
      readonly opened: readonly number[]
      readonly closed: readonly number[]
      /** Finished publications above `read`. */
      readonly early: readonly number[]
      /** The evicted publications that no member's application has been told about. */
      readonly missed: number
    }

/** `age` is in ms. */
export interface TopicRetention {
  readonly age: number
  readonly bytes: number
}

export interface Command {
  readonly time: number
  readonly run: number
  readonly retention: TopicRetention
  readonly sections: readonly Section[]
}
