/** Feeds one acknowledged subscription from the log of the topics group. */

import { decodePublications } from '../../../../protocols/replicated-topics/call-codec.ts'
import { FETCH_POLL_MS, POLL_MS, REPLICATED_LOG } from '../../../../protocols/replicated-topics/constants.ts'
import type {
  ConsumerName,
  Cursor,
  FetchReply,
  LocateReply,
  WatchedPattern
} from '../../../../protocols/replicated-topics/messages.ts'
import type { Clock } from '../../../base/ports.ts'
import { CompletionCursor } from '../../../consensus/total-order/core/completion-cursor.ts'
import { WriteBehind } from '../../../storage/store/write-behind.ts'
import { WRITE_RETRY_MS } from '../../../storage/write-retry.ts'
import { replicatedGapError } from '../../common/gaps.ts'
import type { SteadyClock } from '../../common/steady-clock.ts'
import type { TopicAuthorizer } from '../../common/topic-authorizer.ts'
import type { LogOffset, LogProgress, PubSubEvent } from '../../common/types.ts'
import type { LogStart } from '../../log/log-start.ts'
import type { PositionStore } from '../../reader/position-store.ts'
import { FinishedEntries } from '../../subscription/core/finished-entries.ts'
import type { ReliableSubscription, ReplicatedFeed } from '../../subscription/reliable-subscription.ts'
import type { OrderedCursors } from '../cursors.ts'
import { READY_TIMEOUT_MS, waitReady } from '../wait-ready.ts'
import type { IdleReader, IdleWatch } from './idle-watch.ts'
import { type Locate, locateEnd, locateFrom } from './log-start.ts'
import type { OwnPublications } from './own-publications.ts'
import type { TopicClient } from './topic-client.ts'

export interface GroupFeedComponents {
  readonly clock: Clock
  readonly steady: SteadyClock
  readonly client: TopicClient
  readonly watch: IdleWatch
  readonly own: OwnPublications
  readonly admission: Pick<TopicAuthorizer, 'mayDeliverCommitted'>
  readonly subscription: ReliableSubscription
  readonly from: LogStart
  /** Undefined unless the subscription is durable. `record` says how it was created. */
  readonly stored: { readonly cursors: OrderedCursors; readonly record: PositionStore } | undefined
  /** Set if the group keeps the position. */
  readonly consumer: ConsumerName | undefined
  /** Time between cursor writes, in ms. */
  readonly cursorInterval: number
  emit(event: PubSubEvent): void
}

/** A stored cursor may lag behind the acknowledgements but is never ahead of them. */
export class GroupFeed implements ReplicatedFeed, IdleReader {
  /** Resolves once the start is known and stored, or if the group does not answer soon. Rejects with `ERR_STORAGE`. */
  readonly ready: Promise<void>
  readonly #c: GroupFeedComponents
  readonly #cursorWriter: WriteBehind | undefined
  /** Where the next fetch starts. */
  #cursor: Cursor = { after: 0, run: 0 }
  /** See `Cursor.since`. It is stored in place of the cursor's checksum. */
  #since = 0
  #progress: CompletionCursor | undefined
  #finished = new FinishedEntries()
  /** Counts the replaced logs. Publications of an earlier log no longer move the cursor. */
  #resets = 0
  #head = 0
  #isLate = false
  #onCapacity: (() => void) | undefined

