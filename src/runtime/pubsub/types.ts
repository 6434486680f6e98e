import type { Message, Payload } from '../../../protocols/envelope/message.ts'
import type { QueueOptions } from '../../core/flow/queue-options.ts'
import type { RouteExplanation } from '../../core/pubsub/explain.ts'
import type { QueueDropReason } from '../../core/pubsub/queue-group.ts'
import type { Path } from '../../core/pubsub/route.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { Links } from '../links/types.ts'
import type { Membership } from '../membership/types.ts'
import type { Broadcast, Clock, Dice, Disk, Host } from '../ports.ts'
import type { Spill } from '../storage/heir.ts'
import type { SpillHost } from '../storage/spill-queue.ts'
import type { StorageReport, Store } from '../storage/types.ts'
import type { Admission } from './admission.ts'
import type { PubSubLimits } from './limits.ts'
import type { OrderedEvent, PublicationOrdering } from './ordered/types.ts'
import type { PubSubStats, RefusalReason } from './stats.ts'
import type { Publication } from './subscription-spill.ts'

/** How a message becomes bytes inside a batch. `decode` gives a new object each time: that is what isolates subscribers. */
export interface MessageCodec {
  encode(message: Message): Uint8Array
  /** `publisher`: PeerId of the host that published it, as was proven. `ERR_MALFORMED`; `ERR_UNTRUSTED` for a message in another host's name. */
  decode(bytes: Uint8Array, publisher: string): Message
}

export interface PubSubComponents {
  membership: Membership
  links: Links
  broadcast: Broadcast
  host: Pick<Host, 'peer' | 'sign' | 'verify'>
  clock: Clock
  dice: Dice
  codec: MessageCodec
  /** Left out: no publication has a place in the causal order. */
  order?: CausalDriver | undefined
  /** Left out: everybody may publish and subscribe. */
  admission?: Admission | undefined
  /** Left out: nothing is published in total order. */
  ordering?: PublicationOrdering | undefined
  emit(event: PubSubEvent): void
  /** Told of each message that was published, with what its publisher is told. Default: nobody is. */
  published?: ((message: Message, evidence: Evidence) => void) | undefined
  overflow: SubscriptionOverflow
  /** Resolves when the keys needed to open these messages are cached or cannot be had. Never rejects. */
  prefetchKeys?(publisher: string, unread: Iterable<[owner: string, message: Message]>): Promise<unknown>
  /** Told of what is damaged in the log of publications. Default: nobody is. */
  report?: StorageReport | undefined
  limits?: Partial<PubSubLimits>
}

export interface PublishOptions {
  /**
   * `'at-least-once'` resolves once every subscription that is known has been reached, as `waitFor` with their number would. What
   * a subscription promises its reader is for itself to say. Default `'at-most-once'`: handed over.
   */
  delivery?: 'at-most-once' | 'at-least-once' | undefined
  /**
   * Resolves once the message is in this node's log on disk as well: durable subscriptions get it though this process dies
   * now. `ERR_NO_DATA_DIR`, `ERR_STORAGE` (then those who subscribe at most once may have got it all the same).
   */
  durable?: boolean | undefined
  /** Waits until so many subscriptions are known, and resolves once so many were reached, before their filters. */
  waitFor?: { subscribers: number } | undefined
  /** ms for the whole call. Default 5,000 with `waitFor`; without it no bound but the stall's. 0 never waits: `ERR_BACKPRESSURE`. */
  timeout?: number | undefined
  signal?: AbortSignal | undefined
  /** With `ordering: 'total'`: what is published under one key, to whatever topics, is one sequence. Default: that of the topic. */
  key?: string | undefined
}

export interface Evidence {
  id: string
  topic: string
  path: Path
  /** In total order: its number in its sequence. */
  sequence?: number
  /** Subscriptions reached where `acknowledged`; else those known to want it. */
  subscribers: number
  /** One element a node that has acknowledged, this one included. One that reads this node's log acknowledges nothing: it was sent the message. */
  peers: { peer: string; subscribers: number }[]
  acknowledged: boolean
}

