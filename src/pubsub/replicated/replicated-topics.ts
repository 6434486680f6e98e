/** Connects this node's publications and subscriptions to the topics group of the control plane. */

import type { MeshError } from '../../../protocols/errors.ts'
import { TOPIC_CALLS } from '../../../protocols/replicated-topics/call-codec.ts'
import { TOPICS_GROUP } from '../../../protocols/replicated-topics/constants.ts'
import type { Call, Cursor, MemberCall, PositionRecord } from '../../../protocols/replicated-topics/messages.ts'
import { DEFAULT_TIMEOUT_MS } from '../../consensus/paged/leader-client.ts'
import { PagedClient } from '../../consensus/paged/paged-client.ts'
import { randomId } from '../common/random-id.ts'
import type { Replication, SubscribeOptions } from '../common/types.ts'
import type { QueueGroupStatus } from '../core/queue-types.ts'
import { logStartOf } from '../log/log-start.ts'
import { QueueSubscription } from '../queue/queue-subscription.ts'
import { type PositionStorage, PositionStore } from '../reader/position-store.ts'
import type { OpenSubscription } from '../subscription/open-subscription.ts'
import { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { WayContext } from '../way.ts'
import { GroupFeed } from './client/group-feed.ts'
import { HeldPosition } from './client/held-position.ts'
import { IdleWatch } from './client/idle-watch.ts'
import { LetterClient } from './client/letter-client.ts'
import { OwnPublications } from './client/own-publications.ts'
import { QueueFeed } from './client/queue-feed.ts'
import { ReplicatedPublisher } from './client/replicated-publisher.ts'
import type { QueuesOf } from './client/submitter.ts'
import { TopicClient } from './client/topic-client.ts'
import { OrderedCursors } from './cursors.ts'
import type { TopicReplica } from './leader/topic-replica.ts'
import type { LeaderComponents, LetterFailure } from './leader/types.ts'

export class ReplicatedTopics {
  readonly publisher: ReplicatedPublisher
  readonly letters: LetterClient
  readonly client: TopicClient
  readonly #c: WayContext
  readonly #group: PagedClient<Call, TopicReplica>
  readonly #watch: IdleWatch
  readonly #feeds = new Map<OpenSubscription, GroupFeed | QueueFeed>()
  readonly #callers = new WeakMap<OpenSubscription, MemberCall>()
  /** Set for a subscription with a replicated position, whose feed begins only once it holds that position. */
  readonly #own = new WeakMap<OpenSubscription, OwnPublications>()
  /** The last calls of closed subscriptions. They never reject. */
  readonly #leaving = new Set<Promise<unknown>>()

  constructor(context: WayContext, replication: Replication, queuesOf: QueuesOf) {
    const { limits, consensus, store, mayVote, topicReplica, letterKept } = replication
    const { self, clock, links, membership, emit } = context
    this.#c = context
    this.#group = new PagedClient<Call, TopicReplica>({
      name: TOPICS_GROUP,
      protocol: TOPIC_CALLS,
      self,
      clock,
      links,
      limits,
      consensus,
      store,
      mayVote,
      openMember: async (member) => {
        const Replica =
          (topicReplica as typeof TopicReplica | undefined) ?? (await import('./leader/topic-replica.ts')).TopicReplica
        return new Replica(this.#leaderComponents(limits, letterKept), member)
      }
    })
    const { leader, locator } = this.#group
    const led = () => this.#group.member?.leadership?.letters.records() ?? []
    this.letters = new LetterClient({ clock, membership, leader, led })
    this.client = new TopicClient({ clock, leader, locator, emit })
    this.#watch = new IdleWatch(clock, this.client)
    this.publisher = new ReplicatedPublisher(context, this.client, queuesOf)
  }

  #leaderComponents(own: Replication['limits'], letterKept: Replication['letterKept']): LeaderComponents {
    const { self, clock, rng, codec, admission, limits, membership, emit } = this.#c
    const retention = { age: own.topicRetention, bytes: own.topicBytes }
    const { locator } = this.#group
    return {
      clock,
      rng,
      codec,
      admission,
      emit,
      letterKept,
      limits: { messageBytes: limits.messageBytes, letters: own.deadLetters, queue: limits.queue, retention },
      distance: (peer) => membership.distance(peer),
      isGone: (peer) => peer !== self && !membership.partial && membership.member(peer) === undefined,
      isMember: (peer) => locator.admits(peer),
      isVoter: (peer) => peer === self || (locator.members().includes(peer) && locator.admits(peer))
    }
  }

  /** Whether this node holds a replica of the group. */
  get isMember(): boolean {
    return this.#group.member !== undefined
  }

  /** Feeds an acknowledged subscription or a queue group member. `storage` keeps the cursors of a durable one. */
  join(
    subscription: OpenSubscription,
    options: SubscribeOptions,
    storage?: PositionStorage
  ): Promise<void> | undefined {
    const { clock, steady, admission, limits, emit } = this.#c
    const { owner } = subscription
    const shared = { clock, steady, client: this.client, from: logStartOf(options) }
    let feed: GroupFeed | QueueFeed
    if (subscription instanceof QueueSubscription) {
      const caller = { ...this.#callerOf(subscription, options), queue: options.queue! }
      feed = new QueueFeed({ ...shared, subscription, caller, durable: options.durable === 'replicated' })
    } else if (subscription instanceof ReliableSubscription) {
      const name = options.name!
      const stored = storage && {
        cursors: new OrderedCursors(storage, owner, name),
        record: new PositionStore(storage, owner, name)
      }
      const own = this.#own.get(subscription) ?? new OwnPublications(this.publisher.submitter, subscription.signal)
      const parts = {
        watch: this.#watch,
        own,
        cursorInterval: limits.log.cursor,
        consumer: this.#callers.get(subscription)
      }
      feed = subscription.replicated = new GroupFeed({ ...shared, ...parts, admission, subscription, stored, emit })
    } else return undefined
    this.#feeds.set(subscription, feed)
    return feed.ready
  }

  #callerOf(subscription: OpenSubscription, { name = '', queue }: SubscribeOptions): MemberCall {
    const { owner: agent, pattern } = subscription
    const caller = { agent, name, pattern, queue, member: randomId(this.#c.rng) }
    this.#callers.set(subscription, caller)
    return caller
  }

  /** `waiting` is called if another subscription holds the position. */
  positionOf(subscription: ReliableSubscription, options: SubscribeOptions, waiting: () => void): HeldPosition {
    this.#own.set(subscription, new OwnPublications(this.publisher.submitter, subscription.signal))
    return new HeldPosition({
      clock: this.#c.clock,
      client: this.client,
      caller: this.#callerOf(subscription, options),
      signal: subscription.signal,
      waiting,
      failed: (error) => subscription.fail(error)
    })
  }

  /** Resolves once the subscription's progress is stored. */
  leave(subscription: OpenSubscription): Promise<void> | undefined {
    const feed = this.#feeds.get(subscription)
    this.#feeds.delete(subscription)
    return feed && this.track(feed.close())
  }

  /** Makes `stop` wait for the promise. */
  track(leaving: Promise<void>): Promise<void> {
    const settled: Promise<unknown> = leaving.catch(() => {}).then(() => this.#leaving.delete(settled))
    this.#leaving.add(settled)
    return leaving
  }

  /** Deletes the position of a closed subscription, unless its queue group has other members. */
  async forget(subscription: OpenSubscription): Promise<void> {
    const caller = this.#callers.get(subscription)!
    await this.client.call({ op: 'release', ...caller, forget: true }, { stallTimeout: DEFAULT_TIMEOUT_MS })
  }

  /** Resolves with the id of the new dead letter, or with undefined if the group cannot keep it. Never rejects. */
  async keepLetter(
    subscription: OpenSubscription,
    { after, run }: Cursor,
    failure: LetterFailure
  ): Promise<string | undefined> {
    const caller = this.#callers.get(subscription)
    const call = caller && ({ op: 'letter', ...caller, after, run, ...failure } as const)
    return call && this.client.call<string>(call, { signal: subscription.signal }).catch(() => undefined)
  }

  /** The unfinished publications of each queue group, if this node leads. */
  backlogs(): [queue: string, messages: number][] {
    return this.#group.member?.leadership?.consumers.backlogs() ?? []
  }

  positions(): PositionRecord[] {
    return this.#group.member?.leadership?.consumers.reports.all() ?? []
  }

  statuses(): [queue: string, status: QueueGroupStatus][] {
    return this.#group.member?.leadership?.consumers.statuses() ?? []
  }

  async stop(reason: MeshError): Promise<void> {
    this.publisher.submitter.stop(reason)
    while (this.#leaving.size > 0) await Promise.all(this.#leaving)
    this.#group.stop()
  }
}
