/** Fetches the log entries that one subscription missed on an at-least-once stream. */

import { matches } from '../../base/core/topic-pattern.ts'
import type { Departure } from '../../membership/core/types.ts'
import type { LogOffset } from '../common/types.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import { type FetchResult, LogReader } from './core/log-reader.ts'
import { FollowedLog, type LogAccess } from './followed-log.ts'

/** A range of a publisher's log that its stream did not deliver. */
export interface LogGap {
  publisher: string
  logId: number
  /** The last sequence number before the gap. */
  after: number
  /** Undefined to fetch all that peers have of a departed publisher. */
  to: number | undefined
  /** When the stream was last complete, in steady time. A newer subscription gets nothing from before its creation. */
  known?: number
  /** Starts at the subscription's creation or at this time of the publisher's clock, and not at `after`. */
  since?: number | 'creation'
  /** Leaves out what the stream has delivered: the topics of each pattern, above that sequence number. */
  except?: readonly { pattern: string; above: number }[]
  /** Called if peers hold only entries above this sequence number. */
  heldAbove?: (sequence: number) => void
  /** If set, nothing is delivered. The repair ends at the first matching entry and passes its sequence number. */
  peek?: (sequence: number) => void
}

export interface GapRepairComponents extends LogAccess {
  gap: LogGap
  subscription: ReliableSubscription
  /** Assigns the reader ID that responses are routed by. */
  register(make: (id: number) => FollowedLog): FollowedLog
  /** The live peers. */
  others(): string[]
  /** Reports entries that no log holds. */
  lost(messages: number): void
  /** Peers know of these entries of an absent publisher but no longer hold them. */
  unavailable(from: number, to: number): void
  /** Called once every entry is delivered or reported as lost. */
  done(repair: GapRepair): void
}

/** After this many polls of a live publisher without progress (one minute), the rest is reported as missing. */
const MAX_IDLE_POLLS = 12

/** Reads from the publisher's log, or from replicas while the publisher is gone. */
export class GapRepair {
  readonly pattern: string
  readonly log: FollowedLog
  readonly #c: GapRepairComponents
  /** Entries up to this one are delivered or reported as lost. */
  at: number
  #idlePolls = 0
  #stopped = false

  constructor(components: GapRepairComponents) {
    const { gap, subscription, register } = components
    this.#c = components
    this.pattern = subscription.pattern
    this.at = gap.after
    const { since, known = Number.POSITIVE_INFINITY } = gap
    const value = since === 'creation' ? 0 : (since ?? gap.after)
    const begin = { beginning: since === undefined ? 'position' : 'time', value } as const
    const at = since === undefined ? { epoch: gap.logId, sequence: gap.after } : undefined
    this.log = register((id) => {
      const reader = new LogReader(id, gap.publisher, this.pattern, begin, at)
      return new FollowedLog(reader, {
        ...components,
        replica: undefined,
        capacity: () => subscription.capacity,
        fetched: (_log, fetched) => this.#deliver(fetched),
        unavailable: (from, to, _log, hasLater) => {
          components.unavailable(from, to)
          if (hasLater) gap.heldAbove?.(to)
        },
        missed: (_log, reason, messages) => subscription.gap(gap.publisher, reason, messages),
        created: () => (since === 'creation' || subscription.created > known ? subscription.created : undefined),
        isFeed: false,
        exhausted: () => {
          if (gap.to === undefined) this.#end()
        }
      })
    })
  }

  /** A repair keeps no replica. */
  get logs(): Iterable<FollowedLog> {
    return []
  }

  start(): void {
    if (this.#c.gap.to === undefined) this.log.seek()
    else this.log.up()
  }

  /** An open-ended repair stops when the publisher returns, because only its stream preserves causal order. */
  up(peer: string): void {
    if (peer !== this.log.publisher) return
    if (this.#c.gap.to === undefined) this.#end()
    else this.log.up()
  }

  /** A bounded repair stops if the publisher leaves again. */
  down(peer: string, reason?: Departure, _witnessed?: boolean): void {
    if (reason === 'evicted' && peer === this.log.publisher) return
    if (peer === this.log.publisher && this.#c.gap.to !== undefined) this.#end()
    else this.log.down(peer)
  }

  broken(peer: string): void {
    this.log.broken(peer)
  }

  poll(): void {
    const { others, gap } = this.#c
    const isMember = others().includes(gap.publisher)
    this.#idlePolls = isMember || gap.to !== undefined ? this.#idlePolls + 1 : 0
    if (this.#idlePolls < MAX_IDLE_POLLS) this.log.poll()
    // Only silence shows that a publisher outside the view has left.
    else if (isMember) this.#reached(gap.to ?? this.at)
    else this.#end()
  }

  #deliver({ after, entries, missing, restarted }: FetchResult): void {
    const { subscription, gap } = this.#c
    const { publisher, logId } = gap
    const to = gap.to ?? Number.POSITIVE_INFINITY
    // An empty response does not count as progress.
    if (this.log.reader.received!.sequence > this.at) this.#idlePolls = 0
    // The log was replaced or rolled back, so the requested entries are gone.
    if (restarted) {
      this.#reached(to)
      return
    }
    if (gap.peek !== undefined && entries.length > 0) {
      gap.peek(entries[0]!.sequence)
      this.#end()
      return
    }
    if (missing > 0 && gap.peek === undefined) this.#missing(Math.min(after, to))
    for (const { sequence, time, topic, bytes } of entries) {
      const offset = { publisher, epoch: logId, sequence, time }
      const wanted =
        sequence <= to && !gap.except?.some(({ pattern, above }) => sequence > above && matches(pattern, topic))
      if (!wanted || !subscription.offerLogged(publisher, topic, bytes, offset, this))
        this.settled(offset, bytes.length)
    }
    this.at = Math.min(this.log.reader.received!.sequence, to)
    if (this.at >= (gap.to ?? this.log.replicaEnd)) this.#end()
  }

  /** Reports the remainder up to `to` as lost and ends the repair. */
  #reached(to: number): void {
    this.#missing(to)
    this.#end()
  }

  #missing(before: number): void {
    const messages = before - this.at
    if (messages <= 0) return
    const { publisher, logId } = this.#c.gap
    this.#c.subscription.missed({ publisher, epoch: logId, sequence: before, time: 0 }, messages, this)
    this.#c.lost(messages)
    this.at = before
  }

  /** Returns the credit of a settled message. `bytes` is undefined for a gap notice. */
  settled({ epoch, sequence }: LogOffset, bytes: number | undefined): void {
    if (this.#stopped) return
    this.#idlePolls = 0
    const capacity = bytes === undefined ? { messages: 0, bytes: 0 } : { messages: 1, bytes }
    this.log.settled(epoch, sequence, capacity)
  }

  #end(): void {
    this.stop()
    this.#c.done(this)
  }

  stop(): void {
    this.#stopped = true
    this.log.stop()
  }
}
