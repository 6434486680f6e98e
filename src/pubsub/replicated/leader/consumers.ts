/** Attaches subscriptions to the positions that the group keeps, and detaches them. */

import { MeshError } from '../../../../protocols/errors.ts'
import { decodeEntries, decodeMemberReport, encodeEntries } from '../../../../protocols/replicated-topics/call-codec.ts'
import {
  MAX_CONSUMERS,
  MAX_ENTRY_BYTES,
  MAX_MEMBERS,
  MAX_TOTAL_ENTRY_BYTES,
  POLL_MS,
  REPLICATED_LOG
} from '../../../../protocols/replicated-topics/constants.ts'
import type {
  Call,
  ConsumerName,
  DeclareReply,
  Gap,
  HoldReply,
  MemberCall,
  PullReply,
  Section
} from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedSet } from '../../../base/core/collections/bounded-map.ts'
import { CONTROL_PLANE } from '../../../base/core/control-plane.ts'
import { fitsShare } from '../../../base/core/flow/fair-share.ts'
import { validatePattern } from '../../../base/core/topic.ts'
import { covers, intersects } from '../../../base/core/topic-pattern.ts'
import { Limiter } from '../../../base/limiter.ts'
import type { QueueGroupStatus } from '../../core/queue-types.ts'
import { memberKey } from '../../queue/core/queue-group.ts'
import { type Consumer, consumerKey, entrySize, finishedOf } from '../core/topic-table.ts'
import { cursorKey, encodeCursor } from '../cursors.ts'
import { ExpiredBacklogs, isExpiredBacklog } from './expired-backlogs.ts'
import { HeldCalls } from './held-calls.ts'
import { MemberLeases, peerOf } from './member-leases.ts'
import { groupOf, OWNERS, type Ownership, ownerEntries, ownershipOf, payerOf } from './position-owners.ts'
import { PositionReports } from './position-reports.ts'
import { agentOf, lastUseOf, SINCE_KEY, TABLE_FULL, USED_KEY } from './positions.ts'
import { absenceSection } from './queue-holds.ts'
import { isReservation, isTakenOver } from './reservations.ts'
import { SharedQueue } from './shared-queue.ts'
import type { Term } from './types.ts'

type CallOf<Op extends Call['op']> = Extract<Call, { op: Op }>

/** A call by one subscription. `key` is its consumer's. */
interface Caller {
  readonly key: string
  readonly member: string
}

/** Where a new queue group starts, by default at the end of the log. */
type Start = Pick<CallOf<'declare'>, 'after' | 'since'>

/** The closed subscriptions that are remembered, so that a delayed call does not attach one again. */
const MAX_RELEASED = 16_384
/** How often the use of a subscription's position is committed. */
const USED_MS = 60_000

/**
 * A subscription's position has one holder, and further subscriptions with its name wait. The positions of a queue
 * group are shared through one `SharedQueue`.
 *
 * Invariant: the members of a consumer change one at a time, so each check sees the result of the previous change.
 */
export class Consumers {
  readonly reports: PositionReports
  readonly #term: Term
  readonly #leases: MemberLeases
  /** The interest is a consumer's key. */
  readonly #held: HeldCalls<string>
  /** The dispatchers, and the same by the key of each of their positions. */
  readonly #dispatchers = new Set<SharedQueue>()
  readonly #queues = new Map<string, SharedQueue>()
  readonly #changing = new Map<string, { readonly lock: Limiter; users: number }>()
  readonly #expired: ExpiredBacklogs
  readonly #released = new BoundedSet<string>(MAX_RELEASED)
  /** The members that may still work on what an earlier leader gave them. */
  readonly #inherited: Set<string>
  #byPayer: { readonly revision: number; readonly positions: Map<string, Consumer[]> } | undefined

