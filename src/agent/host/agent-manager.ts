/** Creates, registers and closes a node's agents. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { durationsOf, MAX_ANNOUNCED_OPERATIONS } from '../../../protocols/jobs/operations.ts'
import { pipelineOf } from '../../../protocols/pipeline/constants.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { withDeadline } from '../../base/deadline.ts'
import type { Limits } from '../../base/limits.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import type { TimerQueue } from '../../base/timer-queue.ts'
import { awaitVoters } from '../../consensus/control-plane/await-voters.ts'
import type { GroupComponents } from '../../consensus/group.ts'
import type { ConsensusGroups } from '../../consensus/groups.ts'
import type { Catalog } from '../../contracts/catalog.ts'
import { type CompiledContract, compile } from '../../contracts/define.ts'
import { notificationCheck } from '../../contracts/job-values.ts'
import type { AgentContract } from '../../contracts/types.ts'
import type { DeliveryEvent } from '../../delivery/events.ts'
import type { Directory } from '../../directory/types.ts'
import type { Membership } from '../../membership/types.ts'
import { checkWait, checkWaitKeys } from '../../messaging/options/options.ts'
import { type Protect, Templates } from '../../messaging/options/templates.ts'
import type { MessageBuilder } from '../../messaging/outgoing/message-builder.ts'
import type { Origin } from '../../messaging/source.ts'
import { sourceOf } from '../../messaging/source.ts'
import type { WaitOptions } from '../../messaging/types.ts'
import { candidateKey } from '../../routing/core/placed-names.ts'
import type { Router } from '../../routing/core/router.ts'
import type { AgentChange } from '../../routing/events.ts'
import type { PlacedHosts } from '../../routing/placed-hosts.ts'
import { agentKey, type RouteSync } from '../../routing/route-sync.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import type { DelegateHolder, DelegateOptions } from '../../security/authorization/delegate.ts'
import type { ProtectionGate } from '../../security/protection-gate.ts'
import type { Store } from '../../storage/types.ts'
import type { AgentMetrics } from '../../telemetry/agent-metrics.ts'
import type { Tracer } from '../../telemetry/types.ts'
import { Agent } from '../agent.ts'
import type { AgentNode } from '../agent-port.ts'
import type { AgentEvent } from '../events.ts'
import type { ActiveHandlers } from '../handlers/active-handlers.ts'
import type { ReceiveContext } from '../handlers/context.ts'
import type { ExternalSlots } from '../handlers/handler-queue.ts'
import { Inbox, type InboxHost } from '../handlers/inbox.ts'
import { HandlerRecorder } from '../handlers/recorder.ts'
import type { SlotOffers } from '../handlers/slot-offers.ts'
import { unstoredStepReporter } from '../handlers/steps.ts'
import { PlacedAgent } from '../placement/placed-agent.ts'
import { AgentStateStore } from '../state/state.ts'
import { ReplicatedStateBackend, type StateBackend } from '../state/state-backend.ts'
import type { StoredStates } from '../state/stored-states.ts'
import type { AgentHandlers } from '../types.ts'
import { checkHandlers, checkName, groupOf, installHandlers, isEnabled } from './handlers.ts'
import type { LoadShedder } from './load-shedder.ts'
import type { LocalStateMonitor } from './local-state-monitor.ts'
import { type MailboxComponents, mailboxHost } from './mailboxes.ts'
import type { AgentRegistry, LocalAgent } from './registry.ts'

export interface AgentManagerComponents extends MailboxComponents {
  self: string
  clock: Clock
  rng: RandomSource
  membership: Membership
  directory: Pick<Directory, 'provide' | 'provided' | 'withdraw'>
  catalog: Catalog
  registry: AgentRegistry
  router: Pick<Router, 'group'>
  routeSync: RouteSync
  placedHosts: Pick<PlacedHosts, 'announce'>
  messageBuilder: MessageBuilder
  timerQueue: TimerQueue<ReceiveContext>
  handling: ActiveHandlers
  offers: SlotOffers
  /** The state backend of agents that are not coordinated. */
  state: () => StateBackend
  store: () => Store
  consensus: Pick<ConsensusGroups, 'coordinator' | 'withGroup' | 'groupFor'>
  limits: Limits
  /** `protect` applies to this node's agents, and `protectProxy` to external clients. */
  protect: Protect
  protectProxy: Protect
  protection: Pick<ProtectionGate, 'revocation'>
  shedder: LoadShedder
  localState: LocalStateMonitor
  states: Pick<StoredStates, 'review' | 'version'>
  work: AgentMetrics
  node: AgentNode
  emit: (event: AgentChange | AgentEvent | DeliveryEvent) => void
  authority: Pick<Authorizer, 'mayHost' | 'roles' | 'refusalOfOwn'>
  tracer: Tracer
}