export interface SubscribeOptions extends QueueOptions {
  /** Runs here, at the subscriber. One that throws is counted and the message is not delivered. */
  filter?: ((message: Message<Payload>) => boolean) | undefined
  /**
   * Default `'at-most-once'`. `'at-least-once'`: what a living publisher publishes is handed out at least once, in its order,
   * also after lost links and partitions: what its stream does not keep so long is read from its log. What is not there any more is
   * told by `ERR_GAP`, and so is what finds no room here after nothing was read for a minute.
   */
  delivery?: 'at-most-once' | 'at-least-once' | undefined
  /**
   * Default `'drop-oldest'`; with at-least-once `'reject'`, and anything else is `ERR_CONFIG`. `'spill-to-disk'`: what does not
   * fit waits on disk, in order, and so does all that comes until it is read; needs a `dataDir` (`ERR_NO_DATA_DIR`). What
   * waits there when the node ends is read by the next subscription of this agent to this pattern that spills; `close`
   * discards it. `'redirect'`: it is sent to the agent that `redirect` names, at most once, with its type and data, the
   * topic as its subject, in its trace and with what is left of its `ttl`.
   */
  overflow?: 'drop-oldest' | 'drop-newest' | 'reject' | 'spill-to-disk' | 'redirect' | undefined
  redirect?: RedirectTarget | undefined
  /**
   * With `name`: the subscription resumes where it stopped, also after its process and its publishers have been started
   * anew; `ERR_NO_DATA_DIR` on a node without a data folder, `ERR_ALREADY_REGISTERED` while this agent has it open.
   */
  durable?: boolean | undefined
  /** What a durable subscription is called, 1 to 128 characters; each agent has names of its own. */
  name?: string | undefined
  /**
   * Where it begins in what each publisher keeps of what it has published, and goes on from there without a gap: `'start'`,
   * a time, or a number (of one publisher, or of each). Default `'now'`. A durable subscription that resumes begins where it
   * stopped. Like `durable` it makes the delivery at-least-once, at the subscription's own pace: nobody waits for it.
   */
  from?: SubscribeFrom | undefined
  /**
   * Joins the queue group of this name (1 to 128 characters). Each publication goes to one idle member of the group.
   * With `delivery: 'at-least-once'`, a message that a member leaves unacknowledged goes to another member. Cannot be
   * combined with `durable`, `from`, `overflow` or the watermarks.
   */
  queue?: string | undefined
}

export type RedirectTarget = string | { name: string; peer?: { toString(): string } | undefined }

/** Where to with what finds no room in a subscription. */
export interface SubscriptionOverflow {
  /** Throws `ERR_NO_DATA_DIR`. */
  openSpill(owner: string, pattern: string, host: SpillHost<Publication>): Spill<Publication>
  closeSpill(queue: Spill<Publication>, discard: boolean): void
  /** False where nobody can be told. */
  redirect(owner: string, topic: string, message: Message, to: RedirectTarget): boolean
  dropped(messages: number): void
  spilled(): void
}

export type SubscribeFrom =
  | 'now'
  | 'start'
  /** A date, or wall-clock ms, by the publisher's clock. `publisher`: a PeerId or its text; the others are read from now on. */
  | { time: Date | number; sequence?: undefined; publisher?: { toString(): string } | undefined }
  | { sequence: number; time?: undefined; publisher?: { toString(): string } | undefined }
  /**
   * Behind these places, one of a publisher: where another subscription was (`position`). Of everybody else what was published
   * from `time` on, which is when that one began. Not for a durable one.
   */
  | { after: readonly Omit<LogPlace, 'time'>[]; time: Date | number; sequence?: undefined; publisher?: undefined }

/** Where in its publisher's log a message is. */
export interface LogPlace {
  /** PeerId. */
  readonly publisher: string
  /** Lives as long as the publisher's log: numbers of different epochs are of different logs. */
  readonly epoch: number
  /** From 1, rising with each publication of that node. */
  readonly sequence: number
  /** When it was published: wall-clock ms of its publisher. */
  readonly time: number
}

export interface SubscriptionStats {
  received: number
  delivered: number
  filtered: number
  filterErrors: number
  dropped: number
  malformed: number
  /** Had outlived their `ttl` when their turn came: not handed out. */
  expired: number
  /** Handed out again, since a loop was left before it asked for the next. */
  redelivered: number
  /** Waiting, and with at-least-once also handed out and not acknowledged. */
  queued: number
  queuedBytes: number
}

/**
 * Leaving a loop does not close it; `close` or `await using` does. Several loops share the messages.
 *
 * With at-least-once, asking for the next message acknowledges the last; until then it keeps its place in the queue. Leaving
 * a loop asks for nothing, and JavaScript does not tell a `break` from an exception: so however it was left, its last
 * message comes again, first, in the next loop. Whoever takes messages one by one calls `next()` of one iterator. `next()`
 * rejects with `ERR_GAP` (`details`: `publisher`, and how many `batches` or `messages` where that is known) where messages of a
 * publisher that lives cannot be had any more; some may not have matched. The next loop goes on behind it. Unless it is
 * `durable` all this is in memory: what is unacknowledged or still queued when the subscription is closed, or its process
 * ends, is gone, and so is what a publisher had not brought when it died (the event `lost` tells that it came back).
 *
 * @example
 * await using subscription = pubsub.subscribe('orders.*.created', { filter: (m) => m.data.total > 100 }, 'audit')
 * await subscription.ready
 * for await (const message of subscription) …
 */
