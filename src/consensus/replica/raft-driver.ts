import type { MeshError } from '../../../protocols/errors.ts'
import { attemptAll } from '../../base/attempt-all.ts'
import type { Random, Sink } from '../../base/core/machine.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { nextEpoch } from '../core/raft/epoch.ts'
import { Raft, type RaftEffect, type RaftInput, type RaftView, type Status } from '../core/raft/raft.ts'
import type { Ready } from '../core/raft/ready.ts'
import type { Configuration, Entry, Message, Role, Snapshot } from '../core/raft/types.ts'
import { Applier } from './applier.ts'
import { ClusterChanges } from './cluster-changes.ts'
import { CommitNotices } from './commit-notices.ts'
import { failureOf, refusalOf } from './errors.ts'
import type { LoadedReplica } from './load.ts'
import { RaftPersistence } from './persistence.ts'
import { LeaderProposals, lostError } from './proposals.ts'
import { ReadRequests } from './reads.ts'
import { Snapshotter } from './snapshotter.ts'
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

/** Ticks between two looks at whether the disk's last record has a witness. A guess: a second. */
const WITNESS_TICKS = 10

/** A commit index that no write has carried for this long is written by itself. */
const SAVE_COMMIT_MS = 20

const IGNORE: Sink<RaftEffect> = { push() {} }

/** The driver of `Raft`, whose docstring says what a driver owes it: what goes in, and what becomes of what comes out. */
export class RaftDriver {
  readonly group: string
  readonly proposals: LeaderProposals
  readonly reads = new ReadRequests()
  readonly applier: Applier
  readonly snapshots: Snapshotter
  readonly changes = new ClusterChanges()
  readonly listeners = new Set<() => void>()
  /** As was last told; `leader` is who leads, where known. */
  role: Role = 'follower'
  leader: string | undefined
  /** Why it takes no part any more. */
  ended: MeshError | undefined
  readonly #components: RaftDriverComponents
  readonly #raft: Raft
  readonly #persistence: RaftPersistence
  readonly #notices: CommitNotices
  #carrying = false
  #gathering = false
  #changed = false
  #ticks = 0
  #saveTimer: Timer | undefined
  /** The state machine is ahead of the commit index, so no ordinary snapshot may be taken. */
  #startingEpoch = false

  /** Throws `ERR_CORRUPT` where the state machine cannot be restored. */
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
    this.#notices = new CommitNotices(clock, components.send)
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
        if (this.#startingEpoch) return undefined
        // It may not have been told yet.
        this.#tellApplied()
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
    this.#carryOutSoon()
  }

  /** So much time has passed. */
  tick(): void {
    this.input({ kind: 'tick' })
    this.changes.tick(() => this.status)
    if (this.ended === undefined && ++this.#ticks % WITNESS_TICKS === 0) this.#components.loaded.store.bearWitness()
  }

  /** Whether the peer is a member, as far as this log tells. */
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
    this.#changed = true
    this.input({ kind: 'abstain', abstains })
  }

  /**
   * Applies the whole log, committed or not, and replaces it with the snapshot of a new epoch above `previous`. Resolves
   * with the epoch once that is on disk; the replica then still abstains. The caller must withhold messages meanwhile.
   */
  async startEpoch(configuration: Configuration, previous: number): Promise<number> {
    const { clock, state } = this.#components
    this.#startingEpoch = true
    this.abstain(true)
    // Stepping down rejects pending proposals. They must not be acknowledged by the entries applied below.
    await new Promise<void>((resolve) => clock.endOfTurn(resolve))
    this.checkAlive()
    const { log, term } = this.view
    const epoch = nextEpoch(Math.max(log.last, term, previous), clock.now())
    this.applier.apply(log.slice(this.applier.index + 1, log.last, Infinity))
    state.startEpoch?.(epoch)
    const data = await this.snapshots.capture()
    this.input({ kind: 'start-epoch', snapshot: { index: epoch, term: epoch, configuration, data } })
    this.checkAlive()
    await this.applier.waiters.wait(epoch, {})
    this.#startingEpoch = false
    return epoch
  }

  input(input: RaftInput, sink = IGNORE): void {
    if (this.ended !== undefined) return
    try {
      this.#raft.handle(input, this.#components.clock.monotonic(), sink)
    } catch (error) {
      // One of its promises would be broken: whatever the reason, what it holds cannot be trusted.
      this.fail(error)
    }
    this.#carryOutSoon()
  }

