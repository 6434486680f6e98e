/** Raft driver: feeds inputs to the state machine and carries out its writes, messages and commits. */

import type { MeshError } from '../../../protocols/errors.ts'
import { attemptAll } from '../../base/attempt-all.ts'
import type { Random, Sink } from '../../base/core/machine.ts'
import { microtask } from '../../base/microtask.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { Raft, type RaftEffect, type RaftInput, type RaftView, type Status } from '../core/raft/raft.ts'
import type { Ready } from '../core/raft/ready.ts'
import { nextRecoveryIndex } from '../core/raft/recovery-index.ts'
import type { Configuration, Entry, Message, Role, Snapshot } from '../core/raft/types.ts'
import { AppendBatcher } from './append-batcher.ts'
import { Applier } from './apply/applier.ts'
import { LeaderProposals, lostError } from './apply/proposals.ts'
import { Snapshotter } from './apply/snapshotter.ts'
import { ClusterChanges } from './cluster-changes.ts'
import { failureOf, refusalOf } from './errors.ts'
import { ReadRequests } from './reads.ts'
import type { LoadedReplica } from './store/load.ts'
import { RaftPersistence } from './store/persistence.ts'
import type { ConsensusEvent, ReplicaOptions, Replicated } from './types.ts'

export interface RaftDriverComponents {
  readonly group: string
  readonly self: string
  readonly clock: Clock
  readonly random: Random
  readonly loaded: LoadedReplica
  readonly state: Replicated
  readonly options: ReplicaOptions
  send(message: Message): void
  report(event: ConsensusEvent): void
}

/** Ticks between updates of the store's last-record marker. */
const WITNESS_TICKS = 10

/** A commit index that no write has carried for this long is written by itself. */
const SAVE_COMMIT_MS = 20

const IGNORE: Sink<RaftEffect> = { push() {} }

/** Implements the contract documented on `Raft`. */
export class RaftDriver {
  readonly group: string
  readonly proposals: LeaderProposals
  readonly reads = new ReadRequests()
  readonly applier: Applier
  readonly snapshots: Snapshotter
  readonly changes = new ClusterChanges()
  readonly listeners = new Set<() => void>()
  /** The role and leader that Raft last reported. */
  role: Role = 'follower'
  leader: string | undefined
  /** The error that stopped the replica. */
  ended: MeshError | undefined
  /** Set while the disk refuses writes. The caller must withhold messages meanwhile, which would fill memory. */
  stalled: MeshError | undefined
  /** While this holds, the replica abstains and the caller must withhold new entries. Snapshots may still free space. */
  lacksSpace: () => boolean = () => false
  readonly #components: RaftDriverComponents
  readonly #raft: Raft
  readonly #persistence: RaftPersistence
  readonly #appends: AppendBatcher
  #draining = false
  #gathering = false
  #changed = false
  #abstains = false
  #lackedSpace = false
  #ticks = 0
  #saveTimer: Timer | undefined
  /** The state machine is ahead of the commit index, so no ordinary snapshot may be taken. */
  #recovering = false

