/** Stores a node's A2A tasks and evicts old ones. */

import { randomUUID } from 'node:crypto'
import { Task, TaskState, TaskStatus } from '@a2a-js/sdk'
import { estimateSize } from '../../../protocols/envelope/decoded-size/check.ts'
import { describeThrown, MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Store, WriteKind } from '../../storage/types.ts'

const PREFIX = 'a2a-task/'
const SWEEP_MS = 60_000
/** The size budget of all tasks, in multiples of the largest one. */
const MAX_FULL_TASKS = 8
/** An allowance for the objects that hold one part or message. */
const OVERHEAD_BYTES = 128
/** Shorter content is bounded well enough by its bytes and the number of tasks. */
const MIN_MEASURED_BYTES = 1_024

export interface TaskRecord {
  /** The authenticated caller that created the task. */
  readonly owner: string
  readonly agent: string
  skill: string
  readonly task: Task
  bytes: number
  /** The estimated memory of its values. Absent in a task that an older node stored. */
  decodedBytes?: number
}

export interface TaskLimits {
  readonly maxTasks: number
  readonly taskTtl: number
  /** The size limit of one task's history and artifacts. */
  readonly taskBytes: number
  /** The most memory that the values of all tasks may take. */
  readonly decodedBytes: number
}

/** The tasks of a node, bounded in number, size and age, and backed by its store. A working task is never evicted. */
export class TaskTable {
  readonly limits: TaskLimits
  readonly #store: Store
  readonly #clock: Clock
  readonly #records = new Map<string, TaskRecord>()
  #bytes = 0
  #decodedBytes = 0
  #timer: Timer | undefined

  constructor(store: Store, clock: Clock, limits: TaskLimits) {
    this.#store = store
    this.#clock = clock
    this.limits = limits
  }

  /** A task that was running fails. Running it again could repeat its side effects. */
  async open(): Promise<void> {
    for await (const [, value] of this.#store.entries(PREFIX)) {
      const stored = JSON.parse(new TextDecoder().decode(value))
      const record: TaskRecord = { ...stored, task: Task.fromJSON(stored.task) }
      this.#records.set(record.task.id, record)
      this.#bytes += record.bytes
      this.#decodedBytes += record.decodedBytes ?? 0
      if (!isWorking(record)) continue
      const error = new MeshError('ERR_STOPPED', 'The node stopped before the task finished.')
      record.task.status = this.status(record, TaskState.TASK_STATE_FAILED, error)
      // On a full disk, the next start does this again.
      await this.save(record).catch(() => {})
    }
    this.#sweep()
  }

  stop(): void {
    this.#timer?.cancel()
  }

  get(owner: string, agent: string, id: string): TaskRecord | undefined {
    const record = this.#records.get(id)
    return record?.owner === owner && record.agent === agent && !this.#isExpired(record) ? record : undefined
  }

