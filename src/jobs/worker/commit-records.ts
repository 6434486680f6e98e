/** The worker's records of exactly-once jobs whose handler has called `ctx.commit()`. */

import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { boundedError } from '../../../protocols/paged-groups/fields.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import { encodeTrace } from '../../../protocols/replicated-jobs/history.ts'
import type { RunOutcome, RunReport, RunSuccess, Value } from '../../../protocols/replicated-jobs/messages.ts'
import { decodeRuns, encodeRuns } from '../../../protocols/replicated-jobs/report-codec.ts'
import { reservedPrefixOf } from '../../agent/state/state.ts'
import type { Change } from '../../base/core/change.ts'
import type { Coordinator } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'

/** What identifies a run in a report. */
export type RunAddress = Pick<RunReport, 'agent' | 'id' | 'time' | 'attempt'>

/** This node's store, or the group of a coordinated agent. */
export type RecordPlace = 'store' | Coordinator

const PREFIX = 'jobs/committed/'

/** The outcome of an exactly-once job whose handler has committed, and has then ended with `cause` instead of returning. */
export function unfinished(result: Value, cause: unknown, thrown: boolean): RunSuccess {
  const message = `The job has committed, but its handler did not finish. ${toRemoteShape(cause).message}`
  const error = boundedError(toRemoteShape(new MeshError('ERR_UNFINISHED', message)))
  return { ok: true, result, error, trace: thrown ? encodeTrace(cause) : undefined }
}

/** What a commit record says until the handler has ended. */
export const UNFINISHED: RunSuccess = unfinished(NO_VALUE, new Error('The end of that run was not recorded.'), false)

/** Consecutive jobs usually share their agent and time, and formatting the time is slow. */
let last = { agent: '', time: -1, prefix: '' }

export function runKey(agent: string, id: string, time: number): string {
  if (time !== last.time || agent !== last.agent) last = { agent, time, prefix: `${time}/${agent.length}/${agent}/` }
  return last.prefix + id
}

/**
 * A record is written atomically with the handler's changes, in the format of a report. It stays until the leader has
 * committed the job's success or forgotten the job, so that no later attempt commits again. The record of a coordinated
 * agent is in its group.
 */
export class CommitRecords {
  readonly #store: () => Store

  constructor(store: () => Store) {
    this.#store = store
  }

  has(key: string): boolean {
    return this.#store().version(PREFIX + key) !== 0
  }

  /** Rejects with `ERR_STORAGE`, or with `ERR_CORRUPT` or `ERR_MALFORMED` for a damaged record. */
  async read(key: string): Promise<RunOutcome | undefined> {
    const store = this.#store()
    // A record that is still being written may yet fail.
    await store.sync()
    const bytes = await store.get(PREFIX + key)
    return bytes && decodeRuns(bytes)[0]?.outcome
  }

  async *all(): AsyncGenerator<RunReport> {
    for await (const [, bytes] of this.#store().entries(PREFIX)) yield* decodeRuns(new Uint8Array(bytes))
  }

  async readShared(run: RunAddress, coordinator: Coordinator): Promise<RunOutcome | undefined> {
    const { value } = await coordinator.read(keyOf(run, coordinator), undefined)
    return value && decodeRuns(new Uint8Array(value))[0]?.outcome
  }

  /** If this write is lost, the record still says that the handler did not finish. */
  update(run: RunAddress, outcome: RunOutcome): void {
    this.#store()
      .write([recordOf(run, outcome, 'store')])
      .catch(() => {})
  }

  delete(run: RunAddress, where: RecordPlace): void {
    const changes = [{ key: keyOf(run, where), value: undefined }]
    if (where !== 'store')
      where.record({ delivery: undefined, lock: undefined, reads: new Map(), changes }).catch(() => {})
    else if (this.has(runKey(run.agent, run.id, run.time))) this.#store().writeLater(changes)
  }
}

function keyOf({ agent, id, time }: RunAddress, where: RecordPlace): string {
  return where === 'store' ? PREFIX + runKey(agent, id, time) : `${reservedPrefixOf(agent)}job-${time}/${id}`
}

export function recordOf(run: RunAddress, outcome: RunOutcome, where: RecordPlace): Change {
  const { agent, id, time, attempt } = run
  const value = encodeRuns([{ agent, id, time, attempt, phase: 'ended', firstPart: 0, parts: [], outcome }])
  return { key: keyOf(run, where), value }
}
