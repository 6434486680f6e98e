/** The sender's state for a message that is durable, deduplicated, keyed or has a caller-supplied id. */

import { formatId } from '../../../protocols/envelope/id.ts'
import type { Change } from '../../base/core/change.ts'
import type { IntrusiveSetMember } from '../../base/core/intrusive-set.ts'
import type { Mark } from '../../causality/core/destination.ts'
import type { Tracked } from '../../messaging/link-state.ts'
import type { Draft } from '../../messaging/message-builder.ts'
import { type ReceiptLog, type SendPath, SettledReceipt, StoredReceipt } from '../../messaging/receipt.ts'
import { destinationOf, type Template } from '../../messaging/templates.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import type { RouteConstraints } from '../../routing/core/route-constraints.ts'
import type { Member } from '../../routing/core/target-group.ts'
import type { OutboxEntry } from '../core/outbox.ts'
import type { ScheduledSend } from '../core/send-scheduler.ts'
import type { Claim } from '../core/sequence-allocator.ts'
import type { JobState } from './job-state.ts'
import type { MessageBody } from './outbox-reference.ts'

/** Receives the result of each transmission. `error` is undefined for an acknowledgement. */
export interface TrackedSendOwner {
  settle(trackedSend: TrackedSend, error: unknown, delay: number | undefined): void
  recognised(trackedSend: TrackedSend): void
  progress(trackedSend: TrackedSend, running: boolean): Promise<unknown> | undefined
}

/**
 * Also used for `acknowledgmentRequired: false`. `Outbox` owns `state`, `attempts`, `uncounted`, `at` and `slot`.
 * `SendScheduler` owns `admitted` and `destination`. `AttemptRunner` owns the number and the member.
 *
 * States:
 * - `new`: queued behind its key or destination. Admission makes it `in-flight`.
 * - `in-flight`: an attempt is running. A failure makes it `waiting`. A durable message without a receiver is parked as
 *   `new`, which does not count as an attempt.
 * - `waiting`: the next attempt is due at `at`. A late acknowledgement still counts.
 * - `settled`: delivered, dead-lettered, rejected or left to the next process. It is final, and can follow any state,
 *   so check `state` after every wait.
 *
 * A durable message is accepted once `stored`, and rejected if its first write fails. Other messages count as accepted
 * unless `wasUnaccepted` matches their error. An accepted message is delivered or becomes a dead letter.
 *
 * Invariants:
 * - `draft` is missing only while `stored`, and an attempt starts by loading it.
 * - A durable message is sent while `stored` and `storedClaim === claim`, or once alongside its first write. After a
 *   crash, the node therefore knows either its number or nothing about it.
 * - `transmitted` never reverts. From then on an exactly-once message stays with its node (`pin`) or its `coordinated`
 *   group. The pin is released if a worker returns the only transmission unstarted.
 * - While `claim` and `storedClaim` differ, both are held, because a crash reverts to the stored one.
 * - `settled` completes at most once, after the message has left the dispatcher and any dead letter is stored.
 */
export class TrackedSend implements OutboxEntry, Tracked, ScheduledSend, IntrusiveSetMember, JobState {
  readonly template: Template
  readonly constraints: RouteConstraints | undefined
  readonly agent: string
  /** Wall-clock ms at which it was accepted. */
  readonly accepted: number
  readonly expires: number
  readonly bytes: number
  readonly order: string | undefined
  /** Undefined while the payload is only on disk. */
  draft: Draft | undefined
  destination: string
  admitted = false
  attempts = 0
  uncounted = 0
  /** How many receivers died while they handled it. Stored with the attempt state. */
  crashes = 0
  /** `crashes` includes the current run on this node, in case that run ends the process. */
  precharged = false
  ticket = 0
  since = 0
  previous = 0
  crashed: string[] | undefined
  running = false
  suspect = false
  cancelled = false
  unstarted = false
  state: OutboxEntry['state'] = 'new'
  at = 0
  slot = -1
  place = -1
  failure: unknown
  /** Its key in the store, or `''`. */
  record = ''
  /** Its first write has been submitted. */
  writing = false
  /** Pending writes of its record. */
  writes = 0
  /** The record is on disk. */
  stored = false
  /** The deletion of the dead letter that it was, written together with its record. */
  replaces: readonly Change[] | undefined
  /** Set if the message was already on disk. Its record then refers to that copy, and owns it once stored. */
  body: MessageBody | undefined
  /** It was accepted earlier, as a replayed dead letter was, so any failure must produce a dead letter. */
  resent = false
  /** Digests of its identity and content, if the caller supplied an id. */
  name: string | undefined
  content = ''
  /** Its sequence number, and the peer whose sequence that is. */
  claim: Claim | undefined
  claimedAt = ''
  /** The same, as stored on disk. */
  storedClaim: Claim | undefined
  storedAt = ''
  /** This or an earlier process may have sent it. */
  transmitted = false
  /** The consensus group of its first receiver, or `''`. */
  coordinated = ''
  /** How often its total-order number was voided. */
  voids = 0
  /** The receiver reported a duplicate. */
  again = false
  /** It was restored at or near its expiry, and is sent only to learn whether it was handled. */
  overdue = false
  /** The current or last receiver. */
  member: Member | undefined
  /** The nodes that rejected it for capacity since the last backoff. */
  refusals: RefusedHosts | undefined
  peer = ''
  /** Its position in causal order, once sent to another node. */
  mark: Mark | undefined
  way: SendPath
  began: number | undefined
  readonly #owner: TrackedSendOwner
  readonly #log: ReceiptLog
  /** The id or its parts, which are needed while the draft is only on disk. */
  readonly #id: string | number
  readonly #idMs: number
  #end: PromiseWithResolvers<Receipt> | undefined
  #receipt: PromiseWithResolvers<Receipt> | undefined
  /** The caller has its 'stored' receipt. */
  #hasReceipt = false

