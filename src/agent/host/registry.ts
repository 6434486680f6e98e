/** The table of local agent instances. It authorizes incoming messages and requests and picks an instance for each. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { QUERY_INSTANCE } from '../../../protocols/jobs/handler-report.ts'
import type { HandlerKind } from '../../../protocols/jobs/operations.ts'
import { RESERVATION_INSTANCE } from '../../../protocols/jobs/reservation.ts'
import { affinity, hashText, memberHash } from '../../base/core/hash.ts'
import type { Coordinator } from '../../base/ports.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { noAgentError } from '../../routing/errors.ts'
import type { InboundAuthorizer } from '../../security/authorization/inbound-authorizer.ts'
import type { ProtectionGate } from '../../security/protection-gate.ts'
import type { AgentStats } from '../../telemetry/agent-metrics.ts'
import type { Inbox } from '../handlers/inbox.ts'
import type { RunHistory } from '../handlers/run-history.ts'
import type { SlotOffers } from '../handlers/slot-offers.ts'
import { affinityKeyOf, isCall, isMovable, reject, type WorkItem } from '../work-item.ts'
import type { LoadShedder } from './load-shedder.ts'

export interface LocalAgent {
  readonly name: string
  readonly instance: string
  readonly inbox: Inbox
  /** Set if a consensus group holds its state and delivery log. */
  readonly coordinator?: Coordinator | undefined
  usesLocalState?(): boolean
}

export interface RegistryComponents {
  readonly self: string
  /** The maximum number of instances. */
  readonly limit: number
  readonly shedder: LoadShedder
  readonly protection: ProtectionGate
  readonly gate: InboundAuthorizer
  readonly offers: SlotOffers
  readonly history: RunHistory
  /** Reports an at-most-once message that no agent gets. */
  dropped(inbound: Inbound, error: unknown): void
}

interface Entry {
  readonly agent: LocalAgent
  readonly hash: number
}

/**
 * Instances compared per message. Comparing all 200 of a large pool took 34 µs, and two choices already balance well
 * (Mitzenmacher, 2001).
 */
const MAX_COMPARED = 8

/**
 * A message without a key goes to the least busy of the next few instances. A keyed message goes to its rendezvous
 * owner. The sender picked this node with the same hashes, so the owner is the same mesh-wide, even if the sender knows
 * only some of this node's instances.
 */
export class AgentRegistry {
  /** Takes the replicated jobs that arrive, and passes them to `admit` or `serve` when they may run. */
  onJob: ((inbound: Inbound) => void) | undefined
  readonly #groups = new Map<string, Entry[]>()
  readonly #components: RegistryComponents
  #size = 0
  #cursor = 0

  constructor(components: RegistryComponents) {
    this.#components = components
  }

  get size(): number {
    return this.#size
  }

  has(name: string): boolean {
    return this.#groups.has(name)
  }

