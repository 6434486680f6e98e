/** This node's relation to the control plane: which group it uses, what it announces, and its companion groups. */

import { type Announcement, CONFIGURED_ID } from '../../../protocols/consensus/announcement.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Disk, RandomSource, Timer } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import type { Companion, CompanionLocator } from '../companion-types.ts'
import type { GroupEvent } from '../events.ts'
import type { Group } from '../group.ts'
import type { Replica } from '../replica/replica.ts'
import type { ReplicaManager } from '../replica/replica-manager.ts'
import type { ControlPlaneStatus } from '../types.ts'
import type { HeldGroup } from '../voter-survey.ts'
import { Announcements } from './announcements.ts'
import { CompanionGroup } from './companion-group.ts'
import { diagnose, errorOf, type Situation } from './diagnosis.ts'
import { DistantNodes, type DistantNodesComponents } from './distant-nodes.ts'
import { FormationDriver } from './formation-driver.ts'
import { readFormationRecord } from './formation-record.ts'
import { CONTROL_PLANE, companionGroup, wireName } from './names.ts'
import { ControlPlaneReporter } from './reporter.ts'
import { statusOf } from './status.ts'
import { VoterDisks } from './voter-disks.ts'
import { VoterReplacer } from './voter-replacer.ts'

/** The node's `controlPlane` option. */
export interface ControlPlaneSettings {
  readonly voters: readonly string[]
  readonly expect?: number | undefined
  readonly replaceAfter: number
}

/** How to open the control plane's group. */
export interface Opening {
  readonly id: string
  readonly voters: readonly string[]
  /** The node stores nothing and can never become a member. */
  readonly clientOnly: boolean
}

export interface ControlPlaneComponents extends Omit<DistantNodesComponents, 'announcements'> {
  readonly settings: ControlPlaneSettings
  readonly hasBootstrap: boolean
  readonly rng: RandomSource
  readonly replicas: ReplicaManager
  /** Undefined without a data folder. */
  readonly marks: Disk | undefined
  store(): Store
  /** Whether the access rules let a peer vote in the control plane. This node always passes. */
  mayVote(peer: string): boolean
  readonly levelRefusal: Situation['levelRefusal']
  /** Whether this node's own rules let it found the control plane or stand by. */
  mayStandBy(): boolean
  /** Opens the group, and calls `opened` unless it fails. */
  open(opening: Opening): Promise<unknown>
  /** Called if a discovered control plane cannot be opened. */
  failed(error: unknown): void
  emit(event: GroupEvent): void
}

const UPDATE_MS = 500

/**
 * A node uses one control plane for its whole life: the stored one, the configured one, or else the only one that it
 * sees when it first needs one. A node that neither takes part nor asks for it only indexes the announcements.
 */
export class ControlPlane {
  readonly disks: VoterDisks
  readonly #components: ControlPlaneComponents
  readonly #announcements: Announcements
  readonly #distant: DistantNodes
  readonly #reporter: ControlPlaneReporter
  readonly #companions: Companion[] = []
  readonly #listeners: (() => void)[] = []
  #id: string | undefined
  #formation: FormationDriver | undefined
  #group: Group | undefined
  #replacer: VoterReplacer | undefined
  #companionGroups: CompanionGroup[] = []
  /** Whether a call needs the group itself, and not only a companion. */
  #wanted = false
  #opening = false
  #isClientOnly = false
  /** The node has started without a stored control plane. */
  #isNew = false
  #started = false
  #stopped = false
  #scheduled = false
  #timer: Timer | undefined

