/** Reads the job of one turn. */

import { isQuestion, MeshError } from '../../../protocols/errors.ts'
import { isFinished, SKIP_PROGRESS } from '../../jobs/records.ts'
import type { TurnJobs, TurnPage, TurnRecord } from '../../jobs/turns.ts'
import type { JobState } from '../../jobs/types.ts'
import type { TaskUpdate, Turn, TurnState, TurnSummary } from './types.ts'

/** A job's note, as JSON. A cancellation takes the place of the next turn, so that no answer can follow it. */
export type Note = { readonly record: unknown } | { readonly cancellation: true }

export class TurnReader {
  readonly #page: (options: Parameters<TurnJobs['readTurn']>[2]) => Promise<TurnPage | undefined>
  readonly #number: number

  constructor(jobs: TurnJobs, agent: string, jobId: string, number: number) {
    this.#page = (options) => jobs.readTurn(agent, jobId, options)
    this.#number = number
  }

  /** The turn without its parts. */
  async head(signal?: AbortSignal): Promise<Turn | 'cancellation' | undefined> {
    const page = await this.#page({ after: SKIP_PROGRESS, note: true, signal })
    return page && this.#turnOf(page.record)
  }

  /** The turn with all the parts that it has now. */
  async whole(signal?: AbortSignal): Promise<Turn | 'cancellation' | undefined> {
    let page = await this.#page({ after: 0, note: true, signal })
    const head = page && this.#turnOf(page.record)
    if (page === undefined || typeof head !== 'object') return head
    const { last } = page
    const parts = new PartList(head)
    while (page !== undefined) {
      for (const part of page.parts) parts.add(part)
      if (parts.sequence >= last) return parts.turn(head)
      page = await this.#page({ after: parts.sequence, note: false, signal })
    }
    return undefined
  }

  /** The turn with only its latest part. */
  async latest(signal?: AbortSignal): Promise<Turn | undefined> {
    const head = await this.head(signal)
    if (typeof head !== 'object') return undefined
    const page = await this.#page({ after: SKIP_PROGRESS, note: false, signal })
    if (page === undefined) return undefined
    const { record, last } = page
    const position = { sequence: last, attempt: record.attempts }
    return { ...updated(head, record), parts: last === 0 ? [] : [record.progress], position }
  }

  /** Yields the parts that follow `turn`, and returns the ended turn. Returns undefined if its job has been evicted. */
  async *follow(turn: Turn, signal: AbortSignal): AsyncGenerator<TaskUpdate, Turn | undefined> {
    const parts = new PartList(turn)
    for (let seen: JobState = 'running'; ; ) {
      const page = await this.#page({ after: parts.sequence, seen, note: false, signal })
      if (page === undefined) return undefined
      for (const part of page.parts) {
        if (parts.add(part) === 'restarted') yield { kind: 'turn', turn: { ...turn, parts: [] } }
        yield { kind: 'part', turn: turn.number, data: part.data }
      }
      seen = page.record.state
      if (isFinished(seen) && parts.sequence >= page.last) return parts.turn(updated(turn, page.record))
    }
  }

  #turnOf(job: TurnRecord): Turn | 'cancellation' {
    const note: Note = JSON.parse(new TextDecoder().decode(job.note))
    if ('cancellation' in note) return 'cancellation'
    const position = { sequence: 0, attempt: 0 }
    return { ...summaryOf(job), number: this.#number, record: note.record, parts: [], worker: job.worker, position }
  }
}

/** Collects the parts of a turn's latest attempt. */
class PartList {
  sequence: number
  #attempt: number
  #parts: unknown[]

  constructor({ parts, position }: Turn) {
    this.#parts = [...parts]
    this.sequence = position.sequence
    this.#attempt = position.attempt
  }

  /** Throws `ERR_LIMIT` if earlier parts are missing, so that no client takes the rest for the whole. */
  add({ sequence, attempt, data }: TurnPage['parts'][number]): 'added' | 'restarted' {
    if (sequence !== this.sequence + 1) {
      const summary = `The control plane has dropped ${sequence - this.sequence - 1} parts of the task's output.`
      throw new MeshError('ERR_LIMIT', `${summary} Its agent stores more progress than the voters keep.`)
    }
    const isRestart = this.#parts.length > 0 && attempt !== this.#attempt
    if (isRestart) this.#parts = []
    this.#parts.push(data)
    this.sequence = sequence
    this.#attempt = attempt
    return isRestart ? 'restarted' : 'added'
  }

  turn(head: Turn): Turn {
    return { ...head, parts: this.#parts, position: { sequence: this.sequence, attempt: this.#attempt } }
  }
}

function updated(turn: Turn, job: TurnRecord): Turn {
  return { ...turn, ...summaryOf(job), subject: turn.subject, worker: job.worker }
}

export function summaryOf(job: TurnRecord): TurnSummary {
  const { type, subject, submittedAt, finishedAt = submittedAt, result } = job
  const state = stateOf(job)
  const cause = state === 'failed' || state === 'input-required' ? job.error : undefined
  const error = cause && {
    ...cause,
    message: state === 'input-required' && typeof result === 'string' ? result : cause.message,
    retryable: job.retryable === true
  }
  return { state, type, subject, createdAt: submittedAt, updatedAt: finishedAt, error }
}

function stateOf({ state, error }: TurnRecord): TurnState {
  if (state === 'succeeded') return isQuestion(error) ? 'input-required' : 'completed'
  return state === 'failed' || state === 'cancelled' ? state : 'working'
}
