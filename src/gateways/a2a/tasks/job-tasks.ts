/** Keeps A2A tasks as replicated jobs. */

import { Message, Task, TaskState } from '@a2a-js/sdk'
import type { GatewayComponents } from '../../gateway.ts'
import { ReplicatedTasks } from '../../tasks/replicated-tasks.ts'
import type { Turn as StoredTurn, TaskUpdate } from '../../tasks/types.ts'
import { withContent } from '../parts.ts'
import { snapshot } from '../task-model.ts'
import type { Feed, Session, Step, TaskRecord, TaskStore, TaskSummary, TurnCall } from './task-store.ts'
import { isRefusedAnswer, Turn, timeOf } from './turn.ts'

/** Each request rebuilds its task from the stored turns, so the gateway keeps nothing between requests. */
export class JobTasks implements TaskStore {
  readonly #components: Pick<GatewayComponents, 'jobs' | 'clock'>
  readonly #ttl: number
  /** The number of stored turns that a record was built from. */
  readonly #lengths = new WeakMap<TaskRecord, number>()

  constructor(components: Pick<GatewayComponents, 'jobs' | 'clock'>, ttl: number) {
    this.#components = components
    this.#ttl = ttl
  }

  async open(session: Session, id: string): Promise<Feed | undefined> {
    const { userName: owner, agent } = session
    const turns = await this.#tasksOf(session).read({ agent, id })
    const last = turns.at(-1)
    if (last === undefined) return undefined
    const replay = new Replay({ owner, agent, skill: '', task: Task.fromJSON({ id, contextId: last.subject }) })
    for (const turn of turns) {
      replay.begin(turn)
      for (const data of turn.parts) replay.add(data)
      // An earlier turn without an outcome was replaced by the next while it waited for an authorization.
      if (turn === last || turn.error !== undefined || turn.state === 'completed') replay.end(turn)
    }
    this.#lengths.set(replay.record, last.number)
    return this.#feedOf(session, replay, last)
  }

  async list(session: Session): Promise<TaskSummary[]> {
    const summaries: TaskSummary[] = []
    for await (const { id, subject = '', state, updatedAt } of this.#tasksOf(session).list(session.agent)) {
      const known = state === 'completed' ? TaskState.TASK_STATE_COMPLETED : undefined
      summaries.push({ id, contextId: subject, timestamp: timeOf(updatedAt), state: known })
    }
    return summaries
  }

  async start(
    session: Session,
    record: TaskRecord,
    { message, type, data, extensions, idempotent, resumes }: TurnCall
  ): Promise<Feed | undefined> {
    const { id, contextId: subject } = record.task
    const number = (this.#lengths.get(record) ?? 0) + 1
    const turn = {
      type,
      data,
      subject,
      extensions,
      idempotent: idempotent || resumes,
      trace: session.trace,
      record: Message.toJSON(message)
    }
    const status = await this.#tasksOf(session).submit({ agent: record.agent, id }, number, turn)
    if (status !== 'stored') return undefined
    const now = this.#components.clock.now()
    const stored: StoredTurn = {
      number,
      type,
      subject,
      record: turn.record,
      state: 'working',
      createdAt: now,
      updatedAt: now,
      parts: [],
      error: undefined,
      worker: undefined,
      position: { sequence: 0, attempt: 0 }
    }
    const replay = new Replay(record)
    replay.begin(stored)
    return this.#feedOf(session, replay, stored)
  }

  async cancel(session: Session, id: string): Promise<void> {
    await this.#tasksOf(session).cancel({ agent: session.agent, id })
  }

  #feedOf(session: Session, replay: Replay, last: StoredTurn): Feed {
    const { record } = replay
    const tasks = this.#tasksOf(session)
    async function* steps(signal: AbortSignal): AsyncGenerator<Step> {
      try {
        for await (const update of tasks.watch({ agent: record.agent, id: record.task.id }, [last], signal)) {
          yield* replay.apply(update)
        }
      } catch (error) {
        if (!signal.aborted) throw error
      }
    }
    return { task: snapshot(record.task), isRunning: last.state === 'working', record, steps }
  }

  #tasksOf({ userName: owner, proxy: sender }: Session): ReplicatedTasks {
    const { clock } = this.#components
    const jobs = this.#components.jobs(owner)
    return new ReplicatedTasks({ protocol: 'a2a', owner, sender, jobs, clock, ttl: this.#ttl, continues })
  }
}

function continues({ state, number, parts, error }: StoredTurn): boolean {
  return (
    state === 'input-required' || (state === 'failed' && number > 1 && parts.length === 0 && isRefusedAnswer(error))
  )
}

/** Applies stored turns to a task, in order. Parts have no time of their own, so they take that of their turn. */
class Replay {
  readonly record: TaskRecord
  /** `before` is the record as the turn found it. */
  #current: { turn: Turn; number: number; createdAt: number; before: TaskRecord } | undefined
  /** The artifacts of which subscribers may have parts from a lost attempt. */
  readonly #stale = new Set<string>()

  constructor(record: TaskRecord) {
    this.record = record
  }

  apply(update: TaskUpdate): Step[] {
    if (update.kind === 'part') return this.add(update.data)
    return update.turn.state === 'working' ? [this.begin(update.turn)] : this.end(update.turn).slice(-1)
  }

  /** A turn that starts again undoes the changes of its lost attempt. */
  begin({ type, record, number, createdAt }: StoredTurn): Step {
    if (this.#current?.number === number) {
      for (const { artifactId } of this.record.task.artifacts) this.#stale.add(artifactId)
      Object.assign(this.record, this.#current.before)
    }
    const { task, remote } = this.record
    const before = { ...this.record, remote, task: snapshot(task) }
    const message = Message.fromJSON(record)
    this.record.skill = type
    this.#current = {
      turn: new Turn(this.record, { ...message, parts: withContent(message.parts) }),
      number,
      createdAt,
      before
    }
    return this.#current.turn.begin(createdAt)
  }

  add(data: unknown): Step[] {
    return this.#current!.turn.add(data, this.#current!.createdAt).map((step) => this.#replacingStale(step))
  }

  /** The first update of a stale artifact carries all of it, and replaces the subscriber's copy. */
  #replacingStale(step: Step): Step {
    const payload = step.event?.payload
    if (payload?.$case !== 'artifactUpdate' || !this.#stale.delete(payload.value.artifact!.artifactId)) return step
    const whole = this.record.task.artifacts.find((each) => each.artifactId === payload.value.artifact!.artifactId)!
    const value = { ...payload.value, artifact: { ...whole, parts: [...whole.parts] }, append: false }
    return { event: { payload: { ...payload, value } } }
  }

  /** A task that was cancelled while it waited has both an error, which is its question, and that state. */
  end({ state, error, updatedAt }: StoredTurn): Step[] {
    const { turn } = this.#current!
    const steps = error === undefined || turn.hasEnded ? [] : [turn.end({ error }, updatedAt)]
    return state === 'completed' || state === 'cancelled' ? [...steps, turn.end(state, updatedAt)] : steps
  }
}
