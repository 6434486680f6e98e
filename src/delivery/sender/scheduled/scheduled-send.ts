/** The state and storage key of a message that waits for its due time. */

import type { Template } from '../../../messaging/options/templates.ts'
import type { Draft } from '../../../messaging/outgoing/message-builder.ts'
import type { Receipt } from '../../../messaging/types.ts'
import type { TimetableEntry } from '../../core/timetable.ts'
import type { ContentDigests } from '../ids/digest.ts'
import { contentDigestsOf, idDigestOf } from '../ids/digest.ts'

/** When a message is sent, and whether to every instance. */
export type Schedule = ({ delay: number } | { at: number }) & { toAll: boolean }

export const SCHEDULED_PREFIX = 'scheduled/'

/**
 * A message that waits for its due time. A durable one is stored under `scheduled/<sequence>/<one|all>` as an outbox
 * record whose `accepted` field holds the due time.
 */
export class ScheduledSend implements TimetableEntry {
  readonly template: Template
  readonly id: string
  readonly sequence: number
  readonly toAll: boolean
  readonly bytes: number
  /** Wall-clock ms. */
  readonly due: number
  /** The digests by which a repeated send is recognised, if the caller chose the id. */
  readonly name: string | undefined
  readonly content: ContentDigests | undefined
  clock: TimetableEntry['clock'] = 'wall'
  at: number
  slot = -1
  setIndex = -1
  /** True while the scheduler holds the message: it is not sent, cancelled or dropped. */
  pending = false
  /** The outbox or a dead letter has taken over its record and will delete it. */
  adopted = false
  /** Undefined once the message is on disk. */
  draft: Draft | undefined
  /** The first write of a durable message. */
  written: Promise<void> | undefined
  #outcome: PromiseWithResolvers<Receipt> | undefined

  constructor(template: Template, draft: Draft, due: number, sequence: number, toAll: boolean) {
    this.template = template
    this.draft = draft
    this.id = draft.idText
    this.bytes = draft.data.length
    this.name = idDigestOf(draft)
    this.content = this.name === undefined ? undefined : contentDigestsOf(draft)
    this.due = this.at = due
    this.sequence = sequence
    this.toAll = toAll
  }

  /** Its key in the store; empty unless it is durable. */
  get record(): string {
    if (!this.template.durable) return ''
    return `${SCHEDULED_PREFIX}${this.sequence.toString(16).padStart(14, '0')}/${this.toAll ? 'all' : 'one'}`
  }

  /** Backs `receipt.settled`, which callers need not observe. */
  get outcome(): PromiseWithResolvers<Receipt> {
    if (this.#outcome === undefined) {
      this.#outcome = Promise.withResolvers()
      this.#outcome.promise.catch(() => {})
    }
    return this.#outcome
  }
}

/** The inverse of `ScheduledSend.record`. */
export function parseRecordKey(key: string): { sequence: number; toAll: boolean } {
  return { sequence: Number.parseInt(key.slice(SCHEDULED_PREFIX.length), 16), toAll: key.endsWith('/all') }
}
