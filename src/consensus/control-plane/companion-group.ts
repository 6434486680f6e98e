/** This node's part in one companion group: founding it, opening the replica, and following the control plane. */

import type { CompanionAnnouncement } from '../../../protocols/consensus/announcement.ts'
import { FOUNDERS } from '../../../protocols/consensus/messages.ts'
import { lenient } from '../../../protocols/envelope/control/fields.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Store } from '../../storage/types.ts'
import type { Companion, CompanionState } from '../companion-types.ts'
import { type CompanionView, nextCompanionMembers } from '../core/control-plane/companion-plan.ts'
import { isJoint, isMember, isSameSet } from '../core/raft/configuration.ts'
import { MACHINE } from '../core/state/replicated-state.ts'
import type { GroupEvent } from '../events.ts'
import type { GroupComponents } from '../group.ts'
import { reportChanges } from '../group-events.ts'
import type { Replica } from '../replica/replica.ts'
import type { ReplicaManager } from '../replica/replica-manager.ts'
import type { AnnouncedNode, Announcements } from './announcements.ts'
import { companionRecord, readCompanionRecord } from './companion-record.ts'
import { CONTROL_PLANE, companionGroup, FOUNDERS_PREFIX, wireName } from './names.ts'

export interface CompanionGroupComponents {
  readonly companion: Companion
  /** The control plane's id, and this node's replica and client of it. */
  readonly id: string
  readonly control: GroupComponents
  readonly announcements: Announcements
  readonly replicas: ReplicaManager
  readonly store: Store
  emit(event: GroupEvent): void
  /** Asks for another call of `update`. */
  changed(): void
}

const CALL_TIMEOUT_MS = 5_000
const REOPEN_MS = 5_000
/** Limits the announcements of a busy group's applied index. */
const REPORT_INTERVAL_MS = 250

/**
 * A companion group is founded once, by the voters that the control plane's log records for it. A member that comes
 * later opens its replica with the voters that the others announce, and waits for the leader to add it.
 */
export class CompanionGroup {
  /** Why the replica could not be opened. Only `ERR_STORAGE`, such as a full disk, is retried. */
  failure: { readonly code: string; readonly message: string } | undefined
  static readonly UNOPENED: CompanionAnnouncement = { voters: [], member: false, complete: false, applied: 0 }
  readonly #components: CompanionGroupComponents
  /** The stored record. Undefined until this node has been a member of the control plane. */
  #stored: readonly string[] | undefined
  #open: { readonly replica: Replica; readonly state: CompanionState } | undefined
  #busy = false
  /** Monotonic ms. */
  #openAt = 0
  #reported = { complete: false, applied: 0 }
  #reportedAt = 0
  #barrier = { target: '', index: 0 }

  constructor(components: CompanionGroupComponents) {
    this.#components = components
  }

  get name(): string {
    return this.#components.companion.name
  }

  get replica(): Replica | undefined {
    return this.#open?.replica
  }

  /** Whether this node has all the data that its replica's state refers to. */
  get isComplete(): boolean {
    return this.#open?.state.isComplete() ?? false
  }

  /** Whether the group's voters are the control plane's, as far as this node knows. */
  get #isSettled(): boolean {
    const voters = this.#open?.replica.status().configuration.voters
    return voters !== undefined && isSameSet(voters, this.#components.control.client.members.voters)
  }

  async load(): Promise<void> {
    this.#stored = await readCompanionRecord(this.#components.store, this.name)
  }

