/** The history of one job's attempts, as the leader writes it. */

import { decodeHistory, encodeHistory, type JobAttempt } from '../../../protocols/replicated-jobs/history.ts'

type AttemptName = Pick<JobAttempt, 'attempt' | 'worker'>

/** Adds an attempt in its place, or corrects the entry that it has. */
export function withAttempt(history: string | undefined, entry: JobAttempt): string {
  const others = decodeHistory(history).filter((other) => !isSame(other, entry))
  return encodeHistory([...others, entry].sort((a, b) => a.attempt - b.attempt))
}

export function withoutAttempt(history: string | undefined, name: AttemptName): string {
  return encodeHistory(decodeHistory(history).filter((other) => !isSame(other, name)))
}

export function findAttempt(history: string | undefined, name: AttemptName): JobAttempt | undefined {
  return decodeHistory(history).find((other) => isSame(other, name))
}

/** A new leader may repeat the number of an attempt that its predecessor had not recorded. */
function isSame(a: AttemptName, b: AttemptName): boolean {
  return a.attempt === b.attempt && a.worker === b.worker
}
