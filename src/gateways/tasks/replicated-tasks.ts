/** Keeps the tasks of MCP and A2A as replicated jobs, one job for each turn. */

import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { Clock } from '../../base/ports.ts'
import { digestOf } from '../../contracts/summaries.ts'
import type { TurnJobs } from '../../jobs/turns.ts'
import { TURN_NOTE, type TurnOptions } from '../../messaging/options/replicated-options.ts'
import { pause } from '../timers.ts'
import { type Note, summaryOf, TurnReader } from './turn-reader.ts'
import type { NewTurn, TaskName, TaskUpdate, Turn, TurnSummary } from './types.ts'

const MAX_NAME_BYTES = 256
/** Reading a task takes one call for each turn. */
const MAX_TURNS = 1_000
/** How often a watcher looks for the turn that answers a question. */
const NEXT_TURN_POLL_MS = 500
/** A cancellation is a job that is never due. */
const NEVER_MS = 2 ** 40

type Submission = 'stored' | 'duplicate' | 'conflict'

export interface ReplicatedTasksOptions {
  readonly protocol: 'a2a' | 'a2a-context' | 'mcp'
  /** The caller's authenticated name, which is also the name of `sender`. */
  readonly owner: string
  readonly sender: Agent
  /** Acts for the same caller. */
  readonly jobs: TurnJobs
  readonly clock: Pick<Clock, 'now' | 'after'>
  /** How long a turn may take, and how long a task is served after its last change, in ms. */
  readonly ttl: number
  /** Whether a task waits for another turn after this ended one. Default: if it has ended with a question. */
  readonly continues?: (turn: Turn) => boolean
}

/**
 * One caller's view of its tasks. It holds no state, so any gateway can serve any task. Every method rejects with
 * `ERR_NO_CONSENSUS` or `ERR_NO_QUORUM` if the control plane cannot be reached.
 */
export class ReplicatedTasks {
  readonly #options: ReplicatedTasksOptions
  /** Starts the id of each of the caller's jobs. */
  readonly #prefix: string

  constructor(options: ReplicatedTasksOptions) {
    this.#options = options
    this.#prefix = `task/${options.protocol}/${digestOf(options.owner)}/`
  }