export interface Subscription extends AsyncIterable<Message<Payload>>, AsyncDisposable {
  readonly pattern: string
  /** From here on nothing published anywhere in the reachable mesh is missed. Rejects with `ERR_ABORTED` when closed before. */
  readonly ready: Promise<void>
  /** Of the message handed out last, where it was read from its publisher's log (`durable`, `from`): what `from` can go back to. */
  readonly position: LogPlace | undefined
  /** Ends it. Where a durable one stopped is remembered, on disk once this resolves (else `ERR_STORAGE`). */
  close(): Promise<void>
  /** Closes it and forgets where it stopped: its name begins anew. Rejects with `ERR_STORAGE`. */
  unsubscribe(): Promise<void>
  stats(): SubscriptionStats
}

export interface SubscriptionLag {
  owner: string
  pattern: string
  /** Queued messages plus unfetched log entries, some of which may not match the pattern. */
  messages: number
}

export type PubSubEvent =
  /** `messages` were dropped since the last such event. At most one a second for each subscription and reason. */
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
   * A publisher does not answer for the keys of what it has published. In an acknowledged subscription that waits, and others' messages
   * go on, until the same is told with `released`.
   */
  | { kind: 'unopened'; owner: string; pattern: string; publisher: string; released: boolean }
  /** `messages` had outlived their `ttl` when their turn came, since the last such event: at most one a second for each subscription. */
  | { kind: 'expired'; owner: string; pattern: string; messages: number }
  | { kind: 'filter-error'; owner: string; pattern: string; errors: number; error: unknown }
  | { kind: 'undelivered'; peer: string; reason: string; frames: number }
  | { kind: 'refused'; peer: string; reason: RefusalReason; count: number }
  /** Publications that did not reach the log on disk: whoever reads it will not get them. */
  | { kind: 'unlogged'; messages: number }
  /**
   * Packets of a wide channel; or batches for at-least-once subscriptions, or numbers of a publisher's log, of unknown number
   * where the publisher began anew.
   */
  | { kind: 'lost'; publisher: string; channel: number | undefined; packets: number | undefined }
  /** Publications for a queue group were discarded. At most one event a second for each group and reason. */
  | { kind: 'queue-dropped'; queue: string; reason: QueueDropReason; messages: number }
  /** The publisher is gone and no peer can supply its log entries `from` to `to`. They are read if it returns. */
  | { kind: 'publications-unavailable'; owner: string; pattern: string; publisher: string; from: number; to: number }
  /** Reading this node's publication log failed. The subscriber on `peer` keeps its position and tries again. */
  | { kind: 'publication-log-unreadable'; peer: string; error: unknown }
  | OrderedEvent

/** What outlives the process. */
export interface Memory {
  store: Store
  /** A folder for the log of publications; left out where it is in memory. */
  disk: Disk | undefined
}

export interface PubSub {
  /** Goes on with what a former life has left, before anything is published or subscribed to. `ERR_STORAGE`. */
  open(memory: Memory): Promise<void>
  publish(message: Message, options?: PublishOptions): Promise<Evidence>
  /** `closed` is called once the subscription was closed, by whomever. */
  subscribe(
    pattern: string,
    options?: SubscribeOptions,
    owner?: string,
    closed?: (subscription: Subscription) => void
  ): Subscription
  /** How the topic's next message would go, but for total order, and why; changes nothing. Throws `ERR_INVALID_TOPIC`. */
  explain(topic: string): RouteExplanation
  /** `retained`: publications that the node's log keeps. */
  stats(): PubSubStats & { retained: number }
  /** Sends every batch now. */
  flush(): void

  /**
   * Begins a graceful stop: queue group members here take no more work from other nodes. May be called again.
   * Resolves when connected subscribers have received what this node published and its queue group members are idle.
   * It gives up on subscribers that make no progress for `limits.stall` ms, and on everything at `stop()`. Never rejects.
   */
  drained(): Promise<void>
  lag(): SubscriptionLag[]
  /** Publications of this node that wait for a member, by queue group. */
  backlogs(): [queue: string, messages: number][]
  stop(): Promise<void>
}
