/** Options, results, events and interfaces of publish-subscribe. */

import type { Scratch } from '../../../protocols/envelope/bytes/scratch.ts'
import type { Head, SplitMessage } from '../../../protocols/envelope/header/head.ts'
import type { Message, Payload } from '../../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { DeclareReply, PositionRecord } from '../../../protocols/replicated-topics/messages.ts'
import type { OverflowStrategy } from '../../base/core/flow/overflow.ts'
import type { QueueOptions } from '../../base/core/flow/queue-options.ts'
import type { Limits } from '../../base/limits.ts'
import type { Broadcast, Clock, Disk, Host, RandomSource } from '../../base/ports.ts'
import type { CausalDriver } from '../../causality/driver.ts'
import type { Companion, CompanionLocator } from '../../consensus/companion-types.ts'
import type { DeliveryEvent } from '../../delivery/events.ts'
import type { LetterReader } from '../../delivery/sender/dead-letters/dead-letter-record.ts'
import type { DeadLetterQueue } from '../../delivery/sender/dead-letters/dead-letters.ts'
import type { Directory } from '../../directory/types.ts'
import type { Links, WindowSizing } from '../../links/types.ts'
import type { SharedPins } from '../../membership/shared-pins.ts'
import type { Distances, Membership, Pinning } from '../../membership/types.ts'
import type { PublishResult, WaitOptions } from '../../messaging/types.ts'
import type { RefusalReason } from '../../security/sealed/core/refusal.ts'
import type { Spill } from '../../storage/spill/chained-spill-queue.ts'
import type { SpillHost } from '../../storage/spill/spill-queue.ts'
import type { StorageReport, Store } from '../../storage/types.ts'
import type { QueueDropReason, QueueWaitReason } from '../core/queue-types.ts'
import type { PubSubLimits } from './limits.ts'
import type { OrderedEvent, PublicationOrdering } from './ordered-types.ts'
import type { QueuedPublication } from './queued-publication.ts'
import type { TopicAuthorizer } from './topic-authorizer.ts'

/**
 * Encodes messages for batches. `decode` returns a new object each time, which isolates subscribers from each other.
 */
export interface MessageCodec {
  encode(message: Message, scratch?: Scratch): SplitMessage
  /**
   * `publisher` is the authenticated peer ID. With a `head`, `bytes` are the rest of the message. `owned` lets the data
   * use the memory of `bytes`. Throws `ERR_MALFORMED`, or `ERR_UNTRUSTED` if the message claims another source.
   */
  decode(bytes: Uint8Array, publisher: string, head?: Head, owned?: boolean): Message
  /** Like `decode`, but the data is decoded only if it is read. */
  header(bytes: Uint8Array, publisher: string, head?: Head): Message
  /** Returns the error if the data of another node's publication exceeds `limits.decodedBytes`. */
  refusal(bytes: Uint8Array, publisher: string, head?: Head): MeshError | undefined
  /** Whether no message with this head and at most this length has a `refusal`. */
  isWithinLimit(length: number, head: Head): boolean
}

export interface PubSubComponents {
  membership: Membership & Pinning & Distances
  pins: Pick<SharedPins, 'set'>
  directory: Pick<Directory, 'locate'>
  links: Links & WindowSizing
  broadcast: Broadcast
  host: Host
  clock: Clock
  rng: RandomSource
  codec: MessageCodec
  /** Omit to disable causal ordering. */
  order?: CausalDriver | undefined
  admission: TopicAuthorizer
  /** Omit to disable total ordering. */
  ordering?: PublicationOrdering | undefined
  /** Omit to disable `durable: 'replicated'`. */
  replication?: Replication | undefined
  emit(event: PubSubEvent): void
  /** Called after each successful publication. */
  published?: ((message: Message, result: PublishResult) => void) | undefined
  overflow: SubscriptionOverflow
  /** Stores an encoded publication that a queue group or a handler gave up on. Never rejects. */
  deadLetter?:
    | ((reader: LetterReader, bytes: Uint8Array, error: MeshError, attempts: number) => Promise<void>)
    | undefined
  /** Stores a gap of a handler's subscription as a dead letter. Never rejects. */
  deadGap?(reader: LetterReader, pattern: string, error: MeshError): Promise<void>
  /** Resolves when the keys needed to open these messages are cached or cannot be had. Never rejects. */
  prefetchKeys?(publisher: string, unread: Iterable<[owner: string, message: Message]>): Promise<unknown>
  /** Receives reports of damage in the publication log. */
  report?: StorageReport | undefined
  limits?: Partial<PubSubLimits>
}

