/** Runs test files in a pool of worker processes. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { type Assignment, failed, type Report } from './report.ts'

const WORKER = new URL('./worker.ts', import.meta.url)

/** A larger young generation saves about a fifth of the CPU time of a simulation. */
const V8_OPTIONS = ['--min-semi-space-size=32']

type OnReport = (file: string, report: Report) => void

/** These start many processes, so only a few run at once. */
const MULTI_PROCESS = /^test\/(bench|cli|examples|integration|package|quickstart)/
/** Long files start first, so that they do not run alone at the end. */
const LONG = /^test\/(simulation|package|examples|bench\/short|docs\/programs|cli\/commands|integration\/.*torture)/
/** Concurrency limit for files that start many processes. One more may run when no other file is left. */
const MAX_MULTI_PROCESS = 2

export async function runFiles(
  assignments: readonly Assignment[],
  processes: number,
  onReport: OnReport
): Promise<void> {
  const ordered = assignments.toSorted((a, b) => Number(LONG.test(b.file)) - Number(LONG.test(a.file)))
  const multiProcess = ordered.filter(({ file }) => MULTI_PROCESS.test(file))
  const others = ordered.filter(({ file }) => !MULTI_PROCESS.test(file))
  const work = async (...queues: Assignment[][]): Promise<void> => {
    const next = (): Assignment | undefined => queues.find(({ length }) => length > 0)?.shift()
    for (let first = next(); first !== undefined; first = next()) await runInWorker(first, next, onReport)
  }
  const hands = Array.from({ length: processes }, (_, i) => {
    if (i < MAX_MULTI_PROCESS) return work(multiProcess, others)
    return i === MAX_MULTI_PROCESS ? work(others, multiProcess) : work(others)
  })
  await Promise.all(hands)
}

async function runInWorker(first: Assignment, next: () => Assignment | undefined, onReport: OnReport): Promise<void> {
  const worker = fork(WORKER, { execArgv: [...process.execArgv, ...V8_OPTIONS] })
  const exit = once(worker, 'exit').then(([code, signal]) => code ?? signal)
  let { file } = first
  for (let assignment: Assignment | undefined = first; assignment !== undefined; assignment = next()) {
    file = assignment.file
    worker.send(assignment)
    const report = await Promise.race([once(worker, 'message').then(([report]) => report as Report), exit])
    if (typeof report !== 'object') return onReport(file, failed(`terminated its process: ${report}`))
    onReport(file, report)
  }
  worker.disconnect()
  const end = await exit
  if (end !== 0) onReport(file, failed(`or an earlier file leaked a resource: ${end}`))
}