  constructor(components: GroupFeedComponents) {
    const { clock, client, subscription, stored, cursorInterval } = components
    const write = stored && ((): Promise<void> => this.#write(stored.cursors))
    this.#c = components
    this.#cursorWriter = write && new WriteBehind({ clock, linger: cursorInterval, retry: WRITE_RETRY_MS, write })
    this.#isLate = !client.leader.hasTarget
    const started = this.#start()
    started.then(() => this.#follow()).catch((error) => subscription.fail(error))
    const settled = started.catch(() => {})
    const waited = this.#isLate ? Promise.resolve() : waitReady(settled, clock, () => (this.#isLate = true))
    this.ready = waited.then(() => this.#cursorWriter?.attempt())
  }

  async #start(): Promise<void> {
    const { steady, client, subscription, stored, own } = this.#c
    const locate: Locate = (call) => client.insist(call, { signal: subscription.signal })
    try {
      // The record is read before this subscription can write its own, so it is that of an earlier holder.
      const [record, known] = stored
        ? await Promise.all([stored.record.load(), stored.cursors.load(REPLICATED_LOG)])
        : []
      this.#finished = new FinishedEntries(known?.finished)
      if (known !== undefined)
        return this.#begin({ after: known.position, run: known.mark?.index ?? 0, since: known.mark?.checksum })
      // If that holder never learned where the log ended, only a wall clock could tell now.
      const located =
        locateFrom(record?.from ?? this.#c.from, locate) ?? (record && locate({ op: 'locate', sequence: 0 }))
      if (located !== undefined) return this.#begin(await located)
      const age = (): number => steady.now() - subscription.created
      // A subscription with a replicated position may have waited long for the group before this feed began.
      const hasWaited = age() >= READY_TIMEOUT_MS
      const end = await locateEnd(locate, () => (this.#isLate || hasWaited ? age() : undefined))
      this.#begin({ after: Math.min(end.after, own.after), run: end.run })
    } finally {
      own.stop()
    }
  }

  #begin({ after, run, since = 0 }: Cursor): void {
    this.#since = since
    this.#cursor = { after, run }
    this.#progress = new CompletionCursor(after + 1)
    this.#cursorWriter?.changed(REPLICATED_LOG)
  }

  async #follow(): Promise<void> {
    const { client, watch, subscription, consumer } = this.#c
    const { pattern, signal } = subscription
    const fetch = { op: 'fetch', pattern, agent: consumer?.agent, name: consumer?.name } as const
    while (!signal.aborted) {
      if (subscription.full) {
        await this.#awaitCapacity()
        continue
      }
      const call = { ...fetch, ...this.#cursor, since: this.#since, ...subscription.room }
      const reply = await client.insist<FetchReply>(call, { wait: FETCH_POLL_MS, signal })
      if (reply.run !== this.#cursor.run) await this.#verifyFinished()
      if (signal.aborted) return
      this.#deliver(reply)
      if (reply.publications.length === 0 && reply.to === reply.head) await watch.add(this)
    }
  }

  /** A log that was restored to a point above the cursor has other publications under the numbers of finished ones. */
  async #verifyFinished(): Promise<void> {
    const { client, subscription } = this.#c
    const { pattern, signal } = subscription
    const after = this.#finished.inheritedTo
    if (after <= this.#cursor.after) return
    const call = { op: 'fetch', pattern, after, run: this.#cursor.run, messages: 1, bytes: 1 } as const
    const { gap } = await client.insist<FetchReply>(call, { wait: FETCH_POLL_MS, signal })
    if (gap?.reason === 'replaced') this.#finished = new FinishedEntries()
  }

  /** A full subscription fetches nothing, so it asks for the end of the log to keep its lag current. */
  async #awaitCapacity(): Promise<void> {
    const { clock, client, subscription } = this.#c
    const timer = clock.after(POLL_MS, () => {
      const located = client.call<LocateReply>({ op: 'locate' }, { timeout: POLL_MS, signal: subscription.signal })
      located.then(({ after }) => (this.#head = after)).catch(() => {})
      this.relieved()
    })
    await new Promise<void>((resolve) => (this.#onCapacity = resolve))
    timer.cancel()
  }

  #deliver({ after, run, to, head, gap, publications }: FetchReply): void {
    const { subscription, admission, emit } = this.#c
    if (gap?.reason === 'replaced') {
      this.#resets++
      this.#finished = new FinishedEntries()
      this.#begin({ after, run })
    }
    const progress = this.#progress!
    const origin = { publisher: REPLICATED_LOG, epoch: run, run: this.#resets }
    if (gap !== undefined) {
      // An eviction holds the cursor back until the application has seen it. In a replaced log, the next sequence
      // number belongs to a publication, so the gap must not settle it.
      const isEvicted = gap.reason !== 'replaced'
      const sequence = this.#cursor.after + Number(isEvicted)
      if (isEvicted) progress.delivered(sequence)
      emit({ kind: 'lost', publisher: REPLICATED_LOG, channel: undefined, packets: gap.messages })
      subscription.gapOrdered(() => replicatedGapError(gap), { ...origin, sequence, time: 0 }, this)
    }
    for (const { sequence, time, publisher, topic, bytes } of decodePublications(publications)) {
      if (this.#finished.has(sequence) || !admission.mayDeliverCommitted(publisher, topic, bytes)) continue
      const offset = { publisher: REPLICATED_LOG, epoch: run, sequence, time, run: this.#resets }
      progress.delivered(sequence)
      if (!subscription.offerOrdered(publisher, topic, bytes, offset, this)) progress.settled(sequence)
    }
    this.#head = head
    this.passed({ after: to, run })
  }

  watched(): WatchedPattern {
    return { pattern: this.#c.subscription.pattern, ...this.#cursor }
  }

  passed({ after, run }: Cursor): void {
    if (after <= this.#cursor.after) return
    this.#cursor = { after, run }
    this.#progress!.passed(after + 1)
    this.#cursorWriter?.changed(REPLICATED_LOG)
  }

  settled({ sequence, run }: LogOffset): void {
    if (run !== this.#resets) return
    this.#progress!.settled(sequence)
    this.#finished.settled(sequence)
    this.#cursorWriter?.changed(REPLICATED_LOG)
  }

  relieved(): void {
    this.#onCapacity?.()
    this.#onCapacity = undefined
  }

  offset(): LogProgress | undefined {
    if (this.#progress === undefined) return undefined
    const { after, run: epoch } = this.#cursor
    const unfetched = Math.max(0, this.#head - after)
    return { publisher: REPLICATED_LOG, epoch, sequence: this.#progress.position, unfetched, resets: this.#resets }
  }

  async #write(cursors: OrderedCursors): Promise<void> {
    if (this.#progress === undefined) return
    const mark = { sequence: '', index: this.#cursor.run, checksum: this.#since }
    await cursors.write([[REPLICATED_LOG, this.#progress.position, mark, this.#finished.beyond(this.#progress)]])
  }

  /** Call once the subscription's signal has aborted. Resolves once the cursor is stored. */
  async close(): Promise<void> {
    this.#c.watch.remove(this)
    this.relieved()
    await this.#cursorWriter?.close()
  }
}