/** What replicated topics need of the node. */
export interface Replication {
  readonly limits: Limits
  readonly consensus: { addCompanion(companion: Companion): CompanionLocator }
  /** The class `TopicReplica`, for a platform that cannot wait for it to load. Only members import it otherwise. */
  readonly topicReplica: unknown
  store(): Store
  /** Reports a denial. */
  mayVote(peer: string): boolean
  readonly letterKept: DeadLetterQueue['kept']
}

export interface PublishOptions {
  /**
   * With `'at-least-once'`, the call resolves once all known subscriptions are reached. With the default
   * `'at-most-once'`, it resolves once the message is dispatched. Each subscription chooses its own delivery guarantee.
   */
  delivery?: 'at-most-once' | 'at-least-once' | undefined
  /**
   * With `true`, also waits until the message is in this node's log on disk, so that it survives a crash for durable
   * subscriptions. Rejects with `ERR_NO_DATA_DIR` or `ERR_STORAGE`; after the latter, live subscribers may still have
   * received it.
   *
   * With `'replicated'`, waits until a majority of the control plane has it, so that it survives the loss of this node.
   * Rejects with `ERR_NO_CONSENSUS`, `ERR_NO_QUORUM`, or `ERR_QUEUE_FULL` if a position fills the voters' log. Publishing
   * the same `id` and data again within 10 minutes stores nothing.
   */
  durable?: boolean | 'replicated' | undefined
  /**
   * Waits until this many subscriptions are known, then publishes and waits until they are reached. Filters do not
   * affect the count.
   */
  waitFor?: { subscribers: number } | undefined
  /**
   * Timeout for the whole call, in ms. Default 5,000 with `waitFor` or `'at-least-once'`, 10,000 with
   * `durable: 'replicated'`, and otherwise 60,000. A default counts from the last progress of the transfer, or of the
   * subscription that fills the log. A given value is a hard limit.
   * With 0, backpressure fails the call with `ERR_BACKPRESSURE`.
   */
  timeout?: number | undefined
  signal?: AbortSignal | undefined
  /**
   * With `ordering: 'total'`, publications with the same key form one sequence across topics. By default each topic is
   * a sequence. With that or `durable: 'replicated'`, a subscription's handler gets the publications of one key one at a
   * time and in order, also across retries. A queue group keeps no order.
   */
  key?: string | undefined
}

