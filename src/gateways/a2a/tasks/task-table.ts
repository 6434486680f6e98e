/** Stores a node's A2A tasks and evicts old ones. */

import { Task, TaskState } from '@a2a-js/sdk'
import { estimateSize } from '../../../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { Shares } from '../../../base/core/flow/fair-share.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { Store, WriteKind } from '../../../storage/types.ts'
import { type EvictableTasks, makeRoom, type TaskBudget } from '../../tasks/eviction.ts'
import { isInterrupted, timestampOf } from '../task-model.ts'
import { StepLog } from './step-log.ts'
import type { TaskRecord } from './task-store.ts'
import { messageOf, statusOf } from './turn.ts'

const PREFIX = 'a2a-task/'
const SWEEP_MS = 60_000
/** The size budget of all tasks, in multiples of the largest one. */
const MAX_FULL_TASKS = 8
/** An allowance for the objects that hold one part or message. */
const OVERHEAD_BYTES = 128
/** Shorter content is bounded well enough by its bytes and the number of tasks. */
const MIN_MEASURED_BYTES = 1_024

type LimitName = 'a2a.maxTasks' | 'limits.messageBytes' | 'limits.decodedBytes'

/** Only the record and the sizes are stored. */
export interface TableEntry {
  readonly record: TaskRecord
  readonly log: StepLog
  bytes: number
  /** The estimated memory of the task's values. */
  decodedBytes: number
  /** `bytes` after the last `recount`. */
  countedBytes?: number
  isRunning: boolean
  /** Set while the record has a change that is not stored yet. Never rejects. */
  saving?: Promise<void> | undefined
}

export interface TaskLimits {
  readonly maxTasks: number
  readonly taskTtl: number
  /** The size limit of one task's history and artifacts. */
  readonly taskBytes: number
  /** The most memory that the values of all tasks may take. */
  readonly decodedBytes: number
}

/** The tasks of a node, bounded in number, size and age, and backed by its store. A running task is never evicted. */
export class TaskTable {
  readonly limits: TaskLimits
  readonly #store: Store
  readonly #clock: Clock
  readonly #entries = new Map<string, TableEntry>()
  readonly #budgets: Record<LimitName, TaskBudget<TableEntry>>
  #bytes = 0
  #decodedBytes = 0
  #timer: Timer | undefined