  constructor(components: ControlPlaneComponents) {
    this.#components = components
    const changed = (): void => {
      this.#schedule()
      for (const listener of this.#listeners) listener()
    }
    this.#announcements = new Announcements({ ...components, changed })
    this.#distant = new DistantNodes({ ...components, announcements: this.#announcements })
    this.#reporter = new ControlPlaneReporter(components)
    this.disks = new VoterDisks({
      ...components,
      announcements: this.#announcements,
      voters: () => this.#group?.parts.client.members.voters ?? [],
      report: (phase, message) => components.emit({ kind: 'control-plane', phase, id: this.#id, message })
    })
  }

  get companionReplicas(): Replica[] {
    return this.#companionGroups.flatMap(({ replica }) => replica ?? [])
  }

  get #situation(): Situation {
    const id = this.#id ?? this.#onlyVisibleId()
    const announced = id === undefined ? [] : this.#announcements.votersOf(id)
    const client = this.#group?.parts.client
    const voters =
      client !== undefined && (client.isMember || announced.length === 0) ? client.members.voters : announced
    const { levelRefusal, membership } = this.#components
    const witnesses = (): string[] => [...this.#announcements.witnesses().keys()]
    return { id, voters, nodes: this.#announcements.all(), levelRefusal, isJoined: membership.isJoined, witnesses }
  }

  addCompanion(companion: Companion): CompanionLocator {
    const { name } = companion
    this.#companions.push(companion)
    const forming = { stage: 0, at: Number.NEGATIVE_INFINITY }
    this.#listeners.push(() => {
      const stage = this.#announcements.formingStage(name)
      if (stage > forming.stage) Object.assign(forming, { stage, at: this.#components.clock.monotonic() })
    })
    return {
      formingAt: () => forming.at,
      disks: this.disks,
      members: () => this.#nodes().flatMap(({ peer, companions }) => (companions?.[name]?.member ? peer : [])),
      voters: () => this.#situation.voters,
      admits: (peer) => this.#admits(peer),
      unavailable: () => this.unavailable(name),
      onChange: (listener) => void this.#listeners.push(listener)
    }
  }

  /** Opens a configured or stored control plane, and does not wait for any other node. */
  async start(): Promise<void> {
    const { settings, store, open } = this.#components
    const { voters, expect } = settings
    if (expect !== undefined) {
      const shared = { announcements: this.#announcements, distant: this.#distant, changed: this.#schedule }
      this.#formation = await FormationDriver.load({ ...this.#components, ...shared, store: store(), expect })
    }
    const stored = voters.length > 0 ? await readFormationRecord(store()) : this.#formation?.joined
    const configured = voters.length > 0 ? { id: CONFIGURED_ID, voters } : undefined
    const known = stored?.phase === 'joined' && (stored.id !== CONFIGURED_ID || !configured) ? stored : configured
    if (known !== undefined) {
      this.#id = known.id
      await open({ id: known.id, voters: known.voters, clientOnly: false })
    }
    this.#isNew = known === undefined
    this.#started = true
    this.#update()
  }

  /** Opens the control plane as soon as this node knows one. */
  want(): void {
    if (this.#wanted) return
    this.#wanted = true
    this.#schedule()
  }

  /** Called when this node has opened the control plane, as a member or as a client. */
  async opened(group: Group, { id, clientOnly }: Omit<Opening, 'voters'>): Promise<void> {
    const { replicas, store, emit, marks, settings } = this.#components
    const announcements = this.#announcements
    const shared = { id, control: group.parts, announcements, replicas, store: store(), emit, changed: this.#schedule }
    const companions = marks === undefined || clientOnly ? [] : this.#companions
    const groups = companions.map((companion) => new CompanionGroup({ ...shared, companion }))
    await Promise.all(groups.map((one) => one.load()))
    this.#id = id
    this.#group = group
    this.#isClientOnly = clientOnly
    this.#companionGroups = groups
    this.#replacer = new VoterReplacer({ id, group, announcements, replaceAfter: settings.replaceAfter, emit })
    group.parts.replica.onChange(this.#schedule)
    this.#update()
  }

  /** The peers that announce themselves as members of this node's control plane. */
  members(): string[] {
    return this.#nodes().flatMap(({ peer, member }) => (member ? peer : []))
  }

  /** The groups in which this node may have to vote. Until it has seen a member, it must assume that it does. */
  heldGroups(): HeldGroup[] {
    const { self, marks, mayStandBy } = this.#components
    if (this.#isClientOnly || (this.#group ?? this.#formation) === undefined) return []
    const { client, replica } = this.#group?.parts ?? {}
    const id = this.#id ?? this.#announcements.ids()[0] ?? CONFIGURED_ID
    const nodes = this.#announcements.of(id)
    const announced = this.#announcements.votersOf(id)
    const assumed = nodes.some(({ member }) => member) ? announced : [...new Set([self, ...announced])]
    const voters = client?.isMember ? client.members.voters : assumed
    const standby = this.#formation !== undefined && mayStandBy() ? { isNew: this.#isNew } : undefined
    const { isOutgrown } = this.disks
    const shared = { rules: CONTROL_PLANE, voters, standby }
    const companions = (marks === undefined ? [] : this.#companions).map(({ name }): HeldGroup => {
      const { replica, isComplete = false } = this.#companionGroups.find((group) => group.name === name) ?? {}
      const unfit = nodes.filter(({ companions }) => companions?.[name] === undefined).map(({ peer }) => peer)
      const wire = wireName(companionGroup(name), id)
      return { ...shared, shown: name, wire, replica, isComplete, isOutgrown, unfit }
    })
    return [{ ...shared, shown: CONTROL_PLANE, wire: wireName(CONTROL_PLANE, id), replica }, ...companions]
  }

  /** Says why the control plane, or the named companion group, has not answered. */
  unavailable(companion?: string): MeshError {
    this.#choose()
    return errorOf(diagnose({ ...this.#situation, companion }))
  }

  /** Unlike a call, this does not make the node choose a control plane. */
  status(): ControlPlaneStatus {
    this.#distant.refresh()
    const status = statusOf(this.#components.self, this.#situation, this.#companions, this.#companionGroups)
    const message = status.problem === undefined ? this.disks.warning : undefined
    return message === undefined ? status : { ...status, problem: { reason: 'disk-low', message } }
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    this.#distant.stop()
    this.#announcements.stop()
  }

  #nodes(): ReturnType<Announcements['of']> {
    this.#distant.refresh()
    const id = this.#choose()
    return id === undefined ? [] : this.#announcements.of(id)
  }

  #admits(peer: string): boolean {
    const id = this.#choose()
    const node = this.#announcements.get(peer)
    if (node !== undefined) return id !== undefined && node.id === id
    this.#distant.ask(peer)
    return id !== undefined && this.#announcements.votersOf(id).includes(peer) && this.#components.mayVote(peer)
  }

  /** Returns the id of this node's control plane. A node without a setting adopts the only one that it sees. */
  #choose(): string | undefined {
    this.#id ??= this.#onlyVisibleId()
    return this.#id
  }

  /** Undefined on a node whose settings or data decide its control plane. */
  #onlyVisibleId(): string | undefined {
    const { settings, mayStandBy } = this.#components
    if (settings.voters.length > 0 || (settings.expect !== undefined && mayStandBy())) return undefined
    const ids = this.#announcements.ids()
    return ids.length === 1 ? ids[0] : undefined
  }

  readonly #schedule = (): void => {
    if (this.#scheduled || (this.#id === undefined && this.#formation === undefined && !this.#wanted)) return
    this.#scheduled = true
    this.#components.clock.endOfIteration(() => {
      this.#scheduled = false
      this.#update()
    })
  }

  #update(): void {
    if (!this.#started || this.#stopped) return
    const { clock, mayStandBy } = this.#components
    const isSeeking = this.#group === undefined && (this.#wanted || this.#formation !== undefined)
    const isForbidden = this.#formation !== undefined && !mayStandBy()
    if (isSeeking && !this.#opening) this.#seek(isForbidden)
    for (const group of this.#companionGroups) group.update()
    const own = this.#announcement(isForbidden)
    if (own !== undefined) {
      this.#announcements.publish(own)
      this.#distant.offer()
      this.#replacer?.update()
    }
    if (this.#id !== undefined || isSeeking) this.#reporter.update(this.#situation, own, isForbidden, clock.monotonic())
    if (own === undefined && !isSeeking) return
    this.#distant.refresh()
    this.#timer?.cancel()
    this.#timer = clock.after(UPDATE_MS, () => this.#update())
  }

  #seek(isForbidden: boolean): void {
    if (this.#formation === undefined || isForbidden) {
      const id = this.#wanted ? this.#choose() : undefined
      const voters = id === undefined ? [] : this.#announcements.votersOf(id)
      if (id !== undefined && voters.length > 0) void this.#open({ id, voters, clientOnly: true })
      return
    }
    this.#formation.update()
    const { joined } = this.#formation
    if (joined !== undefined) void this.#open({ id: joined.id, voters: joined.voters, clientOnly: false })
  }

  async #open(opening: Opening): Promise<void> {
    const { open, failed, emit } = this.#components
    this.#opening = true
    if (opening.clientOnly) this.#formation = undefined
    this.#id = opening.id
    try {
      await open(opening)
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      if (!this.#stopped) emit({ kind: 'consensus-failed', group: CONTROL_PLANE, code, message })
      failed(error instanceof MeshError ? error : new MeshError('ERR_NO_CONSENSUS', message, { cause: error }))
    }
  }

  /** Undefined for a node that has never been more than a client. */
  #announcement(isForbidden: boolean): Announcement | undefined {
    const { self, settings, marks } = this.#components
    const formation = isForbidden ? undefined : this.#formation
    const client = this.#group?.parts.client
    const holdsReplica = this.#companionGroups.some(({ replica }) => replica !== undefined)
    if (!formation && !client?.isMember && !holdsReplica && !this.#announcements.get(self)) return undefined
    const joined = formation?.joined
    const held = this.#companionGroups.map((group) => [group.name, group.announcement()] as const)
    const offered = this.#companions.map(({ name }) => [name, CompanionGroup.UNOPENED] as const)
    return {
      id: client === undefined ? joined?.id : this.#id,
      expect: formation?.isCandidate || joined ? settings.expect : undefined,
      proposal: formation?.proposal,
      voters: client?.members.voters ?? joined?.voters ?? [],
      term: client?.term ?? 0,
      member: client?.isMember ?? false,
      companions: marks === undefined ? undefined : Object.fromEntries([...offered, ...held]),
      disk: client?.isMember ? this.disks.update() : undefined
    }
  }
}