export interface SubscribeOptions extends QueueOptions {
  /** Runs on the subscriber's node. If it throws, the error is counted and the message is skipped. */
  filter?: ((message: Message<Payload>) => boolean) | undefined
  /**
   * Default `'at-least-once'`, unless `overflow` is set. Each publisher's log then keeps the messages that the
   * subscription has yet to read, and `publish()` waits if they fill it. `ERR_GAP` reports messages that cannot be had.
   * If you pass it explicitly, a loop that is left early also leaves its current message for the next loop.
   *
   * With `'at-most-once'`, the subscription holds no log, `overflow` applies to its full queue, and it may be served by
   * broadcast.
   */
  delivery?: 'at-most-once' | 'at-least-once' | undefined
  /**
   * What an at-most-once subscription does when its queue is full. Default `'drop-oldest'`. Setting it makes
   * `'at-most-once'` the default, except for `'reject'` with a handler. At-least-once delivery allows only `'reject'`.
   *
   * - `'spill-to-disk'` queues the overflow on disk, in order, and requires `dataDir` (`ERR_NO_DATA_DIR`). After a
   *   restart, the agent's next spilling subscription to the same pattern reads it. `close()` discards it.
   * - `'redirect'` sends the overflow at most once to the `redirect` agent. It keeps its type, data, trace and
   *   remaining `ttl`, and its subject is the topic.
   */
  overflow?: OverflowStrategy | undefined
  redirect?: RedirectTarget | undefined
  /**
   * Resumes where the subscription with this `name` stopped, even after subscriber and publishers restart. Throws
   * `ERR_NO_DATA_DIR` without a data folder, or `ERR_ALREADY_REGISTERED` if the agent already has it open. While it
   * is closed, it holds its publishers' logs until it is deleted, or for `limits.retention.age`.
   *
   * With `'replicated'`, the control plane keeps the position, so the subscription resumes on any host and needs no
   * data folder. A second subscription with the name waits until the first one closes or fails. With `queue`, the members
   * share the position.
   */
  durable?: boolean | 'replicated' | undefined
  /** The name of a durable subscription: 1 to 128 characters, scoped to the agent. */
  name?: string | undefined
  /**
   * Where to start in publishers' logs: `'now'`, `'start'`, a time or a sequence number. The default is `'start'` with
   * `durable`, and otherwise `'now'`. Live messages follow without a gap. Ignored when a durable subscription resumes.
   * Like `durable`, it requires at-least-once delivery.
   */
  from?: SubscribeFrom | undefined
  /**
   * Joins the queue group of this name (1 to 128 characters). Each publication goes to one idle member of the group.
   * With at-least-once delivery, a message that a member leaves unacknowledged goes to another member, and
   * becomes a dead letter after `limits.maxRetries` retries or `limits.maxCrashes` crashes. Cannot be combined with
   * `durable: true`, `overflow` or the watermarks. `from` applies to the replicated publications of a new group.
   */
  queue?: string | undefined
}

export type RedirectTarget = string | { name: string; peer?: { toString(): string } | undefined }

/** The node services that overflow strategies use. */
export interface SubscriptionOverflow {
  /** Throws `ERR_NO_DATA_DIR`. */
  openSpill(owner: string, pattern: string, host: SpillHost<QueuedPublication>): Spill<QueuedPublication>
  closeSpill(queue: Spill<QueuedPublication>, discard: boolean): void
  /** Returns false if the target agent is unknown. */
  redirect(owner: string, topic: string, message: Message, to: RedirectTarget): boolean
  dropped(messages: number): void
  spilled(): void
}

export type SubscribeFrom =
  | 'now'
  | 'start'
  /**
   * A date or timestamp in ms, by the publisher's clock. With `publisher` (a PeerId or string), all other publishers
   * are read from now on.
   */
  | { time: Date | number; sequence?: undefined; publisher?: { toString(): string } | undefined }
  | { sequence: number; time?: undefined; publisher?: { toString(): string } | undefined }
  /**
   * Resumes after another subscription's `position` values, one per publisher. Other publishers are read from `time`,
   * which should be when that subscription started. Not allowed with `durable`.
   */
  | { after: readonly Omit<LogOffset, 'time'>[]; time: Date | number; sequence?: undefined; publisher?: undefined }

/** A message's position in its publisher's log. */
export interface LogOffset {
  /** The publisher's peer ID. */
  readonly publisher: string
  /** Identifies the log. Sequence numbers from different epochs are not comparable. */
  readonly epoch: number
  /** Starts at 1 and increases with each publication of the node. */
  readonly sequence: number
  /** Publication time by the publisher's clock, in ms. */
  readonly time: number
  /** Identifies the publisher's process run. With it, `from.after` detects a log that was restored from a copy. */
  readonly run?: number | undefined
}

/** How far a subscription has read one publisher's log. */
export interface LogProgress extends Omit<LogOffset, 'time'> {
  /** The number of entries that are known to exist and have not been received. */
  readonly unfetched: number
  /** How often this subscription has found the log replaced, or restored from a copy. */
  readonly resets: number
}