  constructor(store: Store, clock: Clock, limits: TaskLimits) {
    this.#store = store
    this.#clock = clock
    this.limits = limits
    const maxBytes = MAX_FULL_TASKS * limits.taskBytes
    this.#budgets = {
      'a2a.maxTasks': { limit: limits.maxTasks, total: () => this.#entries.size, sizeOf: () => 1 },
      'limits.messageBytes': { limit: maxBytes, total: () => this.#bytes, sizeOf: ({ bytes }) => bytes },
      'limits.decodedBytes': {
        limit: limits.decodedBytes,
        total: () => this.#decodedBytes,
        sizeOf: ({ decodedBytes }) => decodedBytes
      }
    }
  }

  /** A task that was working fails. Running it again could repeat its side effects. */
  async open(): Promise<void> {
    for await (const [, value] of this.#store.entries(PREFIX)) {
      const { bytes, decodedBytes = 0, ...stored } = JSON.parse(new TextDecoder().decode(value))
      const task = Task.fromJSON(stored.task)
      const entry = this.entryOf({ ...stored, task })
      this.#entries.set(task.id, entry)
      this.#charge(entry, bytes, decodedBytes)
      if (task.status?.state !== TaskState.TASK_STATE_WORKING) continue
      const error = new MeshError('ERR_STOPPED', 'The node stopped before the task finished.')
      const message = messageOf(error, task, `${task.id}-stopped`)
      task.status = statusOf(TaskState.TASK_STATE_FAILED, this.#clock.now(), message)
      // On a full disk, the next start does this again.
      await this.save(entry).catch(() => {})
    }
    this.#sweep()
  }

  stop(): void {
    this.#timer?.cancel()
  }

  endSubscriptions(): void {
    for (const { log } of this.#entries.values()) log.close()
  }

  /** The first `reserve` adds the entry to the table. */
  entryOf(record: TaskRecord): TableEntry {
    return { record, log: new StepLog(), bytes: 0, decodedBytes: 0, isRunning: false }
  }

  get(owner: string, agent: string, id: string): TableEntry | undefined {
    const entry = this.#entries.get(id)
    if (entry?.record.owner !== owner || entry.record.agent !== agent) return undefined
    if (!this.#isExpired(entry)) return entry
    this.#delete(entry)
    return undefined
  }

  list(owner: string, agent: string): Task[] {
    return [...this.#entries.keys()].flatMap((id) => this.get(owner, agent, id)?.record.task ?? [])
  }

  /** Accounts for new content, and adds the entry if it is new. Throws `ERR_LIMIT` if there is no room. */
  reserve(entry: TableEntry, json: unknown): void {
    const { taskBytes } = this.limits
    const { id } = entry.record.task
    const text = Buffer.from(JSON.stringify(json))
    const bytes = text.length + OVERHEAD_BYTES
    if (entry.bytes + bytes > taskBytes) {
      throw new MeshError('ERR_LIMIT', `The task exceeds ${taskBytes} bytes. Raise limits.messageBytes.`)
    }
    if (!this.#entries.has(id)) this.#makeRoom(entry, 'a2a.maxTasks', 1)
    this.#makeRoom(entry, 'limits.messageBytes', bytes)
    const size = text.length < MIN_MEASURED_BYTES ? 0 : estimateSize(text, 'json')
    if (size > 0 && !entry.isRunning) this.#checkRoomToRun(entry.record.owner, size)
    this.#makeRoom(entry, 'limits.decodedBytes', size)
    this.#entries.set(id, entry)
    this.#charge(entry, bytes, size)
  }

  /** Gives back the room of content that the task no longer has. The task must have grown by a sixteenth in between. */
  recount(entry: TableEntry): void {
    if (entry.bytes < (entry.countedBytes ?? 0) * (17 / 16)) return
    const { task } = entry.record
    const text = Buffer.from(JSON.stringify(Task.toJSON(task)))
    const objects = task.artifacts.reduce((sum, { parts }) => sum + parts.length, task.history.length)
    const bytes = Math.min(0, text.length + objects * OVERHEAD_BYTES - entry.bytes)
    this.#charge(entry, bytes, Math.min(0, estimateSize(text, 'json') - entry.decodedBytes))
    entry.countedBytes = entry.bytes
    entry.log.trim()
  }

  #charge(entry: TableEntry, bytes: number, decodedBytes: number): void {
    entry.bytes += bytes
    this.#bytes += bytes
    entry.decodedBytes += decodedBytes
    this.#decodedBytes += decodedBytes
  }

  /** A running task holds several copies of its request, so running tasks may fill only half of the table. */
  #checkRoomToRun(owner: string, size: number): void {
    const running = new Shares()
    for (const entry of this.#entries.values()) if (entry.isRunning) running.add(entry.record.owner, entry.decodedBytes)
    if (running.total === 0 || running.fits(this.limits.decodedBytes / 2, owner, size)) return
    const advice = 'Retry later, or raise the heap (--max-old-space-size), and with it the default limits.decodedBytes.'
    throw new MeshError('ERR_LIMIT', `Running tasks hold too much data. ${advice}`)
  }

  async save({ record, bytes, decodedBytes }: TableEntry, kind?: WriteKind): Promise<void> {
    const value = Buffer.from(JSON.stringify({ ...record, task: Task.toJSON(record.task), bytes, decodedBytes }))
    if (kind === 'intake' && this.#store.full) await this.#store.reclaimSpace?.(value.length)
    await this.#store.write([{ key: PREFIX + record.task.id, value }], kind)
  }

  /** A caller loses its finished tasks before those that wait for it. */
  #makeRoom(growing: TableEntry, limit: LimitName, size: number): void {
    const tasks: EvictableTasks<TableEntry> = {
      entries: () => this.#entries.values(),
      ownerOf: ({ record }) => record.owner,
      isIdle: (entry) => entry !== growing && !entry.isRunning,
      evict: (idle) => {
        const finished = idle.filter(({ record }) => !isInterrupted(record.task.status))
        const candidates = finished.length > 0 ? finished : idle
        this.#delete(candidates.reduce((a, b) => (timestampOf(b.record.task) < timestampOf(a.record.task) ? b : a)))
      }
    }
    if (makeRoom(tasks, this.#budgets[limit], growing.record.owner, size)) return
    throw new MeshError(
      'ERR_LIMIT',
      `Running tasks fill this caller's share of the table. Retry later, or raise ${limit}.`
    )
  }

  #delete({ record: { task }, log, bytes, decodedBytes }: TableEntry): void {
    this.#entries.delete(task.id)
    this.#bytes -= bytes
    this.#decodedBytes -= decodedBytes
    log.close()
    this.#store.writeLater([{ key: PREFIX + task.id, value: undefined }], 'drain')
  }

  #isExpired({ record, isRunning }: TableEntry): boolean {
    return !isRunning && Date.parse(timestampOf(record.task)) + this.limits.taskTtl <= this.#clock.now()
  }

  #sweep(): void {
    for (const entry of this.#entries.values()) if (this.#isExpired(entry)) this.#delete(entry)
    this.#timer = this.#clock.after(SWEEP_MS, () => this.#sweep())
  }
}
