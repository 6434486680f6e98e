/** Entry point of consensus: opens, tracks and stops the node's groups. */

import { CONFIGURED_ID } from '../../protocols/consensus/announcement.ts'
import { MeshError } from '../../protocols/errors.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { atMost, withDeadline } from '../base/deadline.ts'
import type { Coordinator } from '../base/ports.ts'
import { stoppedError } from '../base/stopped-error.ts'
import type { Membership } from '../membership/types.ts'
import type { GroupFor } from '../messaging/options/ordering.ts'
import type { PlacedHosts } from '../routing/placed-hosts.ts'
import type { Action } from '../security/authorization/core/types.ts'
import { createMemoryStore } from '../storage/store/memory-store.ts'
import { ConsensusDriver, type ConsensusDriverComponents } from './client/driver.ts'
import type { GroupClient } from './client/group-client.ts'
import { LeaseExpirer } from './client/lease-expirer.ts'
import type { Wait } from './client/types.ts'
import type { Companion, CompanionLocator } from './companion-types.ts'
import { ControlPlane, type ControlPlaneComponents, type Opening } from './control-plane/control-plane.ts'
import { CONTROL_PLANE, wireName } from './control-plane/names.ts'
import { OrderedReaders } from './control-plane/ordered-readers.ts'
import { WaitingCalls } from './control-plane/waiting-calls.ts'
import { GroupCoordinator } from './coordinator.ts'
import { isSameSet } from './core/raft/configuration.ts'
import { DeliveryLog } from './core/state/delivery-log.ts'
import { isKeyValue, keyValue } from './core/state/key-value.ts'
import { Locks } from './core/state/locks.ts'
import { MemberRegistry } from './core/state/member-registry.ts'
import { MACHINE, ReplicatedState } from './core/state/replicated-state.ts'
import { Sequences } from './core/state/sequences.ts'
import type { StateMachine } from './core/state/types.ts'
import { type GroupComponents, KeyValues, OwnMachine } from './group.ts'
import { reportChanges } from './group-events.ts'
import { isolateMachine } from './isolate-machine.ts'
import { KnownMembers } from './known-members.ts'
import type { VoterDistances } from './leader-placer.ts'
import { MemberRecords } from './member-records.ts'
import { DEFAULT_TIMEOUT_MS, type GroupSettings, settingsOf, waitOf } from './options.ts'
import { OrphanAnnouncer } from './orphan-announcer.ts'
import { votersMismatch } from './replica/errors.ts'
import type { Replica } from './replica/replica.ts'
import { ReplicaManager, type ReplicaManagerComponents } from './replica/replica-manager.ts'
import { groupEntry } from './total-order/sequences.ts'
import type { OrderingClient, OrderingGroups } from './total-order/types.ts'
import type { ConsensusGroup, ConsensusOptions, ConsensusStatus, ControlPlaneStatus, ElectionAgent } from './types.ts'
import { type HeldGroup, VoterSurvey } from './voter-survey.ts'

export interface GroupsComponents
  extends Omit<ControlPlaneComponents, 'replicas' | 'open' | 'failed'>,
    Pick<ReplicaManagerComponents, 'maxFrame' | 'replicaOptions'> {
  readonly links: ControlPlaneComponents['links'] & ConsensusDriverComponents['links']
  readonly membership: ControlPlaneComponents['membership'] & VoterDistances
  /** Whether the host may be a member of a group. */
  admits(peer: string, group: string): boolean
  refusal: ConsensusDriverComponents['refusal']
  /** Returns an error if local rules deny this node the action. */
  refusalOfOwn(action: Action, group: string): MeshError | undefined
  /** Whether the host is alive and has registered the agent for placement. */
  mayHave(agent: string, peer: string): boolean
  placedHosts: Pick<PlacedHosts, 'announce'>
  /** Whether the agent is open on this node. */
  hasAgent(agent: ElectionAgent): boolean
  /** Yields when the agent closes, until the signal aborts. */
  closings(agent: ElectionAgent, signal: AbortSignal): AsyncIterable<unknown>
}

interface OpenGroup {
  readonly settings: GroupSettings
  readonly group: Promise<KeyValues | OwnMachine>
}

const CONFIGURED: Omit<Opening, 'voters'> = { id: CONFIGURED_ID, clientOnly: false }
const MAX_GROUPS = 1_024
/** How long shutdown waits to release locks, and again to transfer leadership. */
const RELEASE_TIMEOUT_MS = 500