export interface SubscriptionStats {
  received: number
  delivered: number
  filtered: number
  filterErrors: number
  dropped: number
  malformed: number
  /** Messages skipped because their `ttl` had expired. */
  expired: number
  /** Messages delivered again because a loop exited without acknowledging them. */
  redelivered: number
  /** Waiting messages, plus unacknowledged ones with at-least-once delivery. */
  queued: number
  queuedBytes: number
}

/**
 * A stream of publications. Concurrent loops share its messages. Exiting a loop does not close it; use `close()` or
 * `await using`.
 *
 * Requesting the next message acknowledges the previous one. By default, so does leaving the loop. With an explicit
 * `delivery: 'at-least-once'`, `from` or `durable`, the next loop starts with the same message, because an iterator
 * cannot tell `break` from an exception. To take messages one at a time, call `next()` on a single iterator.
 *
 * Unless it is durable, a subscription stops holding its publishers' logs when its queue is full and no loop has asked
 * for a message for 30 s, or the loop has ended.
 *
 * `next()` rejects with `ERR_GAP` if an at-least-once subscription has missed messages, or may have. `details` has the
 * `publisher` and, if known, a `reason` and a count of `messages`. The next loop continues after the gap.
 *
 * Without `durable`, queued and unacknowledged messages are lost on close or exit.
 *
 * @example
 * await using subscription = planner.subscribe('orders.*.created', { filter: (m) => m.data.total > 100 })
 * await subscription.ready
 * for await (const message of subscription) console.log(message.data)
 */
export interface Subscription extends AsyncIterable<Message<Payload>>, AsyncDisposable {
  readonly pattern: string
  /**
   * Resolves once later publications from all reachable nodes will be received. Rejects with `ERR_ABORTED` if closed
   * first. After `ERR_NO_QUORUM`, for a group of total order that is out of reach, the subscription stays open.
   */
  readonly ready: Promise<void>
  /** The log position of the last delivered message, for use in `from`. Set only with `durable` or `from`. */
  readonly position: LogOffset | undefined
  /**
   * The acknowledged position in the log of each publisher that has had entries for it, for `from.after`. Empty without
   * `durable` or `from`.
   */
  offsets?(): LogProgress[]
  /** Closes the subscription. A durable one saves its position first, or rejects with `ERR_STORAGE`. */
  close(): Promise<void>
  /** Closes the subscription and deletes its position, also at all reachable publishers. Rejects with `ERR_STORAGE`. */
  unsubscribe(): Promise<void>
  stats(): SubscriptionStats
}

/** Identifies a queue group by `queue` and `pattern`, or a subscription by `agent`, `name` and `pattern`. */
export type PositionName = Pick<PositionRecord, 'agent' | 'queue' | 'name' | 'pattern'>

/**
 * The [positions](docs/topics.md#list-and-delete-positions) that the control plane keeps. Calls reject with
 * `ERR_NO_CONSENSUS` or `ERR_NO_QUORUM` after `timeout`, by default 10 s.
 */
export interface Positions {
  /** Yields the positions that this node may use. `timeout` applies to each page. */
  list(options?: WaitOptions): AsyncIterableIterator<PositionRecord>
  /**
   * Creates a durable position before its first subscriber exists, by default at the oldest retained publication. An
   * existing position is not moved.
   *
   * @example
   * await node.positions.declare({ queue: 'renderers', pattern: 'jobs.>' })
   */
  declare(position: PositionName, options?: WaitOptions & { from?: SubscribeFrom | undefined }): Promise<DeclareReply>
  /**
   * Deletes the position, and its cursors at all reachable publishers. That includes the cursors of a closed subscription
   * with `durable: true`. Resolves with false if neither the control plane nor this node's log has it. Rejects with
   * `ERR_ALREADY_REGISTERED` while it is held.
   */
  delete(position: PositionName, options?: WaitOptions): Promise<boolean>
}