/** How long a drain waits for peers to confirm that its agents are withdrawn. A dead peer never does. */
const WITHDRAW_TIMEOUT_MS = 1_000

interface Hosted extends LocalAgent {
  /** The name of the consensus group that holds its delivery log. */
  readonly coordinated: string | undefined
  /** Set for a placed agent, which is active only while it is assigned to this node. */
  placed: PlacedAgent | undefined
  /** The version of its entry as a candidate, until that is withdrawn. */
  offer?: number | undefined
  unwatchState?: () => void
}

/** Bounds the cached attribute sets of an instance's replies, because callers choose the types of a catch-all handler. */
const MAX_REPLY_TYPES = 1_024

/** Keeps the local registry, the membership record and the directory in step with the node's agents. */
export class AgentManager {
  readonly #components: AgentManagerComponents
  readonly #local = new Map<Agent, Hosted>()
  #awaitingGroup = 0

  constructor(components: AgentManagerComponents) {
    this.#components = components
  }

  /** Whether a registration waits for the control plane. */
  get awaitsGroup(): boolean {
    return this.#awaitingGroup > 0
  }

  async register(
    given: string | AgentContract,
    handlers: AgentHandlers,
    wait: WaitOptions,
    slots?: ExternalSlots
  ): Promise<Agent> {
    const contract = typeof given === 'object' && given?.name !== undefined ? compile(given) : undefined
    const name = contract?.description.name ?? (given as string)
    checkName(name)
    checkWaitKeys(wait)
    const { receive, handle, coordinated, placed, signal, timeout, ...mailbox } = checkHandlers(handlers)
    let options: WaitOptions = { signal, timeout, ...wait }
    checkWait(options)
    const { registry, clock, localState, consensus, membership } = this.#components
    const instance = this.#newInstance()
    const by = isEnabled(placed) ? placed : coordinated
    if (isEnabled(by)) options = await this.#groupOpened(groupOf(by), options)
    const shared = isEnabled(by) ? consensus.coordinator(groupOf(by)) : undefined
    const backend = shared && new ReplicatedStateBackend(shared.coordinator)
    const state = new AgentStateStore(name, backend ?? this.#components.state())
    const moving = backend && localState.share(name, state, backend, shared.parts.name)
    if (moving !== undefined) await withDeadline(moving, clock, options)
    if (isEnabled(placed)) this.#checkSingleInstance(name)
    const host = { ...this.#inboxHost(name, instance, state, () => agent, contract), placed: isEnabled(placed), slots }
    const inbox = new Inbox(host, mailbox, contract)
    const agent: Agent = this.#agent(name, instance, state, inbox)
    const usesLocalState = (): boolean => localState.usesState(name)
    const local: Hosted = {
      name,
      instance,
      inbox,
      coordinated: shared?.parts.name,
      coordinator: shared?.coordinator,
      placed: undefined,
      usesLocalState
    }
    installHandlers(agent, { receive, handle })
    inbox.checkContract()
    inbox.deferStart()
    if (isEnabled(placed)) local.placed = this.#placed(local, shared!.parts)
    else registry.add(local)
    this.#local.set(agent, local)
    local.unwatchState = localState.watch(name, state, coordinated === false)
    try {
      if (local.placed === undefined) await this.#announce(local, options)
      else await withDeadline(this.#offered(local), clock, options)
      if (backend !== undefined && membership.crowded && membership.isJoined) {
        // The lookup may outlast a request. If it fails, the first use of the state repeats it and gets the error.
        await withDeadline(Promise.allSettled([state.verify?.(backend)]), clock, options)
        if (!this.#local.has(agent)) throw stoppedError()
      }
    } catch (error) {
      // The caller never gets the agent, so it cannot close it.
      void agent.close()
      throw error
    }
    inbox.registered()
    return agent
  }

  /**
   * Creates a proxy agent for an external client whose authenticated name is `name`. It can send, request, publish and
   * subscribe, but is not announced to the mesh.
   */
  proxyAgent(name: string, origin: Origin = {}): Agent {
    const instance = this.#newInstance()
    const state = new AgentStateStore(name, this.#components.state())
    const inbox = new Inbox(this.#inboxHost(name, instance, state, () => agent))
    const agent: Agent = this.#agent(name, instance, state, inbox, { source: name, ...origin })
    return agent
  }

  #newInstance(): string {
    return Buffer.from(this.#components.rng.bytes(5)).toString('hex')
  }

  delegate(agent: string, holder: DelegateHolder, options: DelegateOptions): string {
    return this.#components.node.delegate(agent, holder, options)
  }

  /** Waits until a consensus group is open on this node, and returns the rest of the wait. */
  async #groupOpened(group: unknown, wait: WaitOptions): Promise<WaitOptions> {
    const opened = (): Promise<WaitOptions> =>
      this.#components.consensus.withGroup(group, wait, async (_, rest) => rest)
    this.#awaitingGroup++
    try {
      return await (Number.isFinite(wait.timeout) ? opened() : awaitVoters(opened))
    } finally {
      this.#awaitingGroup--
    }
  }

  /** Announces an agent that is already in the registry. */
  async #announce(local: Hosted, options: WaitOptions): Promise<void> {
    const { membership, directory, clock } = this.#components
    const { name, instance, inbox } = local
    inbox.onHandler = () => void this.#publish(local)
    // The directory announces at a limited rate, so the name goes before its tags and types.
    directory.provide(name)
    const version = this.#publish(local)
    await withDeadline(membership.announced(version), clock, options)
    if (!membership.crowded) return
    const capabilities = this.#components.catalog.provided(instance)
    await withDeadline(Promise.all([directory.provided(name), capabilities]), clock, options)
  }

  /** Tells the router and the mesh which types an instance handles. Returns the version of its membership entry. */
  #publish({ name, instance, inbox, coordinated }: Hosted): number {
    const { routeSync, membership, catalog, store, authority } = this.#components
    const { operations } = inbox
    // Such an agent still serves this node. Without the report, a worker with the wrong certificate would look healthy.
    if (operations.length > 0 && authority.roles !== undefined) authority.refusalOfOwn('host', name)
    const contract = inbox.contract?.description.operations.length ? inbox.contract : undefined
    const description = inbox.describe()
    const durations = durationsOf(description.operations)
    const announcement = {
      ...(coordinated !== undefined && { coordinated }),
      ...(operations.length <= MAX_ANNOUNCED_OPERATIONS && { types: operations }),
      ...(durations.length > 0 && { durations }),
      ...(contract !== undefined && { contract: true }),
      ...(!store().durable && { ephemeral: true })
    }
    routeSync.localUp(name, instance, announcement)
    // The catalog's digest is set first, so that the version covers it. A pipeline's internal agent is not listed.
    if (pipelineOf(name) === undefined) catalog.set(instance, description, contract)
    return membership.set(agentKey(name, instance), announcement)
  }

  #unlist(instance: string, inbox: Inbox): void {
    inbox.onHandler = undefined
    this.#components.catalog.delete(instance)
  }

  /** Whether the peer is known to have registered the agent with `placed`, and is authorized to host it. */
  mayHave(name: string, peer: string): boolean {
    const { self, membership, authority } = this.#components
    if (!authority.mayHost(name, peer)) return false
    if (peer !== self) return membership.member(peer)?.entries.get(candidateKey(name))?.value !== undefined
    return this.#local.values().some((local) => local.name === name && local.placed !== undefined)
  }

  /** Whether the router has the agent on that peer. */
  isUp(name: string, peer: string): boolean {
    return this.#components.router.group(name)?.targets.has(peer) === true
  }

  /** Placement identifies only a node, so two instances on one node would be ambiguous. */
  #checkSingleInstance(name: string): void {
    if (!this.mayHave(name, this.#components.self)) return
    throw new MeshError('ERR_ALREADY_REGISTERED', `The placed agent "${name}" is already registered on this node.`)
  }

  #placed(local: Hosted, { client }: GroupComponents): PlacedAgent {
    const { self, registry, clock } = this.#components
    const { name, inbox } = local
    return new PlacedAgent({
      name,
      self,
      client,
      clock,
      inbox,
      up: () => {
        registry.add(local)
        return this.#announce(local, {})
      },
      unannounce: () => this.#confirmed(this.#unannounce(local)),
      down: () => void this.#withdraw(local),
      changed: (change, from) => this.#components.emit({ kind: 'placement-changed', agent: name, change, from }),
      recorded: (isPlaced) => this.#offer(local, isPlaced),
      mayHave: (peer) => this.mayHave(name, peer),
      isUp: (peer) => this.isUp(name, peer)
    })
  }

  /** Announces this node as a candidate for the agent, and waits for its placement to be known. */
  async #offered(local: Hosted): Promise<void> {
    this.#offer(local, true)
    await local.placed!.known
    if (local.offer !== undefined) await this.#components.membership.announced(local.offer)
  }

  #offer(local: Hosted, isPlaced: boolean): void {
    local.offer = this.#components.placedHosts.announce(candidateKey(local.name), isPlaced ? {} : { unplaced: true })
  }

