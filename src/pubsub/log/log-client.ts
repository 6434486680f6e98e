/** Manages this node's log readers: the feeds of log-based subscriptions, and gap repairs. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_DEPARTED } from '../../../protocols/publish-subscribe/constants.ts'
import type { DepartedLog, DepartedLogs, Entries } from '../../../protocols/publish-subscribe/messages.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import type { QueueLimits } from '../../base/core/flow/watermarks.ts'
import { covers } from '../../base/core/topic-pattern.ts'
import { abortable } from '../../base/deadline.ts'
import type { Timer } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import type { Store } from '../../storage/types.ts'
import type { LogLimits } from '../common/limits.ts'
import type { LogProgress, PubSubEvent, SubscribeOptions } from '../common/types.ts'
import { isWitnessed } from '../core/witness.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import { runOf } from './core/log-history.ts'
import { type CursorStorage, CursorStore } from './cursor-store.ts'
import type { FollowedLog, LogAccess } from './followed-log.ts'
import { GapRepair, type LogGap } from './gap-repair.ts'
import { LogFeed } from './log-feed.ts'
import { LogReplicas } from './log-replicas.ts'
import { logStartOf } from './log-start.ts'
import type { ReadableLog } from './types.ts'

export interface LogClientComponents extends LogAccess {
  membership: Membership
  limits: LogLimits
  emit(event: PubSubEvent): void
}

export class LogClient {
  readonly #c: LogClientComponents
  readonly #unsubscribe: () => void
  readonly #feeds = new Set<LogFeed | GapRepair>()
  readonly #readers = new Map<number, FollowedLog>()
  readonly replicas = new LogReplicas()
  /** The agent and name of each open durable subscription. */
  readonly #names = new Set<string>()
  #store: Store | undefined
  #serial = 0
  #timer: Timer | undefined

  constructor(components: LogClientComponents) {
    this.#c = components
    this.#unsubscribe = components.membership.subscribe((event) => {
      if (event.kind !== 'member-up' && event.kind !== 'member-down') return
      const { peer, incarnation } = event.member.record
      for (const feed of this.#feeds) {
        if (event.kind === 'member-up') feed.up(peer, incarnation)
        else feed.down(peer, event.reason, isWitnessed(event.member, event.reason))
      }
    })
  }

  /** Sets the store for cursors. */
  open(store: Store): void {
    this.#store = store
  }

  /** Throws `ERR_NO_DATA_DIR`, `ERR_ALREADY_REGISTERED`. */
  check(owner: string, { durable, name }: SubscribeOptions): void {
    if (!durable) return
    if (!this.#store?.durable) {
      throw new MeshError('ERR_NO_DATA_DIR', 'A durable subscription requires a node with a dataDir.', {
        details: { key: 'durable' }
      })
    }
    if (this.#names.has(keyOf(owner, name!))) {
      const message = `Agent "${owner}" already has an open durable subscription named "${name}".`
      throw new MeshError('ERR_ALREADY_REGISTERED', message, { details: { name } })
    }
  }

  /**
   * Starts the feed of a subscription that has passed `check`, or whose cursors are in `storage`. Resolves once the feed
   * is ready. Rejects if the subscription closes first.
   */
  feed(
    subscription: ReliableSubscription,
    options: SubscribeOptions,
    limits: QueueLimits,
    storage?: CursorStorage
  ): Promise<void> {
    const { pattern, owner } = subscription
    const { membership } = this.#c
    const { name } = options
    const durable = options.durable === true
    const store = durable ? this.#store : storage
    const cursors = store && new CursorStore(store, owner, name!)
    const feed = new LogFeed({
      ...this.#c,
      pattern,
      cursors,
      subscription,
      from: logStartOf(options.from),
      capacity: limits.maxQueue,
      members: () => [membership.self.peer, ...this.#others()],
      register: (make) => this.#register(make),
      unregister: ({ reader, replica }) => {
        this.#readers.delete(reader.id)
        if (replica !== undefined) this.replicas.forget(replica)
      }
    })
    this.#feeds.add(feed)
    const key = keyOf(owner, name ?? '')
    if (durable) this.#names.add(key)
    this.#watch()
    const ready = feed.start()
    let forgetting = false
    const close = async () => {
      try {
        await feed.close()
      } finally {
        this.#feeds.delete(feed)
        if (durable && !forgetting) this.#names.delete(key)
      }
    }
    const forget = async (closed: Promise<void>) => {
      if (!durable) return closed
      if (!this.#feeds.has(feed)) this.check(owner, options)
      this.#names.add(key)
      forgetting = true
      try {
        await closed
        await cursors!.forget()
      } finally {
        this.#names.delete(key)
      }
    }
    subscription.feed = {
      ready,
      settled: (offset, bytes) => feed.settled(offset, bytes),
      offsets: () => [...feed.logs].flatMap(progressOf),
      unfetched: () => feed.unfetched(),
      lacksCredit: () => [...feed.logs].some(({ isLive, reader }) => isLive && reader.lacksCredit),
      close,
      forget
    }
    const { signal } = subscription
    const readyOrClosed = abortable(ready, signal, () => signal.reason)
    // A caller that does not await the result gets the error from its loop.
    readyOrClosed.catch((error) => subscription.fail(error))
    return readyOrClosed
  }

  #others(): string[] {
    return [...this.#c.membership.members()].map(({ record }) => record.peer)
  }

  #register(make: (id: number) => FollowedLog): FollowedLog {
    const log = make(++this.#serial)
    this.#readers.set(log.reader.id, log)
    return log
  }

  /** Repairs a gap. Resolves with the position reached once the gap is filled, reported as lost or abandoned. */
  repair(subscription: ReliableSubscription, gap: LogGap): Promise<number> {
    const { emit } = this.#c
    const { promise, resolve } = Promise.withResolvers<number>()
    const end = () => {
      this.#feeds.delete(repair)
      this.#readers.delete(repair.log.reader.id)
      resolve(repair.at)
    }
    const repair = new GapRepair({
      ...this.#c,
      gap,
      subscription,
      done: end,
      register: (make) => this.#register(make),
      others: () => this.#others(),
      unavailable: (from, to) => {
        const { owner, pattern } = subscription
        emit({ kind: 'publications-unavailable', owner, pattern, publisher: gap.publisher, from, to })
      },
      lost: (packets) => emit({ kind: 'lost', publisher: gap.publisher, channel: undefined, packets })
    })
    const closed = () => {
      repair.stop()
      end()
    }
    subscription.signal.addEventListener('abort', closed, { once: true })
    this.#feeds.add(repair)
    this.#watch()
    repair.start()
    return promise.finally(() => subscription.signal.removeEventListener('abort', closed))
  }

  #watch(): void {
    this.#timer ??= this.#c.clock.after(this.#c.limits.poll, () => {
      this.#timer = undefined
      for (const feed of this.#feeds) feed.poll()
      if (this.#feeds.size > 0) this.#watch()
    })
  }

  entries(peer: string, frame: Entries): void {
    const log = this.#readers.get(frame.reader)
    log?.entries(peer, frame)
    if (log?.replica !== undefined) this.replicas.extended(log.replica)
  }

  missed(peer: string, { reader, reason, messages }: Missed): void {
    const log = this.#readers.get(reader)
    if (log?.publisher === peer) log.missed(reason, messages)
  }

  /** The publishers that subscriptions here have read and that left after `since` (wall-clock ms). */
  departedSince(pattern: string, since: number): DepartedLog[] {
    return [...this.#feeds]
      .flatMap((feed) => (feed instanceof LogFeed && covers(feed.pattern, pattern) ? feed.departedSince(since) : []))
      .slice(-MAX_DEPARTED)
  }

  discovered(peer: string, departed: DepartedLogs): void {
    for (const feed of this.#feeds) if (feed instanceof LogFeed) feed.discovered(peer, departed)
  }

  broken(peer: string): void {
    for (const feed of this.#feeds) feed.broken(peer)
  }

  /** Returns the most advanced local replica of the publisher that is complete for the pattern. */
  replica(publisher: string, pattern: string): ReadableLog | undefined {
    let best: ReadableLog | undefined
    for (const feed of this.#feeds) {
      if (!covers(feed.pattern, pattern)) continue
      for (const { publisher: of, replica } of feed.logs) {
        if (of === publisher && replica !== undefined && replica.last > (best?.last ?? 0)) best = replica
      }
    }
    return best
  }

  stop(): void {
    this.#unsubscribe()
    this.#timer?.cancel()
  }
}

function progressOf({ publisher, reader: { position, history, unfetched, resets } }: FollowedLog): LogProgress[] {
  if (position === undefined) return []
  return [{ publisher, ...position, run: runOf(history, position.sequence), unfetched, resets }]
}

function keyOf(owner: string, name: string): string {
  return `${owner}\n${name}`
}