  list(owner: string, agent: string): Task[] {
    return [...this.#records.keys()].flatMap((id) => this.get(owner, agent, id)?.task ?? [])
  }

  /** Accounts for new content, and adds the record if it is new. Throws `ERR_LIMIT` if there is no room. */
  reserve(record: TaskRecord, json: unknown): void {
    const { maxTasks, taskBytes } = this.limits
    const text = Buffer.from(JSON.stringify(json))
    const bytes = text.length + OVERHEAD_BYTES
    if (record.bytes + bytes > taskBytes) {
      throw new MeshError('ERR_LIMIT', `The task exceeds ${taskBytes} bytes. Raise limits.messageBytes.`)
    }
    while (!this.#records.has(record.task.id) && this.#records.size >= maxTasks) this.#evict(record, 'a2a.maxTasks')
    while (this.#bytes + bytes > MAX_FULL_TASKS * taskBytes) this.#evict(record, 'limits.messageBytes')
    const size = text.length < MIN_MEASURED_BYTES ? 0 : estimateSize(text, 'json')
    if (size > 0 && !isWorking(record)) this.#checkRoomToRun(size)
    while (this.#decodedBytes + size > this.limits.decodedBytes) this.#evict(record, 'limits.decodedBytes')
    this.#records.set(record.task.id, record)
    record.decodedBytes = (record.decodedBytes ?? 0) + size
    this.#decodedBytes += size
    record.bytes += bytes
    this.#bytes += bytes
  }

  /** A running task holds several copies of its request, so running tasks may fill only half of the table. */
  #checkRoomToRun(size: number): void {
    let running = 0
    for (const record of this.#records.values()) if (isWorking(record)) running += record.decodedBytes ?? 0
    if (running === 0 || running + size <= this.limits.decodedBytes / 2) return
    const advice = 'Retry later, or raise the heap (--max-old-space-size), and with it the default limits.decodedBytes.'
    throw new MeshError('ERR_LIMIT', `Running tasks hold too much data. ${advice}`)
  }

  async save(record: TaskRecord, kind?: WriteKind): Promise<void> {
    const value = Buffer.from(JSON.stringify({ ...record, task: Task.toJSON(record.task) }))
    if (kind === 'intake' && this.#store.full) await this.#store.reclaimSpace?.(value.length)
    await this.#store.write([{ key: PREFIX + record.task.id, value }], kind)
  }

  /** Builds a status with the current time. An error becomes its message, with the code in the metadata. */
  status({ task }: TaskRecord, state: TaskState, error?: unknown): TaskStatus {
    const timestamp = new Date(this.#clock.now()).toISOString()
    if (error === undefined) return TaskStatus.fromJSON({ state, timestamp })
    const { code, retryable, message: text } = toRemoteShape(error)
    const message = {
      messageId: randomUUID(),
      taskId: task.id,
      contextId: task.contextId,
      role: 'ROLE_AGENT',
      parts: [{ text: state === TaskState.TASK_STATE_INPUT_REQUIRED ? text : describeThrown(error) }],
      metadata: { code, retryable }
    }
    return TaskStatus.fromJSON({ state, timestamp, message })
  }

  /** Evicts from the caller that uses the most, so that a busy caller cannot displace the tasks of a quiet one. */
  #evict(except: TaskRecord, limit: 'a2a.maxTasks' | 'limits.messageBytes' | 'limits.decodedBytes'): void {
    const idle = [...this.#records.values()].filter((record) => record !== except && !isWorking(record))
    if (idle.length === 0) {
      throw new MeshError('ERR_LIMIT', `Running tasks fill the node's task table. Retry later, or raise ${limit}.`)
    }
    const field = limit === 'limits.decodedBytes' ? 'decodedBytes' : 'bytes'
    const usage = (own: TaskRecord[]): number =>
      limit === 'a2a.maxTasks' ? own.length : own.reduce((sum, record) => sum + (record[field] ?? 0), 0)
    const largest = [...Map.groupBy(idle, ({ owner }) => owner).values()].reduce((a, b) =>
      usage(b) > usage(a) ? b : a
    )
    const finished = largest.filter((record) => !needsInput(record))
    const candidates = finished.length > 0 ? finished : largest
    this.#delete(candidates.reduce((a, b) => (timestampOf(b.task) < timestampOf(a.task) ? b : a)))
  }

  #delete({ task, bytes, decodedBytes = 0 }: TaskRecord): void {
    this.#records.delete(task.id)
    this.#bytes -= bytes
    this.#decodedBytes -= decodedBytes
    this.#store.writeLater([{ key: PREFIX + task.id, value: undefined }], 'drain')
  }

  #isExpired(record: TaskRecord): boolean {
    return !isWorking(record) && Date.parse(timestampOf(record.task)) + this.limits.taskTtl <= this.#clock.now()
  }

  #sweep(): void {
    for (const record of this.#records.values()) if (this.#isExpired(record)) this.#delete(record)
    this.#timer = this.#clock.after(SWEEP_MS, () => this.#sweep())
  }
}

export function timestampOf(task: Task): string {
  return task.status?.timestamp ?? ''
}

export function needsInput({ task }: TaskRecord): boolean {
  return task.status?.state === TaskState.TASK_STATE_INPUT_REQUIRED
}

function isWorking({ task }: TaskRecord): boolean {
  return task.status?.state === TaskState.TASK_STATE_WORKING
}