  constructor(term: Term) {
    this.#term = term
    this.#leases = new MemberLeases(term)
    this.#expired = new ExpiredBacklogs(term)
    this.reports = new PositionReports(term, this.#leases)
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
    this.#checkOwner(peer, key)
    const pattern = this.#consumers.get(key)?.pattern ?? call.pattern
    if (pattern !== call.pattern) throw otherPattern(pattern)
    return { key, member: memberKey(peer, call.member) }
  }

  #checkOwner(peer: string, key: string, right: 'mayUse' | 'mayDelete' = 'mayUse'): void {
    const { owners, admission } = this.#term
    const consumer = this.#consumers.get(key)
    if (consumer === undefined || owners[right](peer, consumer)) return
    const { queue, name } = consumer
    const sharing = `To share it, bind the name "${queue || agentOf(consumer)}" to this node with a host rule.`
    throw admission.notOwner(peer, queue ? `Queue group "${queue}"` : `The subscription "${name}"`, sharing)
  }

  /** Allows an admin, and a node that could subscribe. A publisher of the whole pattern may also declare a queue group. */
  #checkManager(peer: string, { op, agent, pattern, queue }: CallOf<'declare' | 'delete'>): void {
    const { allows, hosts } = this.#term.admission
    validatePattern(pattern)
    if (allows('subscribe', peer, pattern) && (queue !== undefined || hosts(peer, agent))) return
    if (op === 'declare' && queue !== undefined && allows('publish', peer, pattern)) return
    if (allows('admin', peer, CONTROL_PLANE)) return
    const needed = `"subscribe" for "${pattern}"${queue === undefined ? ` and "host" for "${agent}"` : ''}`
    const problem = `The voters' access rules do not allow ${peer} to ${op} this position.`
    throw new MeshError('ERR_FORBIDDEN', `${problem} It needs ${needed}, or "admin" for "${CONTROL_PLANE}".`)
  }

  #isAttached({ key, member }: Caller): boolean {
    return this.#consumers.get(key)?.members.has(member) === true
  }

  #isFree(key: string): boolean {
    return [...(this.#consumers.get(key)?.members ?? [])].every((member) => this.#leases.hasLapsed(member))
  }

  async #change(key: string, change: () => Promise<unknown>): Promise<void> {
    const entry = this.#changing.get(key) ?? { lock: new Limiter(1), users: 0 }
    this.#changing.set(key, entry)
    entry.users++
    try {
      await entry.lock.run(change)
    } finally {
      if (--entry.users === 0) this.#changing.delete(key)
    }
    this.#term.checkLeading()
  }

  /** Checks the owner again, because another node may have created the consumer while the call waited for its turn. */
  #join(peer: string, caller: Caller, call: ConsumerName, durable: boolean, start: Start = {}): Promise<unknown> {
    this.#checkOwner(peer, caller.key)
    const ownership = this.#term.owners.joined(peer, call.agent, this.#consumers.get(caller.key), durable)
    return this.#attach(caller, call, durable, start, ownership)
  }

  /** A refused call is repeated, so the positions are grouped only when they have changed. */
  #positionsOf(payer: string): readonly Consumer[] {
    const { revision } = this.#term.state.table
    if (this.#byPayer?.revision !== revision)
      this.#byPayer = { revision, positions: Map.groupBy(this.#consumers.values(), payerOfConsumer) }
    return this.#byPayer.positions.get(payer) ?? []
  }

  /** Throws at once if the member is refused. */
  #attach(
    { key, member }: Caller,
    call: ConsumerName,
    durable: boolean,
    { after, since }: Start,
    ownership: Ownership | undefined
  ): Promise<unknown> {
    const { name, pattern, queue = '' } = call
    const consumer = this.#consumers.get(key)
    if (this.#released.has(member)) throw new MeshError('ERR_ABORTED', 'The subscription is closed.')
    if (consumer !== undefined && consumer.pattern !== pattern) throw otherPattern(consumer.pattern)
    const { size } = this.#consumers
    const own = (): number => this.#positionsOf(payerOf(ownership?.names, queue ? '' : call.agent, pattern)).length
    if (consumer === undefined && size >= MAX_CONSUMERS && !fitsShare(MAX_CONSUMERS, size, own()))
      throw new MeshError('ERR_OVERLOADED', TABLE_FULL)
    if (consumer !== undefined && consumer.members.size >= MAX_MEMBERS)
      throw new MeshError('ERR_OVERLOADED', `Queue group "${queue}" already has ${MAX_MEMBERS} members.`)
    // A new pattern joins the caller's group, and takes over the backlog that a wider pattern or a reservation has for it.
    const isNew = consumer === undefined || ownershipOf(consumer).state === 'declared'
    const kin = isNew ? this.#namesakes(queue).filter((other) => this.#term.owners.mayUse(peerOf(member), other)) : []
    if (ownership !== undefined && ownership.state !== 'declared')
      ownership = kin.map(ownershipOf).find(({ state }) => state === 'owned') ?? ownership
    for (const other of kin)
      if ((isReservation(other) ? intersects : covers)(other.pattern, pattern))
        after = Math.min(after ?? Infinity, finishedOf(other))
    // The other members of a group that had none may still be starting.
    const absence = consumer?.members.size === 0 ? this.#absence(key, member) : []
    const changes = ownerEntries(ownership)
    if (since && queue && consumer === undefined)
      changes.push({ key: SINCE_KEY, value: encodeCursor(since, undefined) })
    return this.#term.commit(
      { kind: 'attach', consumer: key, member, name, pattern, queue, durable, after },
      ...absence,
      ...(changes.length > 0 ? [{ kind: 'save', consumer: key, member, changes } as const] : [])
    )
  }

  #namesakes(queue: string): Consumer[] {
    return [...(this.#term.state.table.queues.get(queue) ?? [])]
  }

  /** The positions of the consumer's queue group, including itself. */
  #groupOf(consumer: Consumer): Consumer[] {
    const group = groupOf(consumer)
    return this.#namesakes(consumer.queue).filter((other) => groupOf(other) === group)
  }

  /** Whether the members of a wider pattern still need the position's backlog, or its record of what is finished. */
  #isNeededByWider(consumer: Consumer): boolean {
    const isHeir = (other: Consumer): boolean =>
      other !== consumer && other.members.size > 0 && covers(other.pattern, consumer.pattern)
    const isBehind = ({ start, read }: Consumer): boolean => read < consumer.read || start > finishedOf(consumer)
    return this.#groupOf(consumer).some((other) => isHeir(other) && isBehind(other))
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
    if (!this.#consumers.has(key)) this.#removePosition(key)
    this.#held.wakeOne(key)
  }

  async hold(peer: string, call: CallOf<'hold'>, isWanted: () => boolean): Promise<HoldReply> {
    const caller = this.#identify(peer, call)
    const { key, member } = caller
    const { generation } = call
    if (this.#isAttached(caller)) {
      this.#leases.renew(member, isWanted)
      this.#noteUse(caller)
      if (generation === this.#consumers.get(key)!.generation) await this.#held.hold(POLL_MS, key)
    } else if (!generation) {
      if (generation === 0 && !this.#isFree(key)) await this.#held.hold(POLL_MS, key)
      await this.#change(key, async () => {
        if (this.#isAttached(caller) || !this.#isFree(key) || !isWanted()) return
        for (const lapsed of this.#consumers.get(key)?.members ?? []) this.#leases.end(lapsed)
        await this.#join(peer, caller, call, true)
        this.#leases.renew(member, isWanted)
      })
    }
    this.#term.checkLeading()
    if (!this.#isAttached(caller)) return generation ? this.#fenced(call) : { generation: 0 }
    const { generation: current, entries } = this.#consumers.get(key)!
    if (current === generation) return { generation }
    return { generation: current, entries: encodeEntries(entries.entries().map(([key, value]) => ({ key, value }))) }
  }

  renew(peer: string, call: CallOf<'renew'>, isWanted: () => boolean): void {
    const member = memberKey(peer, call.member)
    if (this.#leases.hasCalled(member)) this.#leases.renew(member, isWanted)
  }

  #noteUse({ key, member }: Caller): void {
    const now = this.#term.logTime()
    if (now - lastUseOf(this.#consumers.get(key)!) < USED_MS) return
    const changes = [{ key: USED_KEY, value: encodeCursor(now, undefined) }]
    this.#term.commit({ kind: 'save', consumer: key, member, changes }).catch(() => {})
  }

  async #fenced({ agent, name }: MemberCall): Promise<never> {
    await this.#term.confirm()
    const problem = `Another process has taken over or deleted the subscription "${name}" of agent "${agent}"`
    throw new MeshError(
      'ERR_FENCED',
      `${problem}, because this one was out of contact. Subscribe again to wait for it.`
    )
  }

  async save(peer: string, call: CallOf<'save'>, body: Uint8Array): Promise<void> {
    const caller = this.#identify(peer, call)
    if ((call as ConsumerName).queue !== undefined)
      throw new MeshError('ERR_FORBIDDEN', "Only the leader writes a queue group's entries.")
    if (!this.#isAttached(caller)) return this.#fenced(call)
    const changes = decodeEntries(body).filter(({ key }) => key !== OWNERS)
    const consumer = this.#consumers.get(caller.key)!
    const { entries, entryBytes } = consumer
    // A key that is repeated in the call counts each time.
    const growth = changes.reduce(
      (sum, { key, value }) => sum + Math.max(0, entrySize(key, value) - entrySize(key, entries.get(key))),
      0
    )
    const total = this.#term.state.table.entryBytes
    const isOver = growth > 0 && total + growth > MAX_TOTAL_ENTRY_BYTES
    const own = isOver ? this.#positionsOf(payerOfConsumer(consumer)).reduce((sum, one) => sum + one.entryBytes, 0) : 0
    if (growth > 0 && (entryBytes + growth > MAX_ENTRY_BYTES || !fitsShare(MAX_TOTAL_ENTRY_BYTES, total, own, growth)))
      throw new MeshError('ERR_OVERLOADED', `The control plane has no room for more positions of "${call.name}".`)
    await this.#term.commit({ kind: 'save', consumer: caller.key, member: caller.member, changes })
    if (!this.#isAttached(caller)) return this.#fenced(call)
  }

  /** Returns the consumer of which the caller is a member. Throws `ERR_FENCED` if there is none. */
  async heldBy(peer: string, call: MemberCall): Promise<Consumer> {
    const caller = this.#identify(peer, call)
    return this.#isAttached(caller) ? this.#consumers.get(caller.key)! : this.#fenced(call)
  }

  async pull(peer: string, call: CallOf<'pull'>, isWanted: () => boolean): Promise<PullReply> {
    const caller = this.#identify(peer, call)
    const { key, member } = caller
    if (this.#released.has(member)) throw new MeshError('ERR_ABORTED', 'The subscription is closed.')
    const { gap: startGap, ...start } = await this.#startOf(caller, call)
    if (!this.#isAttached(caller) || this.#changing.has(key)) {
      await this.#change(key, async () => {
        if (!this.#isAttached(caller)) await this.#join(peer, caller, call, call.durable, start)
        this.#leases.renew(member, isWanted)
      })
    }
    const consumer = this.#consumers.get(key)
    // A release may have begun meanwhile. The member would then join a queue that it has already left.
    if (!consumer?.members.has(member) || this.#released.has(member))
      throw new MeshError('ERR_ABORTED', 'The subscription is closed.')
    this.#leases.renew(member, isWanted)
    const gap = startGap ?? (call.acknowledges ? this.#expired.gapFor(member, call.session === 0, consumer) : undefined)
    const reply = await this.#queueOf(consumer).pull(key, peer, call)
    return gap === undefined ? reply : { ...reply, gap }
  }

  /**
   * Where the group starts if it is new. There is a gap if the member's cursor belongs to a log that was replaced, or if
   * another member has started the group after it.
   */
  async #startOf(
    caller: Caller,
    { after, run = 0, since, session, owed }: CallOf<'pull'>
  ): Promise<Start & { gap?: Gap | undefined }> {
    const { state, confirm } = this.#term
    const { log } = state.table
    const consumer = this.#consumers.get(caller.key)
    if (after === undefined || (session === 0 && consumer !== undefined && !owed)) return {}
    if (log.continues({ after, run })) {
      const isJoining = session === 0 || !this.#isAttached(caller)
      const messages = consumer && isJoining ? this.reports.skipped(consumer, after) : 0
      return messages > 0 ? { gap: { reason: 'late-member', messages } } : { after, since }
    }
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
    await queue.report(key, peer, call.member, report)
  }

  #queueOf(consumer: Consumer): SharedQueue {
    const known = this.#queues.get(consumer.key)
    if (known !== undefined) return known
    const group = this.#groupOf(consumer)
    const isSettled = ({ members }: Consumer): boolean =>
      this.#inherited.size === 0 || !members.values().some((one) => this.#inherited.has(one))
    const running = group.find(({ key }) => this.#queues.has(key))
    const queue = running ? this.#queues.get(running.key)! : new SharedQueue(this.#term, consumer.queue, isSettled)
    for (const position of group.filter(({ key }) => !this.#queues.has(key))) {
      queue.positions.add(position)
      this.#queues.set(position.key, queue)
    }
    this.#dispatchers.add(queue)
    return queue
  }

  async release(peer: string, call: CallOf<'release'>): Promise<void> {
    const caller = this.#identify(peer, call)
    const { key, member } = caller
    const { owners, commit } = this.#term
    this.#released.add(member)
    await this.#change(key, async () => {
      const consumer = this.#consumers.get(key)
      if (consumer === undefined) return
      // A member that attached before the rules is not recorded yet.
      const joined = this.#isAttached(caller) ? owners.joined(peer, call.agent, consumer, false) : undefined
      if (joined !== undefined) await commit({ kind: 'save', consumer: key, member, changes: ownerEntries(joined) })
      const forget = call.forget && owners.mayDelete(peer, consumer) && !this.#isNeededByWider(consumer)
      if (forget) await this.#detachLapsed(key)
      if (this.#isAttached(caller) || forget) await this.#detach(caller, false, forget)
    })
    if (!call.forget || call.queue !== undefined || !this.#consumers.has(key)) return
    this.#checkOwner(peer, key, 'mayDelete')
    const problem = `The subscription "${call.name}" of agent "${call.agent}" is open in another process.`
    throw new MeshError('ERR_ALREADY_REGISTERED', `${problem} Close it there before you delete it.`)
  }

  /** The log has no section for a declaration, so a member attaches, saves a subscription's first cursor and detaches. */
  async declare(peer: string, call: CallOf<'declare'>): Promise<DeclareReply> {
    this.#checkManager(peer, call)
    const { state, owners, admission, commit, confirm } = this.#term
    const [key, member] = [consumerKey(call), `${peer} declaring`]
    let start: number | undefined
    await this.#change(key, async () => {
      const consumer = this.#consumers.get(key)
      // A publisher declares its workers' group at each start.
      if (call.queue === undefined || !admission.allows('publish', peer, call.pattern)) this.#checkOwner(peer, key)
      if (consumer?.durable && consumer.pattern === call.pattern) return confirm()
      const { head, run } = state.table.log
      if (consumer === undefined) start = Math.min(call.after ?? head, head)
      const ownership = consumer ? undefined : owners.declared(peer, call.agent, call.pattern)
      const commits = [this.#attach({ key, member }, call, true, { after: start, since: call.since }, ownership)]
      if (call.queue === undefined) {
        const value = encodeCursor(start!, { sequence: '', index: run, checksum: call.since ?? 0 })
        const changes = [{ key: cursorKey(call.agent, call.name, REPLICATED_LOG), value }]
        commits.push(commit({ kind: 'save', consumer: key, member, changes }))
      }
      await Promise.all([...commits, commit({ kind: 'detach', consumer: key, member, forget: false })])
    })
    const declared = this.#consumers.get(key)
    if (declared && this.#groupOf(declared).some((one) => this.#queues.has(one.key))) this.#queueOf(declared)
    return { created: start !== undefined }
  }

  /** Resolves with whether the consumer existed. */
  async delete(peer: string, call: CallOf<'delete'>): Promise<boolean> {
    this.#checkManager(peer, call)
    const key = consumerKey(call)
    let exists = false
    await this.#change(key, async () => {
      await this.#term.confirm()
      const consumer = this.#consumers.get(key)
      if (consumer?.pattern !== call.pattern || (call.name !== '' && call.name !== consumer.name)) return
      this.#checkOwner(peer, key, 'mayDelete')
      exists = true
      await this.#detachLapsed(key)
      const [holder] = consumer.members
      if (holder === undefined) return this.#detach({ key, member: '' }, false, true)
      const problem = `The position is held by a subscription on ${peerOf(holder)}.`
      throw new MeshError('ERR_ALREADY_REGISTERED', `${problem} Close its subscriptions before you delete it.`)
    })
    return exists
  }

  async #detachLapsed(key: string): Promise<void> {
    const lapsed = [...(this.#consumers.get(key)?.members ?? [])].filter((member) => this.#leases.hasLapsed(member))
    await Promise.all(lapsed.map((member) => this.#detach({ key, member }, true)))
  }

  /** A subscription's holder stays attached after its lease, so that it can continue if no other has come. */
  tick(): void {
    for (const queue of this.#dispatchers) {
      if (queue.isAbandoned) this.#close(queue)
      else queue.tick()
    }
    this.#held.wake((key) => this.#isFree(key))
    for (const consumer of this.#consumers.values()) {
      const { key, queue, members } = consumer
      if (isExpiredBacklog(consumer)) this.#expired.expire(consumer)
      if (queue === '' || this.#changing.has(key)) continue
      if (members.values().some((member) => this.#leases.hasLapsed(member)))
        this.#change(key, () => this.#detachLapsed(key)).catch(() => {})
      else if (members.size === 0) this.#expire(consumer)
    }
  }

  #expire(consumer: Consumer): void {
    const { state, logTime, extend, limits, emit } = this.#term
    const { key, queue, durable, changedAt } = consumer
    const isNeedless = isReservation(consumer) && isTakenOver(state.table, consumer)
    const isKept = durable || logTime() - changedAt < extend(limits.queue.retention) || this.#isNeededByWider(consumer)
    if (isKept && !isNeedless) return
    const messages = isNeedless ? 0 : this.reports.unfinished(consumer).lag
    this.#change(key, async () => {
      const recorded = messages > 0 ? this.#term.commit(...this.#expired.record(consumer, messages)) : undefined
      await Promise.all([recorded, this.#detach({ key, member: '' }, false, true)])
      if (messages > 0) emit({ kind: 'queue-dropped', queue, reason: 'no-members', messages })
    }).catch(() => {})
  }

  #removePosition(key: string): void {
    const queue = this.#queues.get(key)
    this.#queues.delete(key)
    queue?.positions.delete(key)
    if (queue?.positions.windows.size === 0) this.#close(queue)
  }

  #close(queue: SharedQueue): void {
    queue.stop()
    this.#dispatchers.delete(queue)
    for (const key of queue.positions.windows.keys()) this.#queues.delete(key)
  }

  stored(): void {
    for (const queue of this.#dispatchers) queue.fill()
  }

  /** The positions that hold the log: the durable ones, and those of a group with members unless it is at most once. */
  holders(): Iterable<Consumer> {
    const isHeld = ({ key, members }: Consumer): boolean => members.size > 0 && !this.#queues.get(key)?.isAtMostOnce
    return this.#consumers.values().filter((consumer) => consumer.durable || isHeld(consumer))
  }

  /** The publications that each queue group has not finished. */
  backlogs(): [queue: string, messages: number][] {
    const queues = this.#consumers.values().filter(({ queue }) => queue !== '')
    return Array.from(queues, (consumer) => [consumer.queue, this.reports.unfinished(consumer).lag])
  }

  /** Covers the queue groups that have had a member recently. */
  statuses(): [queue: string, status: QueueGroupStatus][] {
    return Array.from(this.#dispatchers, (shared) => [shared.queue, shared.status()])
  }

  stop(): void {
    this.#held.stop()
    for (const queue of this.#dispatchers) this.#close(queue)
  }
}

function payerOfConsumer(consumer: Consumer): string {
  return payerOf(ownershipOf(consumer).names, agentOf(consumer), consumer.pattern)
}

function otherPattern(pattern: string): MeshError {
  const problem = `name: this durable subscription already exists with the pattern "${pattern}".`
  return new MeshError('ERR_CONFIG', `${problem} Use that pattern or another name.`)
}
