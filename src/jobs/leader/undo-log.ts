/** The state of a job's undo, as the leader writes it. */

import { MeshError, type RemoteErrorShape } from '../../../protocols/errors.ts'
import { MAX_UNDO_FAILURES } from '../../../protocols/replicated-jobs/constants.ts'
import type { StateUpdate, Undo, WireRecord } from '../../../protocols/replicated-jobs/messages.ts'
import type { JobTable } from '../core/job-table.ts'
import { Status } from '../core/rows.ts'

/** Each update repeats the failures, so their texts are short. The job's history has the whole errors. */
const FAILURE_CHARS = 500

export const NOT_UNDONE: MeshError = new MeshError(
  'ERR_REPLAY_DIVERGED',
  'No step was undone, because the job cannot be replayed. Correct its handler, and then retry the job.'
)

/** The replay of such an undo would diverge too, and reverse only some of the steps that a retry needs. */
export function hasDiverged(undo: Undo | undefined): boolean {
  const error = undo?.outcome === 'failed' ? undo.error : undefined
  return error?.code === 'ERR_REPLAY_DIVERGED' && !error.thrown && error.child === undefined
}

/** The job's undo. It has no update of its own until its first attempt starts. */
export function undoOf({ undoing }: JobTable, row: number, update: StateUpdate | undefined): Undo | undefined {
  const { undo, error } = update?.setbacks ?? {}
  if (undo !== undefined || !undoing.has(row)) return undo
  return { outcome: undoing.get(row) === Status.failed ? 'failed' : 'cancelled', error, skipped: 0, failures: [] }
}

/** `step` is the undo that was given up. Without it, all remaining ones were. */
export function withFailure(undo: Undo, step: string | undefined, { name, code, message }: RemoteErrorShape): Undo {
  const cut = (text: string): string => text.slice(0, FAILURE_CHARS).toWellFormed()
  const error = { name: cut(name), code: cut(code), message: cut(message), retryable: false }
  const failures = [...undo.failures, { step, error }].slice(0, MAX_UNDO_FAILURES)
  return { ...undo, skipped: undo.skipped + 1, failures }
}

export function describeUndo({ outcome, failures }: Undo, isFinished: boolean): NonNullable<WireRecord['undo']> {
  return { state: !isFinished ? 'running' : failures.length > 0 ? 'failed' : 'succeeded', outcome, failures }
}
