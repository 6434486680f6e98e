/** Attaches subscriptions to the positions that the group keeps, and detaches them. */

import { MeshError } from '../../../../protocols/errors.ts'
import { decodeEntries, decodeMemberReport, encodeEntries } from '../../../../protocols/replicated-topics/call-codec.ts'
import {
  MAX_CONSUMERS,
  MAX_ENTRY_BYTES,
  MAX_MEMBERS,
  MAX_TOTAL_ENTRY_BYTES,
  POLL_MS
} from '../../../../protocols/replicated-topics/constants.ts'
import type {
  Call,
  Gap,
  HoldReply,
  MemberCall,
  PullReply,
  Section
} from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedSet } from '../../../base/core/bounded-map.ts'
import { Limiter } from '../../../base/limiter.ts'
import type { QueueGroupStatus } from '../../core/queue-types.ts'
import { memberKey } from '../../queue/core/queue-group.ts'
import { type Consumer, consumerKey, entrySize } from '../core/topic-table.ts'
import { UnreadCounter } from '../core/unread-counter.ts'
import { HeldCalls } from './held-calls.ts'
import { MemberLeases } from './member-leases.ts'
import { absenceSection } from './queue-holds.ts'
import { SharedQueue } from './shared-queue.ts'
import type { Term } from './types.ts'

type CallOf<Op extends Call['op']> = Extract<Call, { op: Op }>

/** A call by one subscription. `key` is its consumer's. */
interface Caller {
  readonly key: string
  readonly member: string
}

/** The closed subscriptions that are remembered, so that a delayed call does not attach one again. */
const MAX_RELEASED = 16_384

/**
 * A subscription's position has one holder, and further subscriptions with its name wait. A queue group's position is
 * shared through a `SharedQueue`.
 *
 * Invariant: the members of a consumer change one at a time, so each check sees the result of the previous change.
 */
export class Consumers {
  readonly #term: Term
  readonly #leases: MemberLeases
  /** The interest is a consumer's key. */
  readonly #held: HeldCalls<string>
  readonly #queues = new Map<string, SharedQueue>()
  readonly #changing = new Map<string, { readonly turns: Limiter; users: number }>()
  readonly #released = new BoundedSet<string>(MAX_RELEASED)
  /** The members that may still work on what an earlier leader gave them. */
  readonly #inherited: Set<string>
  readonly #unread = new WeakMap<Consumer, UnreadCounter>()

  constructor(term: Term) {
    this.#term = term
    this.#leases = new MemberLeases(term)
    this.#held = new HeldCalls(term.clock)
    const queues = this.#consumers.values().filter(({ queue }) => queue !== '')
    this.#inherited = new Set(queues.flatMap(({ members }) => members))
  }