export class ConsensusGroups implements OrderingGroups {
  readonly survey: VoterSurvey
  readonly #components: GroupsComponents
  readonly #replicas: ReplicaManager
  readonly #driver: ConsensusDriver
  readonly #controlPlane: ControlPlane
  readonly #opened = new Map<string, OpenGroup>()
  readonly #open = new Map<string, KeyValues | OwnMachine>()
  readonly #coordinators = new Map<string, Coordinator>()
  readonly #expirers: LeaseExpirer[] = []
  readonly #listeners: ((name: string) => unknown)[] = []
  /** Calls that wait for the control plane to open, and publications that then wait for its readers. */
  readonly #waiting: WaitingCalls
  readonly #publications: WaitingCalls
  readonly #readers: OrderedReaders
  /** Whether the program has named the control plane's voters, so that it expects calls to need a quorum. */
  #isConfigured = false
  /** Why a discovered control plane will never open. */
  #failure: unknown
  #records: MemberRecords | undefined
  #orphans: OrphanAnnouncer | undefined

  constructor(parts: GroupsComponents) {
    this.#components = parts
    const { self, clock, rng, links, membership, admits, refusal } = parts
    const random = (): number => rng.random()
    const isAlive = (peer: string): boolean => membership.member(peer) !== undefined
    this.#replicas = new ReplicaManager({ ...parts, random, isAlive })
    const claimants = (group: string): string[] =>
      group === CONTROL_PLANE
        ? this.#controlPlane.members()
        : claimantsOf(group, membership).filter((peer) => admits(peer, group))
    this.#driver = new ConsensusDriver({ self, clock, rng, links, membership, claimants, refusal })
    this.#controlPlane = new ControlPlane({
      ...parts,
      replicas: this.#replicas,
      open: (opening) =>
        this.#add(CONTROL_PLANE, { voters: opening.voters, learners: [], machine: keyValue() }, opening),
      failed: (error) => this.#fail(error)
    })
    const controlPlane = (): HeldGroup[] => this.#controlPlane.heldGroups()
    this.survey = new VoterSurvey({ ...parts, controlPlane, ownGroups: () => this.#ownGroups() })
    const late = (): MeshError => this.#controlPlane.unavailable()
    this.#waiting = new WaitingCalls(clock, late)
    this.#publications = new WaitingCalls(clock, () => (this.#open.has(CONTROL_PLANE) ? readersTimeout() : late()))
    const requested = (): void => this.#controlPlane.want()
    this.#readers = new OrderedReaders({ clock, membership, requested, ready: () => this.#publications.resume() })
  }

  /** Opens a configured or stored control plane, and starts forming one if the node expects to. */
  start(): Promise<void> {
    return this.#controlPlane.start()
  }

  get controlPlane(): ControlPlaneStatus {
    return this.#controlPlane.status()
  }

  get diskUsage(): number | undefined {
    return this.#controlPlane.disks.usage
  }

  #ownGroups(): HeldGroup[] {
    return [...this.#open.values()].flatMap(({ parts: { name, client, replica } }) =>
      name === CONTROL_PLANE ? [] : { shown: name, wire: name, rules: name, voters: client.members.voters, replica }
    )
  }

  /** Registers a group that lives on the control plane's members. Call it before the node starts. */
  addCompanion(companion: Companion): CompanionLocator {
    return this.#controlPlane.addCompanion(companion)
  }

  /** A message type that only implies total order gets it from a configured control plane alone. */
  readonly groupFor: GroupFor = (group, isRequested) => {
    if (group !== undefined) return this.named(group).name
    return isRequested || this.#isConfigured ? CONTROL_PLANE : undefined
  }

  // ---- OrderingGroups ----------------------------------------------------------------------------------------------

  get names(): Iterable<string> {
    return this.#open.keys()
  }

  find(name: string): GroupClient | undefined {
    return this.#open.get(name)?.parts.client
  }

  withClient<T>(name: string, wait: Wait, call: (client: OrderingClient, wait: Wait) => Promise<T>): Promise<T> {
    const client = this.find(name)
    if (client !== undefined) return call(client, wait)
    if (name === CONTROL_PLANE) return this.#whenDiscovered(this.#waiting, wait, call)
    return Promise.reject(new MeshError('ERR_NO_CONSENSUS', `Consensus group "${name}" is not open on this node.`))
  }

  withReaders<T>(name: string, wait: Wait, call: (client: OrderingClient, wait: Wait) => Promise<T>): Promise<T> {
    if (name === CONTROL_PLANE && this.#isConfigured) this.#readers.request()
    if (name !== CONTROL_PLANE || this.#isConfigured || this.#readers.isReady) return this.withClient(name, wait, call)
    const result = this.#whenDiscovered(this.#publications, wait, call)
    if (this.#open.has(name)) this.#readers.request()
    return result
  }

  mayOrder(name: string): boolean {
    return name !== CONTROL_PLANE || this.#readers.isRequested
  }

  onOpened(listener: (name: string) => unknown): void {
    this.#listeners.push(listener)
  }

  // ------------------------------------------------------------------------------------------------------------------

  /** The open groups, sorted by name. */
  get all(): ConsensusGroup[] {
    return [...this.#open.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** The status of the open groups and of this node's companion replicas. A prefix keeps their names apart. */
  statuses(): [name: string, status: ConsensusStatus][] {
    const statuses = this.all.map((group): [string, ConsensusStatus] => [group.name, group.status()])
    if (!this.#open.has(CONTROL_PLANE)) return statuses
    for (const status of this.controlPlane.groups) statuses.push([`${CONTROL_PLANE}/${status.group}`, status])
    return statuses
  }

  /**
   * Resolves a `group` option, which defaults to the control plane. Throws `ERR_NO_CONSENSUS` if there is none, or
   * `ERR_CONFIG` if the group is not open here.
   */
  named(group: unknown): GroupComponents {
    if (group === undefined) {
      const controlPlane = this.#open.get(CONTROL_PLANE)
      if (controlPlane !== undefined) return controlPlane.parts
      throw this.#controlPlane.unavailable()
    }
    const name = typeof group === 'object' && group !== null && 'name' in group ? group.name : undefined
    const open = typeof name === 'string' ? this.#open.get(name) : undefined
    if (open === undefined) throw invalidOption('group', "a group returned by this node's consensus()")
    return open.parts
  }

  /** Like `named`, but waits for a control plane within the timeout. `call` gets the rest of it. */
  withGroup<T>(group: unknown, wait: Wait, call: (parts: GroupComponents, wait: Wait) => Promise<T>): Promise<T> {
    if (group !== undefined || this.#open.has(CONTROL_PLANE)) return call(this.named(group), wait)
    return this.#whenDiscovered(this.#waiting, wait, (_, rest) => call(this.named(group), rest))
  }

  /** A call without a timeout still gives up on a control plane that does not appear. */
  #whenDiscovered<T>(
    queue: WaitingCalls,
    wait: Wait,
    call: (client: GroupClient, wait: Wait) => Promise<T>
  ): Promise<T> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure)
    this.#controlPlane.want()
    const isBounded = Number.isFinite(wait.timeout)
    const bounded = isBounded ? wait : { ...wait, timeout: DEFAULT_TIMEOUT_MS }
    return queue.add(bounded, (rest) => call(this.find(CONTROL_PLANE)!, isBounded ? rest : wait))
  }

  #fail(error: unknown): void {
    this.#failure = error
    this.#waiting.reject(error)
    this.#publications.reject(error)
  }

  /** Returns the coordinator of the group that `named` resolves. */
  coordinator(group: unknown): { coordinator: Coordinator; parts: GroupComponents } {
    const parts = this.named(group)
    let coordinator = this.#coordinators.get(parts.name)
    coordinator ??= GroupCoordinator.of(parts, this.#components.emit)
    this.#coordinators.set(parts.name, coordinator)
    return { coordinator, parts }
  }

  /** Whether the control plane is founded by count, so that a list of voters cannot open it. */
  get #isFoundedByCount(): boolean {
    return this.#components.settings.expect !== undefined || (this.controlPlane.id ?? CONFIGURED_ID) !== CONFIGURED_ID
  }

  async open(name: string, options: ConsensusOptions): Promise<ConsensusGroup> {
    if (name === CONTROL_PLANE && options?.voters === undefined)
      return this.withClient(name, waitOf(options ?? {}, 'consensus'), async () => this.#open.get(name)!)
    const settings = settingsOf(name, options)
    if (name === CONTROL_PLANE && this.#isFoundedByCount) await this.withClient(name, options, async () => {})
    const known = this.#opened.get(name)
    if (known !== undefined) {
      const group = await withDeadline(known.group, this.#components.clock, options)
      checkSame(name, known.settings, settings, group.status().voters)
      return group
    }
    if (this.#opened.size >= MAX_GROUPS)
      throw new MeshError('ERR_LIMIT', `A node cannot open more than ${MAX_GROUPS} groups.`)
    return withDeadline(this.#add(name, settings, CONFIGURED), this.#components.clock, options)
  }

  #add(name: string, settings: GroupSettings, opening: typeof CONFIGURED): Promise<KeyValues | OwnMachine> {
    const group = this.#begin(name, settings, opening)
    this.#opened.set(name, { settings, group })
    // Allow a retry after a failure.
    group.catch(() => this.#opened.delete(name))
    return group
  }

  async #begin(name: string, settings: GroupSettings, opening: typeof CONFIGURED): Promise<KeyValues | OwnMachine> {
    const { self, clock, rng } = this.#components
    const { voters, learners, machine } = settings
    const knownMembers = new KnownMembers(this.#components.store(), name)
    await knownMembers.load()
    const replica = await this.#openReplica(name, settings, opening, knownMembers)
    knownMembers.follow(replica, voters)
    const isConfigured =
      !opening.clientOnly && (opening.id === CONFIGURED_ID || this.#components.settings.voters.length > 0)
    const unavailable = isConfigured ? undefined : () => this.#controlPlane.unavailable()
    const leases = new LeaseExpirer(replica, clock)
    const client = this.#driver.open(name, { voters, learners }, replica, leases, {
      wire: wireName(name, opening.id),
      unavailable
    })
    this.#expirers.push(leases)
    reportChanges(name, replica, this.#components.emit)
    const parts: GroupComponents = {
      name,
      self,
      client,
      replica,
      knownMembers,
      clock,
      allow: (action) => {
        const refusal = this.#components.refusalOfOwn(action, name)
        if (refusal !== undefined) throw refusal
      },
      nonce: () => Buffer.from(rng.bytes(16)).toString('base64url'),
      onAgentClosed: (agent, closed) => this.#onAgentClosed(agent, closed)
    }
    const group = isKeyValue(machine) ? new KeyValues(parts) : new OwnMachine(parts)
    if (name === CONTROL_PLANE) {
      const { membership, emit, mayHave, placedHosts } = this.#components
      this.#records = new MemberRecords({ name, replica, clock, membership, emit, mayHave })
      this.#orphans = new OrphanAnnouncer({ client, replica, clock, membership, mayHave, placedHosts })
      if (isKeyValue(machine)) await this.#controlPlane.opened(group, opening)
      this.#isConfigured = isConfigured
    }
    this.#open.set(name, group)
    if (!opening.clientOnly) this.survey.placer.start()
    if (isConfigured && opening.id === CONFIGURED_ID) this.#announce(name, client, replica)
    const reading = this.#listeners.map((listener) => listener(name))
    // A publisher waits for this entry before its first publication.
    if (!isConfigured || opening.id !== CONFIGURED_ID) void Promise.all(reading).then(() => this.#announceReader(name))
    if (name === CONTROL_PLANE) this.#resumeCalls()
    if (!isConfigured) replica.campaignIfSoleFounder()
    return group
  }

  async #openReplica(
    name: string,
    { voters, learners, machine }: GroupSettings,
    { id, clientOnly }: typeof CONFIGURED,
    knownMembers: KnownMembers
  ): Promise<Replica> {
    const { self, rng, settings } = this.#components
    const sequences = new Sequences()
    if (name === CONTROL_PLANE && !clientOnly) await this.#readers.follow(sequences, this.#components.store())
    const options = {
      voters,
      learners,
      state: stateOf(machine, sequences),
      names: { wire: wireName(name, id), shown: name, rules: name }
    }
    if (clientOnly) {
      // An empty configuration keeps the replica from campaigning, even if this peer ID is still a voter.
      const others = voters.includes(self) ? [`not ${self}`] : voters
      return this.#replicas.open(name, { ...options, voters: others, detachedIn: createMemoryStore(rng) })
    }
    if (id !== CONFIGURED_ID || (name === CONTROL_PLANE && settings.expect !== undefined))
      return this.#replicas.openWithStoredVoters(name, options)
    const beforeCreate = (): void => this.#refuseRival(name, voters, learners)
    return this.#replicas.open(name, { ...options, beforeCreate }).catch((error: unknown) => {
      const current = knownMembers.currentVoters(error)
      if (current === undefined) throw error
      return this.#replicas.open(name, { ...options, voters: current, learners: [] })
    })
  }

  /** Two groups with one name and no common member would each grant the same locks. */
  #refuseRival(name: string, voters: readonly string[], learners: readonly string[]): void {
    const { self, membership, admits } = this.#components
    if (name === CONTROL_PLANE || !voters.includes(self)) return
    const members = claimantsOf(name, membership).filter((peer) => admits(peer, name))
    if (members.length === 0 || members.some((peer) => voters.includes(peer) || learners.includes(peer))) return
    throw votersMismatch(name, { voters: members, first: members, given: voters })
  }

  #resumeCalls(): void {
    this.#waiting.resume()
    if (this.#isConfigured) this.#publications.resume()
    else if (this.#publications.size > 0) this.#readers.request()
  }

  #announceReader(group: string): void {
    if (this.#failure === undefined) this.#components.membership.set(groupEntry(group), {})
  }

  /**
   * The announcement tells publishers who reads the group, and lets clients find members after all known ones have
   * gone.
   */
  #announce(group: string, client: GroupClient, replica: GroupComponents['replica']): void {
    let reported: boolean | undefined
    const notify = (): void => {
      if (client.isMember === reported) return
      reported = client.isMember
      this.#components.membership.set(groupEntry(group), reported ? { member: true } : {})
    }
    replica.onChange(notify)
    notify()
  }

  #onAgentClosed(agent: ElectionAgent, closed: () => void): () => void {
    const { hasAgent, closings } = this.#components
    if (!hasAgent(agent)) throw invalidOption('agent', 'an open agent of this node')
    const controller = new AbortController()
    const follow = async (): Promise<void> => {
      for await (const _ of closings(agent, controller.signal)) closed()
    }
    void follow()
    return () => controller.abort()
  }

  /** Releases locks and transfers leadership, so that peers need not wait for timeouts. The wait is bounded. */
  async prepareToStop(): Promise<void> {
    await Promise.all([...this.#open.values()].map((group) => group.releaseLeases(RELEASE_TIMEOUT_MS)))
    const replicas = Array.from(this.#open.values(), ({ parts }) => parts.replica)
    const handingOver = [...replicas, ...this.#controlPlane.companionReplicas].map((replica) => replica.transfer())
    await atMost(Promise.allSettled(handingOver), this.#components.clock, RELEASE_TIMEOUT_MS)
  }

  stop(): void {
    this.#fail(stoppedError())
    this.#readers.stop()
    this.survey.placer.stop()
    this.#controlPlane.stop()
    this.#records?.stop()
    this.#orphans?.stop()
    for (const expirer of this.#expirers) expirer.stop()
    this.#driver.stop()
    this.#replicas.stop()
  }
}

function readersTimeout(): MeshError {
  const message =
    'The first totally ordered publication timed out while the subscribers opened the control plane. Try again.'
  return new MeshError('ERR_TIMEOUT', message)
}

/** Every member must have the same parts, whether or not it uses them. */
function stateOf(machine: StateMachine, sequences: Sequences): ReplicatedState {
  const locks = new Locks()
  const parts = { locks, deliveries: new DeliveryLog(locks), sequences, members: new MemberRegistry() }
  return new ReplicatedState({ [MACHINE]: isKeyValue(machine) ? machine : isolateMachine(machine), ...parts })
}

/** Checks the options of a repeated open. `voters` are the current voters, which may differ from the initial ones. */
function checkSame(name: string, known: GroupSettings, given: GroupSettings, voters: readonly string[]): void {
  if (!isSameSet(known.voters, given.voters) && !isSameSet(voters, given.voters))
    throw votersMismatch(name, { voters, first: known.voters, given: given.voters })
  if (!isSameSet(known.learners, given.learners)) throw differs(name, 'learners')
  if (known.machine === given.machine || (isKeyValue(known.machine) && isKeyValue(given.machine))) return
  throw differs(name, 'machine')
}

function differs(name: string, key: string): MeshError {
  return new MeshError('ERR_CONFIG', `Group "${name}" is already open with a different "${key}" option.`, {
    details: { key, group: name }
  })
}

function claimantsOf(group: string, membership: Membership): string[] {
  const entry = groupEntry(group)
  const claims = (value: unknown): boolean => (value as { member?: unknown } | undefined)?.member === true
  return Array.from(membership.members()).flatMap(({ record, entries }) =>
    claims(entries.get(entry)?.value) ? [record.peer] : []
  )
}