  /**
   * Stores a turn, and cancels the one before it if that is still working. The turn is a `'duplicate'` if its number
   * already has the same type, data and record, and a `'conflict'` if it has anything else.
   */
  async submit(task: TaskName, number: number, turn: NewTurn): Promise<Submission> {
    if (!isValid(task.id)) throw new MeshError('ERR_LIMIT', `A task id must be text of 1 to ${MAX_NAME_BYTES} bytes.`)
    if (number > MAX_TURNS) throw new MeshError('ERR_LIMIT', `A task may have ${MAX_TURNS} turns. Start a new task.`)
    const { data, record, idempotent, ...options } = turn
    await this.#requireControlPlane()
    const { jobs, ttl } = this.#options
    const limits = { maxRetries: idempotent ? 1 : 0, ttl }
    const status = await this.#store(task, number, data, { record }, { ...options, ...limits })
    if (status !== 'conflict' && number > 1) await jobs.cancel(task.agent, this.#jobId(task, number - 1))
    return status
  }

  /** Stores `record` in a job that never runs, unless the name is taken. Resolves with the job that has the name. */
  async claim(name: TaskName, type: string, record: unknown): Promise<Turn | undefined> {
    const read = (): Promise<Turn | string | undefined> => this.#reader(name, 1).head().catch(evicted)
    const claim =
      (await read()) ?? (await this.#store(name, 1, undefined, { record }, { type, delay: NEVER_MS }).then(read))
    if (typeof claim !== 'object') return undefined
    if (claim.state === 'working') await this.#options.jobs.cancel(name.agent, this.#jobId(name, 1))
    return claim
  }

  /** All turns with all their parts. The list is empty if the task is unknown or has expired. */
  read(task: TaskName, signal?: AbortSignal): Promise<Turn[]> {
    return this.#read(task, (reader) => reader.whole(signal))
  }

  /** The first turn with only its latest part. It is cheaper than `read` for a task that cannot have a second turn. */
  async peek(task: TaskName, signal?: AbortSignal): Promise<Turn | undefined> {
    if (!isValid(task.id) || !isValid(task.agent)) return undefined
    await this.#requireControlPlane()
    const turn = await this.#reader(task, 1).latest(signal).catch(evicted)
    return typeof turn === 'object' && !this.#isExpired(turn) ? turn : undefined
  }

  /** Yields what follows `turns`, which were read before. It ends after the last turn, or when the task expires. */
  async *watch(task: TaskName, turns: readonly Turn[], signal: AbortSignal): AsyncGenerator<TaskUpdate, void> {
    let turn = turns.at(-1)
    while (turn !== undefined && !this.#isExpired(turn)) {
      if (turn.state === 'working') {
        const ended: Turn | undefined = yield* this.#reader(task, turn.number).follow(turn, signal)
        if (ended === undefined) return
        const isReplaced = ended.state === 'cancelled' && typeof (await this.#next(task, ended, signal)) === 'object'
        if (!isReplaced) yield { kind: 'turn', turn: ended }
        turn = ended
      }
      const next = await this.#next(task, turn, signal)
      if (typeof next === 'object') {
        turn = { ...next, state: 'working', error: undefined }
        yield { kind: 'turn', turn }
      } else if (!this.#isOpen(turn)) return
      else if (next === undefined) await pause(this.#options.clock, NEXT_TURN_POLL_MS, signal)
      else return yield { kind: 'turn', turn: { ...turn, state: 'cancelled', updatedAt: this.#options.clock.now() } }
    }
  }

  /** Resolves with whether the task is now cancelled. A running handler's signal is aborted. */
  async cancel(task: TaskName): Promise<boolean> {
    for (;;) {
      const turn = (await this.#read(task, (reader) => reader.head())).at(-1)
      if (turn === undefined || !this.#isOpen(turn)) return turn?.state === 'cancelled'
      const { number, type, subject } = turn
      // The next read applies the cancellation, or finds the turn that has taken its number first.
      await this.#store(task, number + 1, undefined, { cancellation: true }, { type, subject, delay: NEVER_MS })
    }
  }

  /** The last turn of each task, newest first. A question is cut short. */
  async *list(agent?: string, signal?: AbortSignal): AsyncGenerator<TaskName & TurnSummary, void> {
    const { jobs, owner, clock, ttl } = this.#options
    await this.#requireControlPlane()
    const seen = new Set<string>()
    for await (const job of jobs.listTurns(owner, { agent, signal })) {
      if (job.submittedAt + 2 * ttl <= clock.now()) return
      if (!job.id.startsWith(this.#prefix)) continue
      const id = job.id.slice(this.#prefix.length, job.id.lastIndexOf('/'))
      const key = JSON.stringify([job.agent, id])
      if (seen.has(key)) continue
      seen.add(key)
      const task = { agent: job.agent, id }
      // A cancellation has had no attempt, and the turn before it decides the task's state.
      const mayBeCancellation = job.attempts === 0 && (job.state === 'scheduled' || job.state === 'cancelled')
      const last = mayBeCancellation ? (await this.#read(task, (reader) => reader.head(signal))).at(-1) : summaryOf(job)
      if (last !== undefined && !this.#isExpired(last)) yield { ...last, ...task }
    }
  }

  async #read(task: TaskName, read: (reader: TurnReader) => ReturnType<TurnReader['head']>): Promise<Turn[]> {
    if (!isValid(task.id) || !isValid(task.agent)) return []
    await this.#requireControlPlane()
    const turns: Turn[] = []
    for (;;) {
      const next = await read(this.#reader(task, turns.length + 1)).catch(evicted)
      if (next === 'evicted') return []
      if (typeof next === 'object') {
        turns.push(next)
        continue
      }
      if (next === 'cancellation' && turns.length > 0) turns.push(await this.#applyCancellation(task, turns.pop()!))
      return turns.length === 0 || this.#isExpired(turns.at(-1)!) ? [] : turns
    }
  }

  /** Every reader does this, because the gateway that stored the cancellation may have died. */
  async #applyCancellation(task: TaskName, turn: Turn): Promise<Turn> {
    const { jobs, clock } = this.#options
    const id = this.#jobId(task, turn.number + 1)
    const cancellation = await jobs.get(task.agent, id)
    if (turn.state === 'working') await jobs.cancel(task.agent, this.#jobId(task, turn.number))
    if (cancellation?.state === 'scheduled') await jobs.cancel(task.agent, id)
    const ended = turn.state === 'working' ? await this.#reader(task, turn.number).whole() : turn
    if (typeof ended === 'object' && !this.#isOpen(ended)) return ended
    return { ...turn, state: 'cancelled', updatedAt: cancellation?.submittedAt ?? clock.now() }
  }

  #next(task: TaskName, { number }: Turn, signal: AbortSignal): ReturnType<TurnReader['head']> {
    return this.#reader(task, number + 1).head(signal)
  }

  /** Whether the task is unfinished if this is its last turn. */
  #isOpen(turn: Turn): boolean {
    if (turn.state === 'working' || turn.state === 'cancelled') return turn.state === 'working'
    return this.#options.continues?.(turn) ?? turn.state === 'input-required'
  }

  async #store(task: TaskName, number: number, data: unknown, note: Note, options: TurnOptions): Promise<Submission> {
    const turn: TurnOptions = {
      ...options,
      id: this.#jobId(task, number),
      durable: 'replicated',
      delivery: 'at-least-once',
      ordering: 'none',
      [TURN_NOTE]: Buffer.from(JSON.stringify(note))
    }
    try {
      const { status } = await this.#options.sender.send(task.agent, data, turn)
      return status === 'duplicate' ? 'duplicate' : 'stored'
    } catch (error) {
      if (propertyOf(error, 'code') === 'ERR_ID_REUSED') return 'conflict'
      throw error
    }
  }

  async #requireControlPlane(): Promise<void> {
    const { jobs, protocol } = this.#options
    await jobs.requireControlPlane().catch((cause: MeshError) => {
      const summary = `The option ${protocol}.tasks is 'replicated', so tasks need a control plane.`
      throw new MeshError('ERR_NO_CONSENSUS', `${summary} ${cause.message}`, { cause })
    })
  }

  #reader(task: TaskName, number: number): TurnReader {
    return new TurnReader(this.#options.jobs, task.agent, this.#jobId(task, number), number)
  }

  #jobId({ id }: TaskName, number: number): string {
    return `${this.#prefix}${id}/${number}`
  }

  /** The job of a working turn ends at its own `ttl`. */
  #isExpired({ state, updatedAt }: TurnSummary): boolean {
    const { clock, ttl } = this.#options
    return state !== 'working' && updatedAt + ttl <= clock.now()
  }
}

function isValid(name: string): boolean {
  return name !== '' && name.isWellFormed() && Buffer.byteLength(name) <= MAX_NAME_BYTES
}

/** A task has expired once the control plane has evicted the output of one of its turns. */
function evicted(error: unknown): 'evicted' {
  if (propertyOf(error, 'code') === 'ERR_NO_JOB') return 'evicted'
  throw error
}
