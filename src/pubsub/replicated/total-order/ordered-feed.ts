/** Feeds one flow-controlled subscription from the logs of consensus groups and tracks its cursors. */

import { matches } from '../../../base/core/topic-pattern.ts'
import type { Clock } from '../../../base/ports.ts'
import { CompletionCursor } from '../../../consensus/total-order/core/completion-cursor.ts'
import type { Missing } from '../../../consensus/total-order/core/sequence-cursor.ts'
import {
  markOf,
  type Sequenced,
  type SequenceMark,
  SequenceReader
} from '../../../consensus/total-order/sequence-reader.ts'
import { topicOf } from '../../../consensus/total-order/sequences.ts'
import { WriteBehind } from '../../../storage/store/write-behind.ts'
import { WRITE_RETRY_MS } from '../../../storage/write-retry.ts'
import { gapError, gapEvent, rewoundError } from '../../common/gaps.ts'
import type { OrderedEvent, PublicationOrdering } from '../../common/ordered-types.ts'
import type { LogOffset } from '../../common/types.ts'
import { FinishedEntries } from '../../subscription/core/finished-entries.ts'
import type { Settling } from '../../subscription/feed.ts'
import type { OpenSubscription } from '../../subscription/open-subscription.ts'
import type { OrderedCursors } from '../cursors.ts'
import { waitReady } from '../wait-ready.ts'

export interface OrderedFeedComponents {
  readonly clock: Clock
  readonly ordering: PublicationOrdering
  readonly subscription: OpenSubscription
  /** Whether a group without a cursor is read from its oldest publication. */
  readonly fromStart: boolean | Promise<boolean>
  /** Undefined unless the subscription is durable. */
  readonly cursors: OrderedCursors | undefined
  /** Time between cursor writes, in ms. */
  readonly linger: number
  /** Called if the start position is not known in time. `started` resolves once it is stored, or the group is forbidden. */
  late(group: string, started: () => Promise<void>): void
  emit(event: OrderedEvent): void
}

export class OrderedFeed implements Settling {
  readonly #c: OrderedFeedComponents
  readonly #readers = new Map<string, SequenceReader | undefined>()
  readonly #progress = new Map<string, CompletionCursor>()
  readonly #finished = new Map<string, FinishedEntries>()
  /** The newest publication read from each group. */
  readonly #marks = new Map<string, SequenceMark | undefined>()
  /** Groups whose log was rewound. The error is due before reading goes on, unless a gap at the new start reports it. */
  readonly #rewound = new Set<string>()
  /** Batches durable cursor writes. */
  readonly #cursorWriter: WriteBehind | undefined
  #closed = false

  constructor(components: OrderedFeedComponents) {
    this.#c = components
    const { clock, cursors, linger } = components
    const at = (group: string) => {
      const progress = this.#progress.get(group)!
      return [group, progress.position, this.#marks.get(group), this.#finished.get(group)!.beyond(progress)] as const
    }
    const write = cursors && ((groups: readonly string[]) => cursors.write(groups.map(at)))
    this.#cursorWriter = write && new WriteBehind({ clock, linger, retry: WRITE_RETRY_MS, write })
    components.subscription.onCapacity = () => {
      for (const reader of this.#readers.values()) reader?.pump()
    }
  }

  /**
   * Starts reading a group. Resolves once the start position is known and stored, or after calling `late`.
   * If `awaited` is false, publications ordered during startup are read too. `start` replaces the end of the log as the
   * default first index. Rejects with `ERR_STORAGE`.
   */
  async read(group: string, awaited = true, start?: number): Promise<void> {
    const { clock, ordering, subscription, cursors, fromStart } = this.#c
    const client = ordering.groups.find(group)
    if (client === undefined || this.#readers.has(group)) return
    this.#readers.set(group, undefined)
    const [known, isFromStart] = await Promise.all([cursors?.load(group), fromStart])
    if (this.#closed) return
    this.#marks.set(group, known?.mark)
    this.#finished.set(group, new FinishedEntries(known?.finished))
    const reader = new SequenceReader({
      mark: known?.mark,
      diverged: () => {
        this.#marks.delete(group)
        this.#finished.set(group, new FinishedEntries())
        this.#c.emit({ kind: 'sequence-rewound', group, owner: subscription.owner, pattern: subscription.pattern })
        if (subscription.acknowledges) this.#rewound.add(group)
      },
      clock,
      client,
      awaited,
      from: known === undefined ? (isFromStart ? 1 : start) : known.position + 1,
      open: () => !subscription.full,
      begins: (next) => {
        this.#progress.set(group, new CompletionCursor(next))
        this.#cursorWriter?.changed(group)
      },
      deliver: (sequenced) => {
        this.#reportRewound(group)
        const finished = this.#finished.get(group)!
        // The stored mark vouches for the inherited entries, so it does not move back among them.
        if (cursors !== undefined && sequenced.index > finished.inheritedTo) this.#marks.set(group, markOf(sequenced))
        if (!finished.has(sequenced.index)) this.#deliver(group, sequenced)
      },
      missing: (missing, index) => this.#missing(group, missing, index),
      passed: (next) => {
        this.#reportRewound(group)
        this.#progress.get(group)!.passed(next)
        this.#cursorWriter?.changed(group)
      }
    })
    this.#readers.set(group, reader)
    const started = (): Promise<void> => reader.answered.then(() => this.#cursorWriter?.flush())
    await waitReady(reader.ready, clock, () => this.#c.late(group, started))
    await this.#cursorWriter?.flush()
  }

  /** See `SequenceReader.startAtFirst`. */
  startAtFirst(group: string): void {
    this.#readers.get(group)?.startAtFirst()
  }

  #deliver(group: string, { number, index, publication }: Sequenced): void {
    const { subscription, ordering } = this.#c
    const { topic, bytes, publisher } = publication
    if (!matches(subscription.pattern, topic) || !ordering.admission.mayDeliverCommitted(publisher, topic, bytes))
      return
    const offset = offsetOf(group, index)
    this.#progress.get(group)!.delivered(index)
    const wanted = subscription.offerOrdered(publisher, topic, ordering.number(bytes, number), offset, this)
    if (!wanted) this.settled(offset)
  }

  #reportRewound(group: string): void {
    if (this.#rewound.delete(group)) this.#c.subscription.gapOrdered(() => rewoundError(group))
  }

  #missing(group: string, missing: Missing, index: number): void {
    const { subscription, emit } = this.#c
    const { owner, pattern } = subscription
    const topic = topicOf(missing.sequence)
    if (topic !== undefined && !matches(pattern, topic)) return
    emit(gapEvent(group, missing, owner, pattern))
    if (!subscription.acknowledges) return
    this.#rewound.delete(group)
    // The gap holds the cursor back until the application has seen it.
    this.#progress.get(group)!.delivered(index)
    subscription.gapOrdered(() => gapError(group, missing), offsetOf(group, index), this)
  }

  settled({ publisher: group, sequence: index }: LogOffset): void {
    this.#progress.get(group)?.settled(index)
    this.#finished.get(group)?.settled(index)
    this.#cursorWriter?.changed(group)
  }

  /** Resolves once the cursors are on disk. Rejects with `ERR_STORAGE`. */
  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    this.#c.subscription.onCapacity = undefined
    for (const reader of this.#readers.values()) reader?.stop()
    await this.#cursorWriter?.close()
  }

  /** Rejects with `ERR_STORAGE`. */
  async forget(): Promise<void> {
    await this.#c.cursors?.forget()
  }
}

function offsetOf(group: string, index: number): LogOffset {
  return { publisher: group, epoch: 0, sequence: index, time: 0 }
}
