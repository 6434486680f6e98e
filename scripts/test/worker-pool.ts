/** Runs test files in a pool of worker processes. */

import { execFileSync, fork } from 'node:child_process'
import { once } from 'node:events'
import { type Assignment, failed, type Report } from './report.ts'

const WORKER = new URL('./worker.ts', import.meta.url)

const V8_OPTIONS = supported([
  // A worker's heap grows with every file that it loads. By default V8 marks all of it after each 64 MiB of buffers,
  // which makes some tests ten times slower than in a new process.
  '--external-memory-accounted-in-global-limit',
  '--initial-old-space-size=256',
  // This saves about a fifth of the CPU time of a simulation.
  '--min-semi-space-size=32',
  // Most code runs too briefly to repay early optimisation. These save about a tenth.
  '--invocation-count-for-maglev=2000',
  '--invocation-count-for-turbofan=20000',
  '--invocation-count-for-osr=5000'
])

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

/** V8 adds and removes options between versions, and refuses to start with an unknown one. */
function supported(options: readonly string[]): string[] {
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })
  return options.filter((option) => known.includes(`  ${option.split('=')[0]} (`))
}