  constructor(
    owner: TrackedSendOwner,
    log: ReceiptLog,
    template: Template,
    draft: Draft,
    accepted: number,
    expires: number,
    constraints: RouteConstraints | undefined
  ) {
    this.#owner = owner
    this.#log = log
    this.#id = draft.id ?? draft.counter
    this.#idMs = draft.ms
    this.template = template
    this.draft = draft
    this.accepted = accepted
    this.expires = expires
    this.constraints = constraints
    this.agent = template.name
    this.bytes = draft.data.length
    this.destination =
      constraints === undefined
        ? template.destination
        : destinationOf(template.name, constraints.peer, constraints.instance)
    // Order is per destination, so one absent instance does not block the other copies of a `to: 'all'` send.
    this.order = constraints?.key === undefined ? undefined : `${this.destination}\0${constraints.key}`
  }

  get id(): string {
    return typeof this.#id === 'string' ? this.#id : formatId(this.#idMs, this.#id, this.template.attributes.lineage!)
  }

  get policy(): Template['policy'] {
    return this.template.policy
  }

  get timeout(): number {
    return this.template.timeout
  }

  get gone(): boolean {
    return this.state === 'settled'
  }

  /** The only node that it may be sent to, if restricted. */
  get pin(): string | undefined {
    return this.#stays && this.coordinated === '' ? this.claimedAt : undefined
  }

  /** The consensus group that its receivers must belong to, if restricted. */
  get among(): string | undefined {
    return this.#stays && this.coordinated !== '' ? this.coordinated : undefined
  }

  /** The routing constraints for the next attempt. */
  get wanted(): RouteConstraints | undefined {
    const { pin, among, constraints } = this
    if (pin === undefined && among === undefined) return constraints
    return { ...constraints, peer: pin ?? constraints?.peer, coordinated: among }
  }

  get #stays(): boolean {
    return this.transmitted && this.claim !== undefined && this.template.delivery === 'exactly-once'
  }

  progress(running: boolean): Promise<unknown> | undefined {
    this.running = running
    this.unstarted = false
    return this.#owner.progress(this, running)
  }

  acknowledged(): void {
    this.#owner.settle(this, undefined, undefined)
  }

  recognised(): void {
    this.#owner.recognised(this)
  }

  failed(error: unknown, delay: number | undefined): void {
    this.#owner.settle(this, error, delay)
  }

  /** The final outcome. Callers need not observe it, and restored messages have no caller. */
  get settled(): Promise<Receipt> {
    this.#end ??= Promise.withResolvers()
    return this.#end.promise
  }

  /** Resolves when a durable message is stored, and otherwise with the final outcome. */
  get receipt(): Promise<Receipt> {
    const end = this.settled
    if (!this.template.durable) return end
    this.#receipt ??= Promise.withResolvers()
    return this.#receipt.promise
  }

  kept(): void {
    this.stored = true
    const receipt = this.#receipt
    if (receipt === undefined || this.draft === undefined || this.#hasReceipt) return
    this.#hasReceipt = true
    const { draft, attempts, claimedAt } = this
    receipt.resolve(new StoredReceipt(draft, attempts, claimedAt, this.#log, this.settled))
  }

  /** Adopts the result of an earlier send with the same id. */
  joined(receipt: Receipt): void {
    this.#end?.promise.catch(ignored)
    this.#end?.resolve(receipt.settled)
    this.#receipt?.resolve(receipt)
  }

  ended(status: Receipt['status']): void {
    const receipt = new SettledReceipt(this.draft!, status, this.attempts, this.peer, this.#log, this.way)
    this.#end?.resolve(receipt)
    if (!this.#hasReceipt) this.#receipt?.resolve(receipt)
  }

  reject(error: unknown): void {
    this.#end?.promise.catch(ignored)
    this.#end?.reject(error)
    this.#receipt?.reject(error)
  }
}

/** Prevents an unhandled rejection. */
function ignored(): void {}