  get #consumers(): Map<string, Consumer> {
    return this.#term.state.table.consumers
  }

  /** Throws `ERR_FORBIDDEN`, or `ERR_CONFIG` if the name belongs to another pattern. */
  #identify(peer: string, call: MemberCall): Caller {
    const { admission, checkReader } = this.#term
    checkReader(peer, call.pattern)
    if (call.queue === undefined && !admission.hosts(peer, call.agent))
      throw new MeshError('ERR_FORBIDDEN', `The voters' access rules do not allow ${peer} to host "${call.agent}".`)
    const key = consumerKey(call)
    const pattern = this.#consumers.get(key)?.pattern ?? call.pattern
    if (pattern !== call.pattern) throw otherPattern(pattern)
    return { key, member: memberKey(peer, call.member) }
  }

  #isAttached({ key, member }: Caller): boolean {
    return this.#consumers.get(key)?.members.has(member) === true
  }

  #isFree(key: string): boolean {
    return [...(this.#consumers.get(key)?.members ?? [])].every((member) => this.#leases.hasLapsed(member))
  }

  async #change(key: string, change: () => Promise<unknown>): Promise<void> {
    const entry = this.#changing.get(key) ?? { turns: new Limiter(1), users: 0 }
    this.#changing.set(key, entry)
    entry.users++
    try {
      await entry.turns.run(change)
    } finally {
      if (--entry.users === 0) this.#changing.delete(key)
    }
    this.#term.checkLeading()
  }

  async #attach({ key, member }: Caller, call: MemberCall, durable: boolean, after?: number): Promise<void> {
    const { name, pattern, queue = '' } = call
    const consumer = this.#consumers.get(key)
    if (this.#released.has(member)) throw new MeshError('ERR_ABORTED', 'The subscription is closed.')
    if (consumer !== undefined && consumer.pattern !== pattern) throw otherPattern(consumer.pattern)
    if (consumer === undefined && this.#consumers.size >= MAX_CONSUMERS) {
      const problem = `The control plane already keeps ${MAX_CONSUMERS} subscriptions and queue groups.`
      throw new MeshError('ERR_OVERLOADED', `${problem} Call unsubscribe() on those that are no longer needed.`)
    }
    if (consumer !== undefined && consumer.members.size >= MAX_MEMBERS)
      throw new MeshError('ERR_OVERLOADED', `Queue group "${queue}" already has ${MAX_MEMBERS} members.`)
    const isNamesake = (other: Consumer): boolean => other.durable && other.queue === queue && other.name === name
    const namesake = queue !== '' && durable && !consumer?.durable && this.#consumers.values().find(isNamesake)
    if (namesake) throw otherPattern(namesake.pattern)
    // The other members of a group that had none may still be starting.
    const absence = consumer?.members.size === 0 ? this.#absence(key, member) : []
    await this.#term.commit({ kind: 'attach', consumer: key, member, name, pattern, queue, durable, after }, ...absence)
  }

  #absence(key: string, member: string): Section[] {
    return this.#consumers.get(key)?.queue ? [absenceSection(key, member, this.#term.logTime())] : []
  }

  async #detach({ key, member }: Caller, hasCrashed: boolean, forget = false): Promise<void> {
    const queue = this.#queues.get(key)
    this.#inherited.delete(member)
    queue?.leave(member, hasCrashed)
    await this.#term.commit(...this.#absence(key, member), { kind: 'detach', consumer: key, member, forget })
    this.#leases.end(member)
    if (!this.#consumers.has(key)) this.#closeQueue(key)
    this.#held.wake((waiting) => waiting === key)
  }

  async hold(peer: string, call: CallOf<'hold'>, isWanted: () => boolean): Promise<HoldReply> {
    const caller = this.#identify(peer, call)
    const { key, member } = caller
    const { generation } = call
    if (this.#isAttached(caller)) {
      this.#leases.renew(member, isWanted)
      if (generation === this.#consumers.get(key)!.generation) await this.#held.hold(POLL_MS, key)
    } else if (!generation) {
      if (generation === 0 && !this.#isFree(key)) await this.#held.hold(POLL_MS, key)
      await this.#change(key, async () => {
        if (this.#isAttached(caller) || !this.#isFree(key) || !isWanted()) return
        for (const lapsed of this.#consumers.get(key)?.members ?? []) this.#leases.end(lapsed)
        await this.#attach(caller, call, true)
        this.#leases.renew(member, isWanted)
      })
    }
    this.#term.checkLeading()
    if (!this.#isAttached(caller)) return generation ? this.#fenced(call) : { generation: 0 }
    const { generation: current, entries } = this.#consumers.get(key)!
    if (current === generation) return { generation }
    return { generation: current, entries: encodeEntries(entries.entries().map(([key, value]) => ({ key, value }))) }
  }

  async #fenced({ agent, name }: MemberCall): Promise<never> {
    await this.#term.confirm()
    const problem = `Another process has taken over the subscription "${name}" of agent "${agent}"`
    throw new MeshError(
      'ERR_FENCED',
      `${problem}, because this one was out of contact. Subscribe again to wait for it.`
    )
  }

  async save(peer: string, call: CallOf<'save'>, body: Uint8Array): Promise<void> {
    const caller = this.#identify(peer, call)
    if (call.queue !== undefined)
      throw new MeshError('ERR_FORBIDDEN', "Only the leader writes a queue group's entries.")
    if (!this.#isAttached(caller)) return this.#fenced(call)
    const changes = decodeEntries(body)
    const { entries, entryBytes } = this.#consumers.get(caller.key)!
    // A key that is repeated in the call counts each time.
    const growth = changes.reduce(
      (sum, { key, value }) => sum + Math.max(0, entrySize(key, value) - entrySize(key, entries.get(key))),
      0
    )
    const total = this.#term.state.table.entryBytes
    if (growth > 0 && (entryBytes + growth > MAX_ENTRY_BYTES || total + growth > MAX_TOTAL_ENTRY_BYTES))
      throw new MeshError('ERR_OVERLOADED', `The control plane has no room for more positions of "${call.name}".`)
    await this.#term.commit({ kind: 'save', consumer: caller.key, member: caller.member, changes })
    if (!this.#isAttached(caller)) return this.#fenced(call)
  }

  async pull(peer: string, call: CallOf<'pull'>, isWanted: () => boolean): Promise<PullReply> {
    const caller = this.#identify(peer, call)
    const { key, member } = caller
    if (this.#released.has(member)) throw new MeshError('ERR_ABORTED', 'The subscription is closed.')
    const { after, gap } = await this.#startOf(key, call)
    if (!this.#isAttached(caller) || this.#changing.has(key)) {
      await this.#change(key, async () => {
        if (!this.#isAttached(caller)) await this.#attach(caller, call, call.durable, after)
        this.#leases.renew(member, isWanted)
      })
    }
    const consumer = this.#consumers.get(key)
    // A release may have begun meanwhile. The member would then join a queue that it has already left.
    if (!consumer?.members.has(member) || this.#released.has(member))
      throw new MeshError('ERR_ABORTED', 'The subscription is closed.')
    this.#leases.renew(member, isWanted)
    const reply = await this.#queueOf(consumer).pull(peer, call)
    return gap === undefined ? reply : { ...reply, gap }
  }

  /** Where the group starts if it is new. There is a gap if the member's cursor belongs to a log that was replaced. */
  async #startOf(
    key: string,
    { after, run = 0, session }: CallOf<'pull'>
  ): Promise<{ after?: number; gap?: Gap | undefined }> {
    const { state, confirm } = this.#term
    const { log } = state.table
    if (after === undefined || (session === 0 && this.#consumers.has(key))) return {}
    if (log.continues({ after, run })) return { after }
    // A leader that has been replaced does not know the later runs.
    await confirm()
    return log.resume({ after, run }, () => false)
  }

  /** Resolves once the finished publications are committed. */
  async report(peer: string, call: CallOf<'report'>, body: Uint8Array): Promise<void> {
    const { key, member } = this.#identify(peer, call)
    const report = decodeMemberReport(body)
    const consumer = this.#consumers.get(key)
    if (consumer === undefined) return
    const queue = this.#queueOf(consumer)
    // A report that was made for an earlier dispatcher does not list what the member holds from it.
    if (report.session === queue.session) this.#inherited.delete(member)
    await queue.report(peer, call.member, report)
  }

  #queueOf(consumer: Consumer): SharedQueue {
    const isSettled = (): boolean => !consumer.members.values().some((one) => this.#inherited.has(one))
    const queue = this.#queues.get(consumer.key) ?? new SharedQueue(this.#term, consumer, isSettled)
    this.#queues.set(consumer.key, queue)
    return queue
  }

  async release(peer: string, call: CallOf<'release'>): Promise<void> {
    const caller = this.#identify(peer, call)
    const { key } = caller
    this.#released.add(caller.member)
    await this.#change(key, async () => {
      if (call.forget) await this.#detachLapsed(key)
      if (this.#isAttached(caller) || (call.forget && this.#consumers.has(key)))
        await this.#detach(caller, false, call.forget)
    })
    if (!call.forget || call.queue !== undefined || !this.#consumers.has(key)) return
    const problem = `The subscription "${call.name}" of agent "${call.agent}" is open in another process.`
    throw new MeshError('ERR_ALREADY_REGISTERED', `${problem} Close it there before you delete it.`)
  }

  async #detachLapsed(key: string): Promise<void> {
    const lapsed = [...(this.#consumers.get(key)?.members ?? [])].filter((member) => this.#leases.hasLapsed(member))
    await Promise.all(lapsed.map((member) => this.#detach({ key, member }, true)))
  }

  /** A subscription's holder stays attached after its lease, so that it can continue if no other has come. */
  tick(): void {
    for (const [key, queue] of this.#queues) {
      if (queue.isAbandoned) this.#closeQueue(key)
      else queue.tick()
    }
    this.#held.wake((key) => this.#isFree(key))
    for (const consumer of this.#consumers.values()) {
      const { key, queue, members } = consumer
      if (queue === '' || this.#changing.has(key)) continue
      if (members.values().some((member) => this.#leases.hasLapsed(member)))
        this.#change(key, () => this.#detachLapsed(key)).catch(() => {})
      else if (members.size === 0) this.#expire(consumer)
    }
  }

  #expire(consumer: Consumer): void {
    const { logTime, limits, emit } = this.#term
    const { key, queue, durable, changedAt } = consumer
    if (durable || logTime() - changedAt < limits.queue.retention) return
    const messages = this.#backlogOf(consumer)
    this.#change(key, async () => {
      await this.#detach({ key, member: '' }, false, true)
      if (messages > 0) emit({ kind: 'queue-dropped', queue, reason: 'no-members', messages })
    }).catch(() => {})
  }

  #closeQueue(key: string): void {
    this.#queues.get(key)?.stop()
    this.#queues.delete(key)
  }

  stored(): void {
    for (const queue of this.#queues.values()) queue.fill()
  }

  /** The publications that each queue group has not finished. */
  backlogs(): [queue: string, messages: number][] {
    const queues = this.#consumers.values().filter(({ queue }) => queue !== '')
    return Array.from(queues, (consumer) => [consumer.queue, this.#backlogOf(consumer)])
  }

  /** Covers the queue groups that have had a member recently. */
  statuses(): [queue: string, status: QueueGroupStatus][] {
    return Array.from(this.#queues.values(), (shared) => [shared.queue, shared.status()])
  }

  #backlogOf(consumer: Consumer): number {
    const counter = this.#unread.get(consumer) ?? new UnreadCounter(this.#term.state.table.log, consumer)
    this.#unread.set(consumer, counter)
    return Math.max(0, counter.count() - consumer.early.size) + consumer.open.size
  }

  stop(): void {
    this.#held.stop()
    for (const key of [...this.#queues.keys()]) this.#closeQueue(key)
  }
}

function otherPattern(pattern: string): MeshError {
  const problem = `name: this durable subscription already exists with the pattern "${pattern}".`
  return new MeshError('ERR_CONFIG', `${problem} Use that pattern or another name.`)
}
