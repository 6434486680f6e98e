/** The table of local agent instances. It authorizes incoming messages and requests and picks an instance for each. */

import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { HandlerKind } from '../../../protocols/jobs/operations.ts'
import { RESERVATION_INSTANCE } from '../../../protocols/jobs/reservation.ts'
import type { Inbox } from '../../agent/inbox.ts'
import type { RunHistory } from '../../agent/run-history.ts'
import type { SlotOffers } from '../../agent/slot-offers.ts'
import { affinityKeyOf, isCall, isMovable, type WorkItem } from '../../agent/work-item.ts'
import { affinity, hashText, memberHash } from '../../base/core/hash.ts'
import type { Coordinator } from '../../base/ports.ts'
import type { Inbound } from '../../messaging/inbound.ts'
import type { ServedCall } from '../../messaging/served-call.ts'
import { noAgentError } from '../../routing/errors.ts'
import type { InboundAuthorizer } from '../../security/authorization/inbound-authorizer.ts'
import type { AgentStats } from '../../telemetry/agent-metrics.ts'
import type { LoadShedder } from './load-shedder.ts'

export interface LocalAgent {
  readonly name: string
  readonly instance: string
  readonly inbox: Inbox
  /** Set if a consensus group holds its state and delivery log. */
  readonly coordinator?: Coordinator | undefined
  usesLocalState?(): boolean
}

type Gate = Pick<InboundAuthorizer, 'defers' | 'refusal' | 'leaderRefusal' | 'permits'>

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
  readonly #self: string
  readonly #limit: number
  readonly #shedder: Pick<LoadShedder, 'level' | 'refuses'>
  readonly #lost: (inbound: Inbound, error: MeshError) => void
  readonly #gate: Gate
  readonly #offers: SlotOffers | undefined
  readonly #history: RunHistory | undefined
  #size = 0
  #cursor = 0

  /** `lost` reports an at-most-once message that no agent gets. The default `gate` admits everything. */
  constructor(
    self: string,
    limit: number,
    shedder: Pick<LoadShedder, 'level' | 'refuses'> = NEVER_OVERLOADED,
    lost: (inbound: Inbound, error: MeshError) => void = () => {},
    gate: Gate = OPEN,
    offers?: SlotOffers,
    history?: RunHistory
  ) {
    this.#history = history
    this.#offers = offers
    this.#gate = gate
    this.#shedder = shedder
    this.#lost = lost
    this.#self = self
    this.#limit = limit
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
    if (this.#size >= this.#limit)
      throw new MeshError('ERR_LIMIT', `This node has reached its limit of ${this.#limit} agents. Raise limits.agents.`)
    const group = this.#groups.get(agent.name)
    const entry = { agent, hash: memberHash(this.#self, agent.instance) }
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
    else if (!this.#gate.defers('send', inbound, this.deliver)) this.admit(inbound)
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
    const refusal = this.#gate.refusal('send', inbound)
    const undecoded = (inbound.message as WireMessage).refusal
    if (refusal !== undefined) inbound.refuse(refusal)
    else if (undecoded === undefined) this.accept(inbound)
    else {
      if (inbound.timeout === undefined) this.#lost(inbound, undecoded)
      inbound.refuse(undecoded)
    }
  }

  /** Delivers a message that has already passed the gate, such as a redirected one. */
  readonly accept = (inbound: Inbound): void => {
    if (inbound.attempt > 1 && (this.#history?.adopt(inbound) || this.#retryElsewhere(inbound))) return
    if (this.#offers?.intercept(inbound)) return
    const agent = this.#pick(inbound)
    if (agent === undefined) {
      if (this.#offers?.giveBackFromClosed(inbound)) return
      const gone = noAgentError(inbound.target)
      if (inbound.timeout === undefined) this.#lost(inbound, gone)
      inbound.refuse(gone)
      return
    }
    const error = this.#shedder.level > 0 ? this.#refuses(inbound) : undefined
    if (error === undefined) agent.inbox.deliver(inbound)
    else inbound.refuse(error)
  }

  /** Gives a message that one local instance has failed to another, even a busy one. */
  #retryElsewhere(inbound: Inbound): boolean {
    const failedBy = this.#history?.failedBy(inbound) ?? []
    if (failedBy.length === 0 || !isMovable(inbound)) return false
    const [queue] = this.#queuesFor(inbound)
      .filter((one) => one.takesReservations && one.hung === undefined && !failedBy.includes(one))
      .sort((a, b) => b.capacity - a.capacity)
    queue?.pushOffered(inbound, true)
    return queue !== undefined
  }

  #queuesFor(item: WorkItem): NonNullable<ReturnType<Inbox['queueFor']>>[] {
    const kind = item.message.guarantee?.job && this.kindForJob(item)
    return (this.#groups.get(item.target) ?? []).flatMap(({ agent }) => agent.inbox.queueFor(item, kind) ?? [])
  }

  readonly serve = (call: ServedCall): void => {
    const reserves = call.instance === RESERVATION_INSTANCE
    const action = reserves && call.message.routing?.pattern === 'point-to-point' ? 'send' : 'request'
    if (this.#gate.defers(action, call, this.serve)) return
    // A leader reserves for the jobs of many submitters. Each job is judged when it arrives.
    const isLeader = reserves && call.message.guarantee?.job !== undefined
    const refusal =
      (isLeader ? this.#gate.leaderRefusal(call.peer) : this.#gate.refusal(action, call)) ??
      (call.message as WireMessage).refusal
    if (refusal !== undefined) call.fail(refusal)
    else if (reserves) this.#reserve(call)
    else if (!this.#offers?.intercept(call)) this.#serve(call)
  }

  permits(item: WorkItem, type: string): boolean {
    return this.#gate.permits(isCall(item) ? 'request' : 'send', item, type)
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
    else this.#offers?.reserve(call, working)
  }

  #serve(call: ServedCall): void {
    const agent = this.#pick(call)
    if (agent === undefined) {
      if (!this.#offers?.giveBackFromClosed(call)) call.fail(noAgentError(call.target))
      return
    }
    const error = this.#shedder.level > 0 ? this.#refuses(call) : undefined
    if (error === undefined) agent.inbox.serve(call)
    else call.fail(error)
  }

  #refuses({ target, peer, message }: Inbound | ServedCall): MeshError | undefined {
    return this.#shedder.refuses(target, peer, message.routing?.priority)
  }

  #pick(item: WorkItem): LocalAgent | undefined {
    const { target, instance, message } = item
    const group = this.#groups.get(target)
    if (group === undefined) return undefined
    if (instance !== undefined) return group.find(({ agent }) => agent.instance === instance)?.agent
    if (group.length === 1) return group[0]?.agent
    const agent = this.#among(group, affinityKeyOf(item))
    // A total order stays with one instance, whatever the types of its messages.
    if (agent?.inbox.queueFor(item) !== undefined || message.guarantee?.ordering === 'total') return agent
    const capable = group.filter((entry) => entry.agent.inbox.queueFor(item) !== undefined)
    return this.#among(capable, affinityKeyOf(item)) ?? agent
  }

  #among(group: readonly Entry[], key: string | undefined): LocalAgent | undefined {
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

const OPEN: Gate = {
  defers: () => false,
  refusal: () => undefined,
  leaderRefusal: () => undefined,
  permits: () => true
}
const NEVER_OVERLOADED = { level: 0, refuses: () => undefined }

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