  /** Returns the version of the change. */
  #withdrawOffer(local: Hosted): number {
    local.offer = undefined
    return this.#components.placedHosts.announce(candidateKey(local.name), undefined)
  }

  /** See `LocalStateMonitor.abandoned`. */
  get abandonedState(): number {
    return this.#components.localState.abandoned
  }

  /**
   * Begins a drain: returns unstarted items and withdraws the agents from the mesh. They stay registered here, because
   * running handlers may still call them. A placed agent first moves to a standby. Resolves when the peers know.
   */
  async withdrawAll(): Promise<void> {
    this.#components.localState.beginDrain()
    const all = [...this.#local.values()]
    const placed = all.filter((local) => local.placed !== undefined)
    await Promise.all([
      this.#leave(all.filter((local) => local.placed === undefined)),
      ...placed.map(async (local, index) => {
        const stays = await local.placed!.leave(() => this.#standby(local.name, index))
        await Promise.all([this.#leave([local]), stays || this.#confirmed(this.#withdrawOffer(local))])
      })
    ])
  }

  /**
   * Ends a drain: gives up the placed agents that could not move. A standby or the leader may then replace this node
   * without the failover delay, so no handler may be running. The peers also learn which agents have local state here.
   */
  async endDrain(): Promise<void> {
    const kept = [...this.#local.values()].filter(({ offer }) => offer !== undefined)
    for (const { placed } of kept) placed!.close()
    const { states } = this.#components
    states.review()
    await this.#confirmed(kept.map((local) => this.#withdrawOffer(local)).at(-1) ?? states.version)
  }

  async #leave(agents: readonly Hosted[]): Promise<void> {
    let version: number | undefined
    for (const local of agents) {
      const { inbox, placed } = local
      inbox.leave()
      version = this.#unannounce(local)
      // The messages that could not be returned run here.
      if (placed !== undefined) inbox.resume()
    }
    await this.#confirmed(version)
  }

  /** Returns the version of the change. */
  #unannounce({ name, instance, inbox }: Hosted): number {
    const { membership, directory } = this.#components
    this.#unlist(instance, inbox)
    directory.withdraw(name)
    return membership.delete(agentKey(name, instance))
  }

  async #confirmed(version: number | undefined): Promise<void> {
    if (version === undefined) return
    const { membership, clock } = this.#components
    await withDeadline(membership.announced(version), clock, { timeout: WITHDRAW_TIMEOUT_MS }).catch(() => {})
  }

  /**
   * The standby for this node's `index`-th placed agent. The newest comes first, because a rolling deployment is about
   * to stop the older ones.
   */
  #standby(name: string, index: number): string | undefined {
    const standbys = [...this.#components.membership.members()]
      .filter(({ state, record }) => state === 'alive' && this.mayHave(name, record.peer))
      .sort((a, b) => b.record.incarnation - a.record.incarnation)
    return standbys[index % standbys.length]?.record.peer
  }

  /** The inboxes that may have work. A placed agent that has moved away finishes its work outside the registry. */
  *inboxes(): Generator<Inbox> {
    for (const { inbox } of this.#components.registry) yield inbox
    for (const { name, inbox, placed } of this.#local.values()) {
      if (placed !== undefined && !this.#components.registry.has(name)) yield inbox
    }
  }

  /** Closes all agents. Peers already know that the node is leaving. */
  stop(): void {
    for (const agent of this.#local.keys()) void agent.close({ drain: false })
  }

  async #close(agent: Agent): Promise<void> {
    const local = this.#local.get(agent)
    if (local === undefined) return
    this.#local.delete(agent)
    local.unwatchState?.()
    if (local.placed === undefined) return this.#withdraw(local)
    local.placed.close()
    const version = this.#withdrawOffer(local)
    await this.#components.membership.announced(version).catch(() => {})
  }

  async #withdraw(local: LocalAgent): Promise<void> {
    const { registry, routeSync, membership, directory } = this.#components
    const { name, instance } = local
    registry.remove(local)
    this.#unlist(instance, local.inbox)
    routeSync.localDown(name, instance)
    if (!registry.has(name)) directory.withdraw(name)
    const version = membership.delete(agentKey(name, instance))
    await membership.announced(version).catch(() => {})
  }

  #agent(name: string, instance: string, state: AgentStateStore, inbox: Inbox, origin: Origin = {}): Agent {
    const { self, messageBuilder, limits, node, consensus } = this.#components
    const { lineage } = messageBuilder
    const { hops } = origin
    const source = sourceOf(self, name, origin.source)
    const routing = hops === undefined ? {} : { hops }
    const protect = hops === undefined ? this.#components.protect : this.#components.protectProxy
    const sends = new Templates(source, lineage, 'point-to-point', limits, routing, consensus.groupFor, protect)
    const requests = new Templates(source, lineage, 'request-response', limits, routing, undefined, protect)
    const agent: Agent = new Agent(name, instance, node, state, inbox, sends, requests, () => this.#close(agent))
    return agent
  }

  #inboxHost(
    name: string,
    instance: string,
    state: AgentStateStore,
    agent: () => Agent,
    contract?: CompiledContract
  ): InboxHost {
    const { self, clock, rng, limits, timerQueue, handling, offers, shedder, registry, work } = this.#components
    const { messageBuilder, tracer, counters, emit } = this.#components
    const source = sourceOf(self, name)
    const replies = new BoundedMap<string, AttributeSet>(MAX_REPLY_TYPES)
    const recorder = new HandlerRecorder(tracer, name, clock)
    return {
      name,
      self,
      offers,
      send: (target, data, options) => agent().send(target, data, options),
      jobResult: (target, id, options) => this.#components.node.jobResult(target, undefined, id, options),
      stepNotStored: unstoredStepReporter(name, emit),
      notificationCheck: (message) => contract && notificationCheck(contract, message, emit),
      permits: (item, type) => registry.permits(item, type),
      protection: this.#components.protection,
      handlerFailed: (message, attempt, error) => {
        const { type, id, routing: { topic } = {} } = message
        emit({ kind: 'handler-failed', agent: name, type, ...(topic && { topic }), id, attempt, error })
        recorder.failed(message, attempt, error)
      },
      handlerStuck: ({ type, id }, runningMs, reason) =>
        emit({ kind: 'handler-stuck', agent: name, type, id, runningMs, reason }),
      clock,
      work: registry.workOf(name) ?? work.ofAgent(),
      limits: limits.mailbox,
      timerQueue,
      handling,
      state,
      coordinator: state.stateBackend.coordinator,
      watchOrphan: (context) => handling.watchOrphan(context),
      recorder,
      random: () => rng.random(),
      attributes: (type) => {
        let set = replies.get(type)
        if (set === undefined) {
          const { lineage } = messageBuilder
          set = { source, type: `${type}.reply`, routing: { pattern: 'request-response' }, lineage }
          replies.set(type, set)
        }
        return set
      },
      shed: (peer, priority) => shedder.shed(name, peer, priority),
      refused: () => void counters.refused++,
      ...mailboxHost(this.#components, name, instance)
    }
  }
}
