/** The sender's state for a message that is durable, deduplicated, keyed or has a caller-supplied id. */

import { formatId } from '../../../../protocols/envelope/message/id.ts'
import { senderOf } from '../../../../protocols/point-to-point/messages.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { Draft } from '../../../messaging/outgoing/message-builder.ts'
import type { RouteConstraints } from '../../../routing/core/route-constraints.ts'
import type { ScheduledSend } from '../../core/send-scheduler.ts'
import type { ContentDigests } from '../ids/digest.ts'
import { Numbering } from './numbering.ts'
import { PendingSend } from './pending-send.ts'
import { SendResult } from './send-result.ts'
import { StoredCopy } from './stored-copy.ts'

const UNCONSTRAINED: RouteConstraints = {}

/** Digests that identify a message with a caller-supplied id. */
export interface SendIdentity {
  /** Covers its source, target and id. */
  readonly id: string
  readonly content: ContentDigests
}

/**
 * Also used for `acknowledgmentRequired: false`. Each part has one owner: `SendScheduler` has `admission`,
 * `LocalOutbox` has `copy` and `numbering`, and `Dispatcher` has the rest.
 *
 * A durable message is accepted once it is stored, and rejected if its first write fails.
 *
 * Invariants:
 * - `draft` is missing only while `copy.stored`, and an attempt starts by loading it.
 * - `result` settles at most once, after the message has left the dispatcher and any dead letter is stored.
 */
export class TrackedSend extends PendingSend implements ScheduledSend {
  /** Wall-clock ms at which it entered the outbox. */
  readonly submittedAt: number
  readonly bytes: number
  readonly window: string
  readonly order: string | undefined
  readonly copy: StoredCopy = new StoredCopy()
  readonly numbering: Numbering = new Numbering()
  readonly result: SendResult
  admission: ScheduledSend['admission'] = 'fresh'
  identity: SendIdentity | undefined
  /** It comes from a dead letter or a schedule. No caller would see its error, so any failure makes a dead letter. */
  resent = false
  /** Its first call has resolved, so its dead letter is never evicted. A durable message need not set this. */
  pinsLetter = false
  /** It was restored at or near its expiry, and is sent only to learn whether it was handled. */
  overdue = false
  /** How often its total-order number was voided. */
  voids = 0
  /** The id or its parts, which are needed while the draft is only on disk. */
  readonly #id: string | number
  readonly #idMs: number

  constructor(
    template: Template,
    draft: Draft,
    submittedAt: number,
    expires: number,
    constraints: RouteConstraints | undefined
  ) {
    super(template, draft, constraints, expires)
    this.#id = draft.id ?? draft.counter
    this.#idMs = draft.ms
    this.submittedAt = submittedAt
    this.bytes = draft.data.length
    this.result = new SendResult(template.durable)
    const { key, peer = '', instance = '' } = constraints ?? UNCONSTRAINED
    this.window = peer === '' && instance === '' ? template.flow : `${peer}\0${instance}\0${template.flow}`
    // Order is per destination, so one absent instance does not block the other copies of a `to: 'all'` send.
    this.order = key === undefined ? undefined : `${template.name}\0${peer}\0${instance}\0${key}`
  }

  get sender(): string {
    return senderOf(this.template.attributes)
  }

  get id(): string {
    return typeof this.#id === 'string' ? this.#id : formatId(this.#idMs, this.#id, this.template.attributes.lineage!)
  }

  /** An exactly-once message that may have been handled stays with its node, or with its coordinated group. */
  override get wanted(): RouteConstraints | undefined {
    const { numbering, constraints } = this
    if (this.template.delivery !== 'exactly-once' || !numbering.transmitted) return constraints
    if (numbering.coordinated !== '') return { ...constraints, coordinated: numbering.coordinated }
    return this.boundTo === undefined ? constraints : { ...constraints, peer: numbering.peer }
  }

  get boundTo(): 'persistent' | 'ephemeral' | undefined {
    const { sent, coordinated, ephemeral } = this.numbering
    if (this.template.delivery !== 'exactly-once' || !sent || coordinated !== '') return undefined
    return ephemeral ? 'ephemeral' : 'persistent'
  }

  override get formerPeer(): string | undefined {
    const { unanswered, peer } = this.numbering
    return unanswered && (this.template.durable || this.attempts <= 2) ? peer : undefined
  }
}