  /** Throws `ERR_CORRUPT` if the snapshot cannot be restored. */
  constructor(components: RaftDriverComponents) {
    const { group, self, clock, random, loaded, state, options } = components
    const { snapshot, hardState, entries, store } = loaded
    this.group = group
    this.#components = components
    if (snapshot.index > 0) state.restore(snapshot.data)
    this.#raft = new Raft({ id: self, hardState, snapshot, entries }, options.raft, random)
    this.proposals = new LeaderProposals(options.proposals, options.proposalBytes)
    const latest = (): Snapshot => this.snapshots.latest
    this.applier = new Applier({ clock, state, proposals: this.proposals, index: snapshot.index, latest })
    this.#appends = new AppendBatcher(clock, this.#raft.view, options.entryDelay, components.send)
    this.#persistence = new RaftPersistence({
      store,
      send: components.send,
      installed: (installed) => this.#installed(installed),
      persisted: (number) => this.input({ kind: 'persisted', number }),
      failed: (error) => this.fail(error)
    })
    this.snapshots = new Snapshotter({
      clock,
      store,
      state,
      options,
      snapshot,
      history: this.applier.history,
      describe: (index) => {
        if (this.#recovering) return undefined
        // Raft may not have the latest applied index yet.
        this.#reportApplied()
        return this.#raft.describe(index)
      },
      compact: (index, taken) => this.input({ kind: 'compact', index, snapshot: taken }),
      checkAlive: () => this.checkAlive(),
      failed: (error) => this.fail(error),
      refused: (error) => {
        const { code, message } = failureOf(error, group)
        if (this.ended === undefined) components.report({ kind: 'snapshot-failed', group, code, message })
      }
    })
    this.#scheduleDrain()
  }

  tick(): void {
    this.input({ kind: 'tick' })
    this.changes.tick(() => this.status)
    if (this.ended !== undefined) return
    if (++this.#ticks % WITNESS_TICKS === 0) this.#components.loaded.store.markLastRecord()
    if (this.snapshots.isOversized || this.#components.loaded.store.space) this.snapshots.consider()
    if (this.#lackedSpace === this.lacksSpace()) return
    this.#lackedSpace = !this.#lackedSpace
    this.abstain(this.#abstains)
  }

  /** Whether the peer is a member according to the local log. */
  knows(peer: string): boolean {
    return this.#raft.knows(peer)
  }

  get status(): Status {
    return this.#raft.status()
  }

  get view(): RaftView {
    return this.#raft.view
  }

  /** Stops or resumes leading and campaigning. */
  abstain(abstains: boolean): void {
    this.#abstains = abstains
    this.#changed = true
    this.input({ kind: 'abstain', abstains: abstains || this.#lackedSpace || this.stalled !== undefined })
  }

  /** From now on, a failed write takes the replica out of service only until the write succeeds. */
  retryWrites(): void {
    const { group, clock, loaded, report } = this.#components
    const setStalled = (error: MeshError | undefined): void => {
      this.stalled = error
      this.abstain(this.#abstains)
    }
    loaded.store.writes.enableRetries({
      clock,
      stalled: (error) => {
        setStalled(error)
        report({ kind: 'consensus-failed', group, code: error.code, message: error.message })
      },
      resumed: () => {
        setStalled(undefined)
        const message = 'The disk accepts writes again, and this node takes part in the group again.'
        report({ kind: 'consensus-recovery', group, phase: 'rejoined', message })
      }
    })
  }

  /**
   * Applies the whole log, committed or not, and replaces it with a snapshot at a recovery index above `previous`.
   * Resolves with that index once that is on disk; the replica then still abstains. The caller must withhold messages
   * meanwhile.
   */
  async recover(configuration: Configuration, previous: number): Promise<number> {
    const { clock, state } = this.#components
    this.#recovering = true
    this.abstain(true)
    // Stepping down rejects pending proposals. They must not be acknowledged by the entries applied below.
    await new Promise<void>((resolve) => clock.endOfIteration(resolve))
    this.checkAlive()
    const { log, term } = this.view
    const recoveryIndex = nextRecoveryIndex(Math.max(log.last, term, previous), clock.now())
    this.applier.apply(log.slice(this.applier.index + 1, log.last, Infinity))
    state.recover?.(recoveryIndex)
    const data = await this.snapshots.capture()
    this.input({ kind: 'recover', snapshot: { index: recoveryIndex, term: recoveryIndex, configuration, data } })
    this.checkAlive()
    await this.applier.waiters.wait(recoveryIndex, {})
    this.#recovering = false
    return recoveryIndex
  }

  input(input: RaftInput, sink = IGNORE): void {
    if (this.ended !== undefined) return
    try {
      this.#raft.handle(input, sink)
    } catch (error) {
      // A Raft invariant was violated, so the state cannot be trusted.
      this.fail(error)
    }
    this.#scheduleDrain()
  }

  /** Like `input`, but throws if Raft refuses. */
  ask(input: RaftInput): void {
    // A transfer or a change of members may need any follower.
    this.#appends.flush()
    const effects: RaftEffect[] = []
    this.input(input, effects)
    this.checkAlive()
    for (const effect of effects)
      if (effect.kind === 'refused') throw refusalOf(effect.reason, this.group, effect.leader)
  }

  checkAlive(): void {
    if (this.ended !== undefined) throw this.ended
  }

  /**
   * Submits the new proposals and reads as one batch. An idle group does so once the running code has ended, and a busy
   * one at the end of the event loop iteration.
   */
  gather(): void {
    if (this.#gathering) return
    this.#gathering = true
    const submit = (): void => {
      this.#gathering = false
      if (this.ended === undefined) this.#submitBatch()
    }
    if (this.proposals.size === 1) microtask(submit)
    else this.#components.clock.endOfIteration(submit)
  }

  #submitBatch(): void {
    this.#askReads()
    const effects: RaftEffect[] = []
    const data = this.proposals.gathered
    if (data.length > 0) this.input({ kind: 'propose', data }, effects)
    for (const effect of effects) {
      if (effect.kind === 'accepted') this.proposals.accepted(effect.index, effect.term)
      else this.proposals.refused(refusalOf(effect.reason, this.group, effect.leader))
    }
  }

  /** Submits the next batch of reads, unless one is still in flight. */
  #askReads(): void {
    const context = this.reads.ask()
    if (context === undefined) return
    const effects: RaftEffect[] = []
    this.input({ kind: 'read', context }, effects)
    for (const effect of effects)
      if (effect.kind === 'refused') this.reads.refused(context, refusalOf(effect.reason, this.group, effect.leader))
  }

  /** Deferred, so that all messages from one network chunk share a write. */
  #scheduleDrain(): void {
    if (this.#draining) return
    this.#draining = true
    microtask(() => this.#drainReady())
  }

  #drainReady(): void {
    try {
      while (this.ended === undefined) {
        const ready = this.#raft.take()
        if (ready === undefined) break
        this.#processReady(ready)
      }
    } catch (error) {
      this.fail(error)
    }
    this.#draining = false
    if (this.ended === undefined) this.changes.check(() => this.status)
    if (this.#changed) this.#notifyChange()
  }

  #processReady({ write, atOnce, commits, afterPersist, committed, reads, abandonedReads, soft }: Ready): void {
    // Start the write first, so that it overlaps with sending (thesis 10.2.1).
    if (write !== undefined && (this.changes.written(write.entries) || write.snapshot !== undefined))
      this.#changed = true
    if (write !== undefined || afterPersist.length > 0) this.#persistence.add(write, afterPersist)
    if (write?.sync === false) this.#saveCommitSoon()
    if (atOnce.length > 0) this.#appends.send(atOnce)
    if (commits.length > 0) this.#appends.sendLater(commits)
    if (committed.length > 0) this.#apply(committed, this.role === 'follower' && write?.sync === true)
    for (const read of reads) this.reads.confirmed(read)
    // The clients retry these at the next leader.
    for (const context of abandonedReads) this.reads.refused(context, this.notLeader())
    if (reads.length + abandonedReads.length > 0) this.#askReads()
    if (soft !== undefined) this.#softChange(soft)
  }

  /** A busy group carries the commit index in its log writes, so this syncs only after the last write of a burst. */
  #saveCommitSoon(): void {
    const commit = this.#persistence.unsavedCommit
    if (commit === undefined || this.ended !== undefined) return
    this.#saveTimer ??= this.#components.clock.after(SAVE_COMMIT_MS, () => {
      this.#saveTimer = undefined
      if (this.#persistence.unsavedCommit === commit) this.#persistence.saveCommit()
      else this.#saveCommitSoon()
    })
  }

  #softChange({ role, leader }: { role: Role; leader: string | undefined }): void {
    const led = this.role === 'leader'
    this.role = role
    this.leader = leader
    this.#changed = true
    if (!led || role === 'leader') return
    this.#appends.flush()
    this.proposals.lost(lostError())
    this.changes.stepsDown()
  }

  /**
   * Reports the batch as applied at the end of the iteration, so that other work can run between batches. With
   * `afterWrite` it is also applied then, while the disk is busy with the write that the leader waits for.
   */
  #apply(entries: readonly Entry[], afterWrite: boolean): void {
    if (!afterWrite) this.applier.apply(entries)
    this.#components.clock.endOfIteration(() => {
      try {
        if (afterWrite && this.ended === undefined) this.applier.apply(entries)
      } catch (error) {
        this.fail(error)
      }
      this.#reportApplied()
      if (this.ended === undefined) this.snapshots.consider()
    })
  }

  #reportApplied(): void {
    this.input({ kind: 'applied', index: this.applier.index })
  }

  /** Restores a leader's snapshot, which is allowed only once it is on disk. */
  #installed(snapshot: Snapshot): void {
    try {
      this.applier.restore(snapshot)
    } catch (error) {
      this.fail(error)
      return
    }
    this.snapshots.installed(snapshot)
    this.applier.restored()
    this.#reportApplied()
  }

  /** Stops the replica after a fatal error. The group continues without it. */
  fail(cause: unknown): void {
    if (this.ended !== undefined) return
    const { group, report } = this.#components
    const error = failureOf(cause, group)
    this.#end(error)
    report({ kind: 'consensus-failed', group, code: error.code, message: error.message })
  }

  stop(reason: MeshError): void {
    this.#persistence.saveCommit()
    this.#end(reason)
  }

  #end(error: MeshError): void {
    if (this.ended !== undefined) return
    this.ended = error
    this.#saveTimer?.cancel()
    this.#persistence.stop()
    this.#components.loaded.store.writes.stop(error)
    this.#appends.stop()
    this.proposals.refused(error)
    this.proposals.lost(error)
    this.reads.stop(error)
    this.applier.stop(error)
    this.changes.stop(error)
    this.#notifyChange()
  }

  #notifyChange(): void {
    this.#changed = false
    this.#components.clock.endOfIteration(() => attemptAll([...this.listeners], (listener) => listener()))
  }

  notLeader(): MeshError {
    return refusalOf('not-leader', this.group, this.leader)
  }
}
