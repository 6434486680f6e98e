import type { ArrivalRefusalReason } from '../../security/sealed/core/refusal.ts'
import type { Coalescer } from '../../telemetry/coalesce.ts'
import type { QueueDropReason, QueueWaitReason } from '../core/queue-types.ts'
import type { PubSubStats } from './stats.ts'
import type { PubSubComponents, PubSubEvent } from './types.ts'

const WAIT_MESSAGES: Readonly<Record<QueueWaitReason, string>> = {
  'no-members': 'The group has no member. Publications are kept for 10 minutes after the last one left.',
  'backlog-full': 'The backlog is full, so publish() waits. Add members or publish more slowly.',
  'no-progress': 'No member has finished a publication for a minute. Check that their loops are running.',
  failing: 'The members fail every publication, so they get one at a time until one succeeds. Check their errors.'
}

export function waitingEvent(queue: string, reason: QueueWaitReason, messages: number): PubSubEvent {
  return { kind: 'queue-waiting', queue, reason, messages, message: WAIT_MESSAGES[reason] }
}

/** Counts dropped and refused messages, and reports each kind at most once a second. */
export class IncidentReporter {
  readonly #components: Pick<PubSubComponents, 'order' | 'emit' | 'overflow'>
  readonly #stats: PubSubStats
  readonly #coalescer: Coalescer

  constructor(
    components: Pick<PubSubComponents, 'order' | 'emit' | 'overflow'>,
    stats: PubSubStats,
    coalescer: Coalescer
  ) {
    this.#components = components
    this.#stats = stats
    this.#coalescer = coalescer
  }

  queueDropped(queue: string, count: number, reason: QueueDropReason): void {
    this.#components.overflow.dropped(count)
    this.#coalescer.note(`queue ${reason} ${queue}`, count, (_notes, messages) =>
      this.#components.emit({ kind: 'queue-dropped', queue, reason, messages })
    )
  }

  refused(peer: string, reason: ArrivalRefusalReason): void {
    this.#stats.refused[reason]++
    this.#coalescer.note(`refused ${reason} ${peer}`, 0, (count) =>
      this.#components.emit({ kind: 'refused', peer, reason, count })
    )
  }

  /** A publication arrived after a later one of its topic, and was dropped. */
  overtaken(publisher: string): void {
    this.#stats.lost++
    this.#coalescer.note(`overtaken ${publisher}`, 0, (packets) =>
      this.#components.emit({ kind: 'lost', publisher, channel: undefined, packets })
    )
  }

  /** `peer` is empty for a broadcast. */
  undelivered(peer: string, reason: string): void {
    this.#stats.undelivered++
    // The frame may have used causal sequence numbers, so the receiver must learn not to wait for them.
    if (peer !== '') this.#components.order?.severed(peer)
    this.#coalescer.note(`undelivered ${reason} ${peer}`, 0, (frames) =>
      this.#components.emit({ kind: 'undelivered', peer, reason, frames })
    )
  }
}
