/** Gathers the leader's changes of jobs into commands. */

import { encodeCommand } from '../../../protocols/replicated-jobs/command-codec.ts'
import { MAX_PROGRESS_BYTES, MAX_STEP_BYTES, RECORD_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import type { Change, ConfiguredLimits, Section, Submitter, Tick } from '../../../protocols/replicated-jobs/messages.ts'
import type { Clock } from '../../base/ports.ts'
import { Proposer, type ProposerComponents } from '../../consensus/paged/proposer.ts'
import { nameBytes } from '../core/open-waits.ts'
import { usageBytes } from '../core/spending/amounts.ts'
import type { JobState } from '../replica/job-state.ts'

/** The progress of all unfinished jobs. Each part takes memory on every voter. */
const MAX_ALL_PROGRESS = 2 ** 30
/** A batch of this many jobs suggests that another follows, and so many successes may wait this long for it. */
const LINGER = { jobs: 32, ms: 15 }
/** Successes do not wait for this long after a sign that a client or a run may depend on them. */
const HURRY_MS = 100

export class JobProposer extends Proposer<Section> {
  /** Whether the leader had access rules when it last admitted a job with `onKey`. */
  hasRules = false
  readonly #limits: ConfiguredLimits
  readonly #state: JobState
  readonly #clock: Clock
  /** In monotonic ms. */
  #largeBatchAt = Number.NEGATIVE_INFINITY
  #hurriedAt = Number.NEGATIVE_INFINITY

  constructor(limits: ConfiguredLimits, state: JobState, components: ProposerComponents) {
    super(components)
    this.#limits = limits
    this.#state = state
    this.#clock = components.clock
  }

  /** The configured limits, with fewer finished jobs if the voters' disks need the room. */
  get limits(): ConfiguredLimits {
    const { table, bytes, pinnedBytes } = this.#state
    const kept = this.disks.kept(this.#state)
    if (kept === undefined) return this.#limits
    const charged = Math.ceil((table.finished.bytes * kept) / (bytes - pinnedBytes))
    return { ...this.#limits, finishedBytes: Math.min(this.#limits.finishedBytes, charged) }
  }

  /** Whether the steps of the agent's unfinished jobs may grow by `bytes`. */
  hasRoomForSteps(agent: string, bytes: number): boolean {
    const { stepBytes } = this.#state.table
    const fits = (onDisk: number): boolean =>
      stepBytes.fits(Math.min(this.#limits.backlogBytes / 4 + MAX_STEP_BYTES, onDisk), agent, bytes)
    return fits(stepBytes.total + this.disks.room(this.#state, bytes)) || fits(this.disks.maxPending)
  }

  /**
   * Lets the successes that were just added share the commit of the next submission, which halves the commits of a busy
   * queue. It does nothing if keys, clients or other changes may be waiting for them.
   */
  deferSuccesses(count: number): void {
    if (count < LINGER.jobs || this.#state.table.keys.size > 0) return
    const now = this.#clock.monotonic()
    if (now - this.#largeBatchAt < 2 * LINGER.ms && now - this.#hurriedAt > HURRY_MS) this.linger(count, LINGER.ms)
  }

  /** Commits deferred successes now, and defers none for a while. */
  hurry(): void {
    this.#hurriedAt = this.#clock.monotonic()
    this.endLinger()
  }

  add(change: Change): number {
    if (change.kind === 'progress') return this.addSection(change, 1, change.data.length)
    if (change.kind !== 'succeeded' && change.kind !== 'reach' && change.kind !== 'spent') this.hurry()
    if (change.kind === 'schedule') return this.addSection(change, 1, change.definition?.job.length ?? 0)
    if (change.kind === 'counted' && change.facts?.usage)
      return this.addSection(change, 1, usageBytes(change.facts.usage))
    if (!('data' in change)) return this.addSection(change, 1, 0)
    const setbacks = 'setbacks' in change ? change.setbacks : undefined
    const bytes =
      setbacks === undefined ? 0 : (setbacks.history?.length ?? 0) + nameBytes(setbacks.waits ?? setbacks.parked)
    return this.addSection(change, 1, change.data.length + bytes)
  }

  /** Passes on the result of the item that was just added at `index`, unless the leadership ends first. */
  onApplied(index: number, use: (result: number) => unknown): void {
    this.committed.then(({ results }) => use(results[index]!)).catch(() => {})
  }

  /** Returns the index of the first job in the results of `committed`. */
  addBatch({ owner, zone }: Submitter, batch: Uint8Array, jobs: number, tick?: Tick): number {
    if (jobs >= LINGER.jobs) this.#largeBatchAt = this.#clock.monotonic()
    return this.addSection({ kind: 'batch', owner, zone, batch, tick }, jobs, batch.length)
  }

  protected encode(time: number, sections: readonly Section[], size: number): Uint8Array {
    const { limits } = this
    const { backlogBytes, progressBytes } = this.#state.table
    const added = size + RECORD_OVERHEAD * sections.length
    const room = Math.floor(this.disks.room(this.#state, added))
    // Submissions were admitted before they were added. Ticks and progress are left to the table.
    const isAdmitted = sections.some((section) => section.kind === 'batch' && section.tick === undefined)
    const configured = Math.min(MAX_ALL_PROGRESS, Math.floor(limits.backlogBytes / 4) + MAX_PROGRESS_BYTES)
    const onDisk = progressBytes + room
    const progress = Math.floor(
      Math.min(configured, onDisk < configured ? Math.max(onDisk, this.disks.maxPending) : onDisk)
    )
    const allowed = isAdmitted
      ? limits.backlogBytes
      : Math.max(0, Math.min(limits.backlogBytes, backlogBytes - progressBytes + room))
    const own = { backlogBytes: allowed, progressBytes: progress, hasRules: this.hasRules }
    return encodeCommand(time, { ...limits, ...own }, sections, size)
  }
}