  /** Throws what it was refused with. */
  ask(input: RaftInput): void {
    const effects: RaftEffect[] = []
    this.input(input, effects)
    this.checkAlive()
    for (const effect of effects)
      if (effect.kind === 'refused') throw refusalOf(effect.reason, this.group, effect.leader)
  }

  checkAlive(): void {
    if (this.ended !== undefined) throw this.ended
  }

  /** Proposals and reads of the turn, once all of it has run: one batch, be they many. */
  gather(): void {
    if (this.#gathering) return
    this.#gathering = true
    this.#components.clock.endOfTurn(() => {
      this.#gathering = false
      if (this.ended === undefined) this.#handIn()
    })
  }

  #handIn(): void {
    this.#askReads()
    const effects: RaftEffect[] = []
    const data = this.proposals.gathered
    if (data.length > 0) this.input({ kind: 'propose', data }, effects)
    for (const effect of effects) {
      if (effect.kind === 'accepted') this.proposals.accepted(effect.index, effect.term)
      else this.proposals.refused(refusalOf(effect.reason, this.group, effect.leader))
    }
  }

  /** Those that came while the machine had others wait for its answer. */
  #askReads(): void {
    const context = this.reads.ask()
    if (context === undefined) return
    const effects: RaftEffect[] = []
    this.input({ kind: 'read', context }, effects)
    for (const effect of effects)
      if (effect.kind === 'refused') this.reads.refused(context, refusalOf(effect.reason, this.group, effect.leader))
  }

  /** Once what came together is handed in: all messages of a chunk make one write. */
  #carryOutSoon(): void {
    if (this.#carrying) return
    this.#carrying = true
    queueMicrotask(() => this.#carryOut())
  }

  #carryOut(): void {
    try {
      while (this.ended === undefined) {
        const ready = this.#raft.take()
        if (ready === undefined) break
        this.#carry(ready)
      }
    } catch (error) {
      this.fail(error)
    }
    this.#carrying = false
    if (this.ended === undefined) this.changes.look(() => this.status)
    if (this.#changed) this.#tellChange()
  }

  #carry({ write, atOnce, commits, afterPersist, committed, reads, abandonedReads, soft }: Ready): void {
    // The disk begins first: it works by itself while what need not wait for it is sent (thesis 10.2.1).
    if (write !== undefined && (this.changes.written(write.entries) || write.snapshot !== undefined))
      this.#changed = true
    if (write !== undefined || afterPersist.length > 0) this.#persistence.add(write, afterPersist)
    if (write?.sync === false) this.#saveCommitSoon()
    for (const message of atOnce) {
      if (message.kind === 'append') this.#notices.outdate(message.to)
      this.#components.send(message)
    }
    if (commits.length > 0) this.#notices.add(commits)
    if (committed.length > 0) this.#apply(committed)
    for (const read of reads) this.reads.confirmed(read)
    // No leader will confirm them in this term: who asked asks the next one.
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
    this.#notices.flush()
    this.proposals.lost(lostError())
    this.changes.stepsDown()
  }

  // ---- applying ----------------------------------------------------------------------------------------------------

  /**
   * The machine is told only once it is applied, at the end of the turn, and gives the next batch only then: others have
   * their turn in between.
   */
  #apply(entries: readonly Entry[]): void {
    this.applier.apply(entries)
    this.#components.clock.endOfTurn(() => {
      this.#tellApplied()
      if (this.ended === undefined) this.snapshots.consider()
    })
  }

  #tellApplied(): void {
    this.input({ kind: 'applied', index: this.applier.index })
  }

  /** It is on disk: only now may the state machine have it. */
  #installed(snapshot: Snapshot): void {
    try {
      this.applier.restore(snapshot)
    } catch (error) {
      this.fail(error)
      return
    }
    this.snapshots.installed(snapshot)
    this.applier.restored()
    this.#tellApplied()
  }

  // ---- ending ------------------------------------------------------------------------------------------------------

  /** It must not go on as though nothing had happened: it steps out, and the others go on without it. */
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
    this.#notices.stop()
    this.proposals.refused(error)
    this.proposals.lost(error)
    this.reads.stop(error)
    this.applier.stop(error)
    this.changes.stop(error)
    this.#tellChange()
  }

  #tellChange(): void {
    this.#changed = false
    this.#components.clock.endOfTurn(() => attemptAll([...this.listeners], (listener) => listener()))
  }

  notLeader(): MeshError {
    return refusalOf('not-leader', this.group, this.leader)
  }
}