export interface SubscriptionLag {
  owner: string
  pattern: string
  /** Queued messages plus unfetched log entries, some of which may not match the pattern. */
  messages: number
  /** Totals since the subscriptions were opened. */
  delivered: number
  dropped: number
}

export type PubSubEvent =
  /** `messages` overflowed since the previous event. Emitted at most once a second per subscription and reason. */
  | {
      kind: 'overflow'
      owner: string
      pattern: string
      overflow: string
      reason: string
      messages: number
      bytes: number
    }
  | { kind: 'slow-consumer'; owner: string; pattern: string; publisher: string; released: boolean }
  /**
   * A publisher is not supplying its keys. Its at-least-once messages are postponed until an event with `released`;
   * other publishers continue.
   */
  | { kind: 'unopened'; owner: string; pattern: string; publisher: string; released: boolean }
  /** `messages` expired in the queue since the previous event. Emitted at most once a second per subscription. */
  | { kind: 'expired'; owner: string; pattern: string; messages: number }
  | Extract<DeliveryEvent, { kind: 'dropped' | 'dead-letter' | 'dead-letter-dropped' }>
  /**
   * A subscription's handler is held up, until an event with the same `reason` and `released`. If it is `failing`, it
   * fails every message and gets only probes. If it is `blocked`, messages that are postponed, await a retry or wait
   * behind a key fill its queue. `key` is then the key with the most of them.
   */
  | {
      kind: 'subscription-failing'
      owner: string
      pattern: string
      reason: 'failing' | 'blocked'
      key?: string | undefined
      released: boolean
    }
  | { kind: 'filter-error'; owner: string; pattern: string; errors: number; error: unknown }
  | { kind: 'undelivered'; peer: string; reason: string; frames: number }
  | { kind: 'refused'; peer: string; reason: RefusalReason; count: number }
  /** The log cannot be written. Its new entries stay in memory, and `publish()` rejects until a retry succeeds. */
  | { kind: 'unlogged'; messages: number }
  /**
   * Broadcast packets or log entries were lost. The count is undefined if the publisher's log was
   * replaced.
   */
  | { kind: 'lost'; publisher: string; channel: number | undefined; packets: number | undefined }
  /** Publications for a queue group were discarded. At most one event a second for each group and reason. */
  | { kind: 'queue-dropped'; queue: string; reason: QueueDropReason; messages: number }
  /** `messages` publications wait in a queue group's backlog. Emitted once for each stall, at most once a minute. */
  | { kind: 'queue-waiting'; queue: string; reason: QueueWaitReason; messages: number; message: string }
  /** A member on `peer` fails far more often than the others, and gets no new work for `duration` ms. */
  | { kind: 'queue-member-ejected'; queue: string; peer: string; duration: number }
  /** A queue group gave up on a publication, which becomes a dead letter. `crashes` counts failures and crashes. */
  | { kind: 'queue-poisoned'; queue: string; topic: string; id: string; crashes: number; message: string }
  /** The publisher is gone with its unread log entries `from` to `to`. They are read if it returns. */
  | { kind: 'publications-unavailable'; owner: string; pattern: string; publisher: string; from: number; to: number }
  /** Reading this node's publication log failed. The cursors of `peer` keep their positions, and the read is retried. */
  | { kind: 'publication-log-unreadable'; peer: string; error: unknown }
  /** The replicated publications cannot be read at present. Subscriptions keep their positions and try again. */
  | { kind: 'replicated-log-unreadable'; code: string; message: string }
  /** Another process holds the position of a `durable: 'replicated'` subscription, until an event with `released`. */
  | { kind: 'subscription-standby'; owner: string; pattern: string; name: string; released: boolean }
  | OrderedEvent

/** The persistent storage of publish-subscribe. */
export interface Memory {
  store: Store
  /** The folder of the publication log. Undefined for an in-memory log. */
  disk: Disk | undefined
}
