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

/** Most tests in these folders use real sockets or processes. The others mostly compute. */
const ON_REAL_NETWORK =
  /^test\/(acceptance|attacks|bench|cli|conformance|dashboard|examples|gateways|integration|network|package|quickstart|upgrade)\//
/** Long files start first, so that they do not run alone at the end. */
const LONG = /^test\/(simulation|package|examples|bench\/short|docs\/programs|cli\/commands|integration\/.*torture)/

/**
 * Half of the workers start with the tests on the real network, whose waits the other half fill. Workers take the files
 * of a queue from both ends. Each therefore loads and optimises only a part of the source.
 */
export async function runFiles(
  assignments: readonly Assignment[],
  processes: number,
  onReport: OnReport
): Promise<void> {
  const ordered = assignments.toSorted((a, b) => Number(LONG.test(b.file)) - Number(LONG.test(a.file)))
  const real = ordered.filter(({ file }) => ON_REAL_NETWORK.test(file))
  const others = ordered.filter(({ file }) => !ON_REAL_NETWORK.test(file))
  const work = async (index: number): Promise<void> => {
    // The last worker never joins the first queue, because too many processes at once would miss their deadlines.
    const queues = index < processes / 2 ? [real, others] : index < processes - 1 ? [others, real] : [others]
    const next = (): Assignment | undefined => {
      const queue = queues.find(({ length }) => length > 0)
      if (queue === undefined) return undefined
      return index % 2 === 0 || LONG.test(queue[0]!.file) ? queue.shift() : queue.pop()
    }
    for (let first = next(); first !== undefined; first = next()) await runInWorker(first, next, onReport)
  }
  await Promise.all(Array.from({ length: processes }, (_, index) => work(index)))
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
  if (end !== 0) onReport(file, failed(`or an earlier file leaked a resource or threw after its tests: ${end}`))
}

/** V8 adds and removes options between versions, and refuses to start with an unknown one. */
function supported(options: readonly string[]): string[] {
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })
  return options.filter((option) => known.includes(`  ${option.split('=')[0]} (`))
}
