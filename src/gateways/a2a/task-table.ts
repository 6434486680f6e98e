/** Stores a node's A2A tasks and evicts old ones. */

import { Task, TaskState } from '@a2a-js/sdk'
import { estimateSize } from '../../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Store, WriteKind } from '../../storage/types.ts'
import { StepLog } from './step-log.ts'
import { isInterrupted, timestampOf } from './task-model.ts'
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

/** Only the record and the sizes are stored. */
export interface TableEntry {
  readonly record: TaskRecord
  readonly log: StepLog
  bytes: number
  /** The estimated memory of the task's values. */
  decodedBytes: number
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
  #bytes = 0
  #decodedBytes = 0
  #timer: Timer | undefined

  constructor(store: Store, clock: Clock, limits: TaskLimits) {
    this.#store = store
    this.#clock = clock
    this.limits = limits
  }

  /** A task that was working fails. Running it again could repeat its side effects. */
  async open(): Promise<void> {
    for await (const [, value] of this.#store.entries(PREFIX)) {
      const { bytes, decodedBytes = 0, ...stored } = JSON.parse(new TextDecoder().decode(value))
      const task = Task.fromJSON(stored.task)
      const entry = { ...this.entryOf({ ...stored, task }), bytes, decodedBytes }
      this.#entries.set(task.id, entry)
      this.#bytes += bytes
      this.#decodedBytes += decodedBytes
      if (task.status?.state !== TaskState.TASK_STATE_WORKING) continue
      const error = new MeshError('ERR_STOPPED', 'The node stopped before the task finished.')
      task.status = statusOf(
        TaskState.TASK_STATE_FAILED,
        this.#clock.now(),
        messageOf(error, task, `${task.id}-stopped`)
      )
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
    const { maxTasks, taskBytes } = this.limits
    const { id } = entry.record.task
    const text = Buffer.from(JSON.stringify(json))
    const bytes = text.length + OVERHEAD_BYTES
    if (entry.bytes + bytes > taskBytes) {
      throw new MeshError('ERR_LIMIT', `The task exceeds ${taskBytes} bytes. Raise limits.messageBytes.`)
    }
    while (!this.#entries.has(id) && this.#entries.size >= maxTasks) this.#evict(entry, 'a2a.maxTasks')
    while (this.#bytes + bytes > MAX_FULL_TASKS * taskBytes) this.#evict(entry, 'limits.messageBytes')
    const size = text.length < MIN_MEASURED_BYTES ? 0 : estimateSize(text, 'json')
    if (size > 0 && !entry.isRunning) this.#checkRoomToRun(size)
    while (this.#decodedBytes + size > this.limits.decodedBytes) this.#evict(entry, 'limits.decodedBytes')
    this.#entries.set(id, entry)
    entry.decodedBytes += size
    this.#decodedBytes += size
    entry.bytes += bytes
    this.#bytes += bytes
  }

  /** A running task holds several copies of its request, so running tasks may fill only half of the table. */
  #checkRoomToRun(size: number): void {
    let running = 0
    for (const entry of this.#entries.values()) if (entry.isRunning) running += entry.decodedBytes
    if (running === 0 || running + size <= this.limits.decodedBytes / 2) return
    const advice = 'Retry later, or raise the heap (--max-old-space-size), and with it the default limits.decodedBytes.'
    throw new MeshError('ERR_LIMIT', `Running tasks hold too much data. ${advice}`)
  }

  async save({ record, bytes, decodedBytes }: TableEntry, kind?: WriteKind): Promise<void> {
    const value = Buffer.from(JSON.stringify({ ...record, task: Task.toJSON(record.task), bytes, decodedBytes }))
    if (kind === 'intake' && this.#store.full) await this.#store.reclaimSpace?.(value.length)
    await this.#store.write([{ key: PREFIX + record.task.id, value }], kind)
  }

  /** Evicts from the caller that uses the most, so that a busy caller cannot displace the tasks of a quiet one. */
  #evict(except: TableEntry, limit: 'a2a.maxTasks' | 'limits.messageBytes' | 'limits.decodedBytes'): void {
    const idle = [...this.#entries.values()].filter((entry) => entry !== except && !entry.isRunning)
    if (idle.length === 0) {
      throw new MeshError('ERR_LIMIT', `Running tasks fill the node's task table. Retry later, or raise ${limit}.`)
    }
    const field = limit === 'limits.decodedBytes' ? 'decodedBytes' : 'bytes'
    const usage = (own: TableEntry[]): number =>
      limit === 'a2a.maxTasks' ? own.length : own.reduce((sum, entry) => sum + entry[field], 0)
    const largest = [...Map.groupBy(idle, ({ record }) => record.owner).values()].reduce((a, b) =>
      usage(b) > usage(a) ? b : a
    )
    const finished = largest.filter(({ record }) => !isInterrupted(record.task.status))
    const candidates = finished.length > 0 ? finished : largest
    this.#delete(candidates.reduce((a, b) => (timestampOf(b.record.task) < timestampOf(a.record.task) ? b : a)))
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