  *groups(): Iterable<readonly [name: string, agents: readonly LocalAgent[]]> {
    for (const [name, group] of this.#groups) yield [name, group.map(({ agent }) => agent)]
  }

  /** One instance of an agent, for what all its instances on this node share. */
  first(name: string): LocalAgent | undefined {
    return this.#groups.get(name)?.[0]?.agent
  }

  inboxOf(name: string, instance: string): Inbox | undefined {
    return this.#groups.get(name)?.find(({ agent }) => agent.instance === instance)?.agent.inbox
  }

  /** The metrics shared by the instances of a name, if it has any. */
  workOf(name: string): AgentStats | undefined {
    return this.first(name)?.inbox.work
  }

  *[Symbol.iterator](): Iterator<LocalAgent> {
    for (const group of this.#groups.values()) for (const { agent } of group) yield agent
  }

  add(agent: LocalAgent): void {
    const { self, limit } = this.#components
    if (this.#size >= limit)
      throw new MeshError('ERR_LIMIT', `This node has reached its limit of ${limit} agents. Raise limits.agents.`)
    const group = this.#groups.get(agent.name)
    const entry = { agent, hash: memberHash(self, agent.instance) }
    if (group === undefined) this.#groups.set(agent.name, [entry])
    else group.push(entry)
    this.#size++
  }

  remove(agent: LocalAgent): void {
    const group = this.#groups.get(agent.name)
    const at = group?.findIndex((entry) => entry.agent === agent) ?? -1
    if (group === undefined || at < 0) return
    group.splice(at, 1)
    if (group.length === 0) this.#groups.delete(agent.name)
    this.#size--
  }

  readonly deliver = (inbound: Inbound): void => {
    if (inbound.message.guarantee?.job !== undefined) this.onJob?.(inbound)
    else if (!this.#components.gate.defers('send', inbound, this.deliver)) this.admit(inbound)
  }

  /** A replicated job has arrived whose run is here already, so it goes to no handler. */
  absorbed(inbound: Inbound): void {
    this.#components.offers.absorbed(inbound)
  }

  /** The kind of handler that runs a replicated job. It is the same for all instances on this node. */
  kindForJob({ target, message }: WorkItem): HandlerKind {
    for (const { agent: local } of this.#groups.get(target) ?? []) {
      const kind = local.inbox.kindForJob(message)
      if (kind !== undefined) return kind
    }
    return 'receive'
  }

  /** Delivers a message if the gate lets it pass. */
  admit(inbound: Inbound): void {
    const refusal = this.#refusal('send', inbound)
    const undecoded = (inbound.message as WireMessage).refusal
    if (refusal !== undefined) inbound.refuse(refusal)
    else if (undecoded === undefined) this.accept(inbound)
    else reject(this.#components, inbound, undecoded)
  }

  /** Protection is checked first, so that authorization knows which claims are verified. */
  #refusal(action: 'send' | 'request', item: WorkItem): MeshError | undefined {
    return this.#components.protection.refusal(item) ?? this.#components.gate.refusal(action, item)
  }

  /** Delivers a message that has already passed the gate, such as a redirected one. */
  readonly accept = (inbound: Inbound): void => {
    const { history, offers } = this.#components
    if (inbound.attempt > 1 && (history.adopt(inbound) || this.#retryElsewhere(inbound))) return
    if (offers.intercept(inbound)) return
    const agent = this.#pick(inbound)
    if (agent === undefined) {
      if (!offers.giveBackFromClosed(inbound)) reject(this.#components, inbound, noAgentError(inbound.target))
      return
    }
    const error = this.#overload(inbound)
    if (error === undefined) agent.inbox.deliver(inbound)
    else inbound.refuse(error)
  }

  /** Gives a message that one local instance has failed to another, even a busy one. */
  #retryElsewhere(inbound: Inbound): boolean {
    const failedBy = this.#components.history.failedBy(inbound)
    if (failedBy.length === 0 || !isMovable(inbound)) return false
    const [queue] = this.#queuesFor(inbound)
      .filter((one) => one.takesReservations && one.hung === undefined && !failedBy.includes(one))
      .sort((a, b) => b.capacity - a.capacity)
    queue?.pushOffered(inbound, true)
    return queue !== undefined
  }

  #queuesFor(item: WorkItem): NonNullable<ReturnType<Inbox['queueFor']>>[] {
    const kind = item.message.guarantee?.job && this.kindForJob(item)
    const group = withoutEjected(this.#groups.get(item.target) ?? [], item)
    return group.flatMap(({ agent }) => agent.inbox.queueFor(item, kind) ?? [])
  }

  readonly serve = (call: ServedCall): void => {
    // Reservations and queries are judged like the items for which they stand.
    const standsIn = call.instance === RESERVATION_INSTANCE || call.instance === QUERY_INSTANCE
    const action = standsIn && call.message.routing?.pattern === 'point-to-point' ? 'send' : 'request'
    const { gate, offers } = this.#components
    if (gate.defers(action, call, this.serve)) return
    // A leader reserves for the jobs of many submitters. Each job is judged when it arrives.
    const isLeader = standsIn && call.message.guarantee?.job !== undefined
    const refusal =
      (isLeader ? gate.leaderRefusal(call.peer) : this.#refusal(action, call)) ?? (call.message as WireMessage).refusal
    if (refusal !== undefined) call.fail(refusal)
    else if (call.instance === QUERY_INSTANCE) offers.report(call, this.#queuesFor(call))
    else if (standsIn) this.#reserve(call)
    else if (!offers.intercept(call)) this.#serve(call)
  }

  permits(item: WorkItem, type: string): boolean {
    return this.#components.gate.permits(isCall(item) ? 'request' : 'send', item, type)
  }

  /** The number of instances of an agent on this node. */
  count(name: string): number {
    return this.#groups.get(name)?.length ?? 0
  }

  /** An instance has joined. An agent that was a pool already is balanced by its reservations. */
  rebalance(name: string): void {
    if (this.count(name) <= 2) for (const { agent } of this.#groups.get(name) ?? []) agent.inbox.rebalance()
  }

  #reserve(call: ServedCall): void {
    const open = this.#queuesFor(call).filter((queue) => queue.takesReservations)
    const working = open.filter((queue) => queue.hung === undefined)
    if (working.length === 0 && open.length > 0) call.fail(open[0]!.hung)
    else this.#components.offers.reserve(call, working)
  }

  #serve(call: ServedCall): void {
    const agent = this.#pick(call)
    if (agent === undefined) {
      if (!this.#components.offers.giveBackFromClosed(call)) call.fail(noAgentError(call.target))
      return
    }
    const error = this.#overload(call)
    if (error === undefined) agent.inbox.serve(call)
    else call.fail(error)
  }

  #overload(item: WorkItem): MeshError | undefined {
    const { shedder } = this.#components
    return shedder.level === 0 ? undefined : shedder.refuses(item)
  }

  #pick(item: WorkItem): LocalAgent | undefined {
    const { target, instance, message } = item
    const group = this.#groups.get(target)
    if (group === undefined) return undefined
    if (instance !== undefined) return group.find(({ agent }) => agent.instance === instance)?.agent
    if (group.length === 1) return group[0]?.agent
    const agent = this.#pickInstance(group, affinityKeyOf(item))
    if (agent?.inbox.isEjected(message.type) && affinityKeyOf(item) === undefined)
      return this.#idlest(withoutEjected(group, item))
    // A total order stays with one instance, whatever the types of its messages.
    if (agent?.inbox.queueFor(item) !== undefined || message.guarantee?.ordering === 'total') return agent
    const capable = group.filter((entry) => entry.agent.inbox.queueFor(item) !== undefined)
    return this.#pickInstance(capable, affinityKeyOf(item)) ?? agent
  }

  #pickInstance(group: readonly Entry[], key: string | undefined): LocalAgent | undefined {
    return key === undefined ? this.#idlest(group) : ownerOf(key, group)
  }

  #idlest(group: readonly Entry[]): LocalAgent | undefined {
    let best: LocalAgent | undefined
    let least = Number.POSITIVE_INFINITY
    const cursor = this.#cursor++
    const compared = Math.min(group.length, MAX_COMPARED)
    for (let i = 0; i < compared && least > 0; i++) {
      const { agent } = group[(cursor + i) % group.length]!
      const { pending } = agent.inbox
      if (pending >= least) continue
      best = agent
      least = pending
    }
    return best
  }
}

/** Leaves out the ejected instances, unless no other handles the item's type. */
function withoutEjected(group: readonly Entry[], item: WorkItem): readonly Entry[] {
  const isEjected = ({ agent }: Entry): boolean => agent.inbox.isEjected(item.message.type)
  if (group.length < 2 || !group.some(isEjected)) return group
  const others = group.filter((entry) => !isEjected(entry) && entry.agent.inbox.queueFor(item) !== undefined)
  return others.length > 0 ? others : group
}

/** Rendezvous hashing among local instances. It must match the router's choice, including ties. */
function ownerOf(key: string, group: readonly Entry[]): LocalAgent | undefined {
  const hash = hashText(key)
  let best: LocalAgent | undefined
  let highest = -1
  for (const { agent, hash: member } of group) {
    const score = affinity(hash, member)
    if (score > highest || (score === highest && best !== undefined && agent.instance < best.instance)) {
      best = agent
      highest = score
    }
  }
  return best
}
