/** Runs the tasks that this node keeps itself. */

import { Message, TaskState } from '@a2a-js/sdk'
import { MeshError, RemoteError, toRemoteShape } from '../../../../protocols/errors.ts'
import type { Clock } from '../../../base/ports.ts'
import { deliver } from '../../tasks/deliver.ts'
import { isInterrupted, isTerminal, needsAuthorization, snapshot, statusEvent, timestampOf } from '../task-model.ts'
import type { Feed, Session, Step, TaskRecord, TaskStore, TaskSummary, TurnCall } from './task-store.ts'
import type { TableEntry, TaskTable } from './task-table.ts'
import { type Outcome, statusOf, Turn } from './turn.ts'

const CANCELLED = new MeshError('ERR_ABORTED', 'The client cancelled the task.')
const SUPERSEDED = new MeshError('ERR_STOPPED', 'The client sent another message to the task.')

interface Run {
  readonly abort: AbortController
  /** Never rejects. */
  readonly done: Promise<void>
}

/** Each turn is one mesh call, which depends on no client. A task is stored before a client sees it begin or end. */
export class LocalTasks implements TaskStore {
  readonly #table: TaskTable
  readonly #clock: Clock
  readonly #onStart: () => void
  readonly #runs = new Map<TableEntry, Run>()

  constructor(table: TaskTable, clock: Clock, onStart: () => void) {
    this.#onStart = onStart
    this.#table = table
    this.#clock = clock
  }

  /** The running turns. A stop fails them, also with a disk. */
  get running(): number {
    return this.#runs.size
  }

  /** Waits for the running turns, and then ends the subscriptions to waiting tasks. */
  async drain(): Promise<void> {
    while (this.#runs.size > 0) await Promise.all(Array.from(this.#runs.values(), ({ done }) => done))
    this.#table.endSubscriptions()
  }

  async stop(): Promise<void> {
    this.#table.stop()
    const reason = new MeshError('ERR_STOPPED', 'The node stopped before the task finished.')
    for (const { abort } of this.#runs.values()) abort.abort(reason)
    await this.drain()
  }

  has({ userName, agent }: Session, id: string): boolean {
    return this.#table.get(userName, agent, id) !== undefined
  }

  async open({ userName, agent }: Session, id: string): Promise<Feed | undefined> {
    const entry = this.#table.get(userName, agent, id)
    while (entry?.saving !== undefined) await entry.saving
    return entry && feedOf(entry)
  }

  async list({ userName, agent }: Session): Promise<TaskSummary[]> {
    return this.#table.list(userName, agent).map((task) => ({
      id: task.id,
      contextId: task.contextId,
      timestamp: timestampOf(task),
      state: task.status?.state
    }))
  }

  async start(session: Session, record: TaskRecord, call: TurnCall): Promise<Feed | undefined> {
    const known = this.#table.get(record.owner, record.agent, record.task.id)
    const isNew = record.task.status === undefined
    if (isNew ? known !== undefined : known?.record !== record || !isInterrupted(record.task.status)) return undefined
    const entry = known ?? this.#table.entryOf(record)
    if (entry.isRunning) {
      if (needsAuthorization(record.task.status)) this.#runs.get(entry)?.abort.abort(SUPERSEDED)
      await this.#runs.get(entry)?.done
      return undefined
    }
    this.#table.reserve(entry, Message.toJSON(call.message))
    this.#onStart()
    record.skill = call.type
    const turn = new Turn(record, call.message, {
      reserve: (json) => this.#table.reserve(entry, json),
      recount: () => this.#table.recount(entry)
    })
    entry.isRunning = true
    entry.log.push(turn.begin(this.#clock.now()))
    const feed = feedOf(entry)
    const abort = new AbortController()
    const stored = this.#table.save(entry, 'intake')
    const done = stored
      .then(() => this.#run(entry, turn, this.#call(session, record, call, abort.signal)))
      .then(
        (): Outcome => 'completed',
        (error: unknown) => outcomeOf(abort.signal.reason ?? error)
      )
      .then((outcome) => this.#finish(entry, turn.end(outcome, this.#clock.now())))
    this.#runs.set(entry, { abort, done })
    await stored.catch(() => {})
    return feed
  }

  async cancel({ userName, agent }: Session, id: string): Promise<void> {
    const entry = this.#table.get(userName, agent, id)
    if (entry === undefined) return
    for (let run = this.#runs.get(entry); run !== undefined; run = this.#runs.get(entry)) {
      run.abort.abort(CANCELLED)
      await run.done
    }
    const { task } = entry.record
    if (!isInterrupted(task.status)) return
    task.status = statusOf(TaskState.TASK_STATE_CANCELED, this.#clock.now())
    await this.#finish(entry, { event: statusEvent(task, task.status), endsResponse: true })
  }

  async *#call(
    { agent, proxy, trace }: Session,
    { task }: TaskRecord,
    { kind, type, data, extensions, key, idempotent }: TurnCall,
    signal: AbortSignal
  ): AsyncGenerator<{ data: unknown }> {
    const timeout = this.#table.limits.taskTtl
    const options = { type, trace, extensions, key, subject: task.contextId, timeout, signal }
    // A request handler answers a stream call with one part.
    if (kind !== 'message') return yield* proxy.stream(agent, data, { ...options, idempotent })
    await deliver(proxy, agent, data, options)
  }

  async #run(entry: TableEntry, turn: Turn, replies: AsyncIterable<{ data: unknown }>): Promise<void> {
    const { task } = entry.record
    for await (const { data } of replies) {
      const waited = needsAuthorization(task.status)
      const steps = turn.add(data, this.#clock.now())
      // A task that waits for an authorization survives a crash, and one that has continued does not run again.
      if (waited === needsAuthorization(task.status)) for (const step of steps) entry.log.push(step)
      else await this.#publish(entry, steps)
    }
  }

  #finish(entry: TableEntry, step: Step): Promise<void> {
    return this.#publish(entry, [step], () => {
      entry.isRunning = false
      this.#runs.delete(entry)
      if (isTerminal(entry.record.task.status)) entry.log.close()
    })
  }

  /** Stores the task before any client sees its steps. If the disk refuses it, it is still served from memory. */
  #publish(entry: TableEntry, steps: readonly Step[], after?: () => void): Promise<void> {
    const publish = (): void => {
      entry.saving = undefined
      for (const step of steps) entry.log.push(step)
      after?.()
    }
    entry.saving = this.#table.save(entry).then(publish, publish)
    return entry.saving
  }
}

function feedOf({ record, isRunning, log }: TableEntry): Feed {
  return { task: snapshot(record.task), isRunning, record, steps: log.reader() }
}

/** The details of the node's own errors are not meant for clients. */
function outcomeOf(error: unknown): Outcome {
  if (error === CANCELLED) return 'cancelled'
  return { error: error instanceof RemoteError ? error : toRemoteShape(error) }
}