  announcement(): CompanionAnnouncement {
    if (this.#open === undefined) return CompanionGroup.UNOPENED
    const { replica, state } = this.#open
    const { self, client, clock } = this.#components.control
    const { configuration, leader, applied } = replica.status()
    const complete = replica.ended === undefined && state.isComplete()
    const isDue = !this.#isSettled && clock.monotonic() - this.#reportedAt >= REPORT_INTERVAL_MS
    if (isDue || complete !== this.#reported.complete) {
      this.#reported = { complete, applied }
      this.#reportedAt = clock.monotonic()
    }
    // A removed member keeps its old configuration, but has no leader.
    const isCurrent = replica.ended === undefined && (client.isMember || leader !== undefined)
    const voters = configuration.voters.length > 0 ? configuration.voters : this.#stored!
    return { voters, member: isCurrent && isMember(configuration, self), ...this.#reported }
  }

  /** Starts the next step, unless one is running. A step that fails is repeated by a later call. */
  update(): void {
    const { voters, learners } = this.#components.control.client.members
    this.#open?.replica.allowPeers([...voters, ...learners, ...this.#announcedVoters().flat()])
    if (this.#busy || this.#components.control.clock.monotonic() < this.#openAt) return
    this.#busy = true
    void (this.#open === undefined ? this.#prepare() : this.#follow(this.#open.replica))
      .catch((error: unknown) => {
        if (!(error instanceof MeshError)) throw error
      })
      .finally(() => {
        this.#busy = false
      })
  }

  async #prepare(): Promise<void> {
    if (this.#stored !== undefined && this.#stored.length > 0) return this.#openReplica(this.#stored)
    if (!this.#components.control.client.isMember) return
    if (this.#stored === undefined) await this.#save([])
    const voters = this.#announcedVoters()[0] ?? this.#recordedFounders() ?? (await this.#recordFounders())
    if (voters === undefined) return
    await this.#save(voters)
    await this.#openReplica(voters)
  }

  async #save(voters: readonly string[]): Promise<void> {
    await this.#components.store.write([companionRecord(this.name, voters)])
    this.#stored = voters
  }

  /**
   * The lists that the control plane's members announce for this group, the most recent first. Other nodes are believed
   * only while none of those members is in the group, as after a change of all voters at once.
   */
  #announcedVoters(): (readonly string[])[] {
    const { id, control, announcements } = this.#components
    const { voters, learners } = control.client.members
    const trusted = [...voters, ...learners].flatMap((peer) => this.#announcedBy(peer) ?? [])
    const all = (): CompanionAnnouncement[] => announcements.of(id).flatMap(({ peer }) => this.#announcedBy(peer) ?? [])
    return (trusted.some(({ member }) => member) ? trusted : all())
      .filter((announced) => announced.voters.length > 0)
      .sort((a, b) => Number(b.member) - Number(a.member) || b.applied - a.applied)
      .map((announced) => announced.voters)
  }

  #announcedBy(peer: string): CompanionAnnouncement | undefined {
    const node: AnnouncedNode | undefined = this.#components.announcements.get(peer)
    return node?.id === this.#components.id ? node.companions?.[this.name] : undefined
  }

  #recordedFounders(): readonly string[] | undefined {
    const founders = this.#components.control.replica.query(MACHINE, { get: FOUNDERS_PREFIX + this.name })
    return lenient(FOUNDERS).decode(founders)
  }

  /** Proposes the current voters once a majority of them can hold the group. The first committed proposal wins. */
  async #recordFounders(): Promise<readonly string[] | undefined> {
    const { client, replica } = this.#components.control
    const { leader, configuration } = replica.status()
    const { voters } = configuration
    const able = voters.filter((peer) => this.#announcedBy(peer) !== undefined)
    if (leader === undefined || isJoint(configuration) || able.length <= voters.length / 2) return undefined
    // A leader without a disk leaves the proposal to the first voter that can make it.
    if ((able.includes(leader) ? leader : able[0]) !== this.#components.control.self) return undefined
    const wait = { timeout: CALL_TIMEOUT_MS }
    const { index } = await client.propose(MACHINE, { compare: FOUNDERS_PREFIX + this.name, value: voters }, wait)
    await replica.reached(index, wait)
    return this.#recordedFounders()
  }

  async #openReplica(voters: readonly string[]): Promise<void> {
    const { companion, id, control, replicas, emit, changed } = this.#components
    const { name } = companion
    // Only the leader of a companion group serves reads, so its followers may lag for longer.
    const options = { entryDelay: 10, ...companion.options }
    const group = companionGroup(name)
    try {
      const state = await companion.open()
      const names = { wire: wireName(group, id), shown: name, rules: CONTROL_PLANE }
      const replica = await replicas.openWithStoredVoters(group, { voters, state: state.state, options, names })
      this.#open = { replica, state }
      this.failure = undefined
      reportChanges(name, replica, emit)
      replica.onChange(changed)
      state.started(replica)
      replica.campaignIfSoleFounder()
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      if (!control.client.closed && this.failure?.code !== code)
        emit({ kind: 'consensus-failed', group: name, code, message })
      this.failure = { code, message }
      this.#openAt = code === 'ERR_STORAGE' ? control.clock.monotonic() + REOPEN_MS : Infinity
    }
    changed()
  }

  async #follow(replica: Replica): Promise<void> {
    if (this.#nextMembers(replica) === undefined) return
    const { control } = this.#components
    try {
      // This node may have left the control plane, or may lag behind it.
      await control.client.refresh({ timeout: CALL_TIMEOUT_MS })
    } catch (error) {
      if (!(error instanceof MeshError) || error.code !== 'ERR_FORBIDDEN') throw error
      // Without the right to read, only the control plane's leader can confirm its members.
      const { leader } = control.replica.status()
      if (leader !== undefined || !control.client.members.voters.includes(control.self)) await replica.transfer(leader)
      return
    }
    const next = this.#nextMembers(replica)
    if (next !== undefined) await replica.reconfigure(next)
  }

  #nextMembers(replica: Replica): ReturnType<typeof nextCompanionMembers> {
    const { role, term, commit, configuration } = replica.status()
    if (role !== 'leader' || isJoint(configuration)) return undefined
    const wanted = this.#components.control.client.members
    const target = `${term} ${wanted.voters} ${configuration.voters}`
    if (target !== this.#barrier.target) this.#barrier = { target, index: commit }
    const report: CompanionView['report'] = (peer) => {
      const announced = this.#announcedBy(peer)
      return announced !== undefined && announced.voters.length > 0 ? announced : undefined
    }
    return nextCompanionMembers({ current: configuration, wanted, barrier: this.#barrier.index, report })
  }
}
