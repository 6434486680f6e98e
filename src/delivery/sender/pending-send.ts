/** The sender's state for a plain in-memory at-least-once message. */

import type { RetryPolicy } from '../../base/core/retry.ts'
import type { Mark } from '../../causality/core/destination.ts'
import type { Tracked } from '../../messaging/link-state.ts'
import type { Draft } from '../../messaging/message-builder.ts'
import { type ReceiptLog, type SendPath, SettledReceipt } from '../../messaging/receipt.ts'
import type { Template } from '../../messaging/templates.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import type { RouteConstraints } from '../../routing/core/route-constraints.ts'
import type { Member } from '../../routing/core/target-group.ts'
import type { OutboxEntry } from '../core/outbox.ts'
import type { JobState } from './job-state.ts'

/** Receives the result of each transmission. `error` is undefined for an acknowledgement. */
export interface PendingSendOwner {
  settle(pendingSend: PendingSend, error: unknown, delay: number | undefined): void
}

export class PendingSend implements OutboxEntry, Tracked, JobState {
  readonly template: Template
  readonly draft: Draft
  readonly constraints: RouteConstraints | undefined
  readonly policy: RetryPolicy
  readonly expires: number
  attempts = 0
  uncounted = 0
  state: OutboxEntry['state'] = 'new'
  at = 0
  slot = -1
  place = -1
  crashes = 0
  ticket = 0
  since = 0
  previous = 0
  crashed: string[] | undefined
  running = false
  suspect = false
  cancelled = false
  unstarted = false
  failure: unknown
  /** The current or last receiver. */
  member: Member | undefined
  /** The nodes that rejected it for capacity since the last backoff. */
  refusals: RefusedHosts | undefined
  peer = ''
  /** Its position in causal order, once sent to another node. */
  mark: Mark | undefined
  way: SendPath
  began: number | undefined
  readonly #owner: PendingSendOwner
  readonly #receipt = Promise.withResolvers<Receipt>()

  constructor(
    owner: PendingSendOwner,
    template: Template,
    draft: Draft,
    constraints: RouteConstraints | undefined,
    expires: number
  ) {
    this.#owner = owner
    this.template = template
    this.draft = draft
    this.constraints = constraints
    this.policy = template.policy
    this.expires = expires
  }

  get receipt(): Promise<Receipt> {
    return this.#receipt.promise
  }

  /** It has neither a record nor a sequence number. */
  get record(): string {
    return ''
  }
  get claim(): undefined {
    return undefined
  }
  get claimedAt(): string {
    return ''
  }
  get coordinated(): string {
    return ''
  }

  get timeout(): number {
    return this.template.timeout
  }

  get id(): string {
    return this.draft.idText
  }

  get gone(): boolean {
    return this.state === 'settled'
  }

  get wanted(): RouteConstraints | undefined {
    return this.constraints
  }

  progress(running: boolean): undefined {
    this.running = running
    this.unstarted = false
  }

  acknowledged(): void {
    this.#owner.settle(this, undefined, undefined)
  }

  /** Not expected, because it has no sequence number. */
  recognised(): void {
    this.acknowledged()
  }

  failed(error: unknown, delay: number | undefined): void {
    this.#owner.settle(this, error, delay)
  }

  delivered(log: ReceiptLog): void {
    this.#receipt.resolve(new SettledReceipt(this.draft, 'delivered', this.attempts, this.peer, log, this.way))
  }

  reject(error: unknown): void {
    this.#receipt.reject(error)
  }
}
