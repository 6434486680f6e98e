/** Runs test files in a pool of worker processes. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { failed, type Report } from './report.ts'

const WORKER = new URL('./worker.ts', import.meta.url)

type OnReport = (file: string, report: Report) => void

/** Concurrency limit for files that start many processes. One more may run when no other file is left. */
const MAX_MULTI_PROCESS = 2

export async function runFiles(
  multiProcess: string[],
  others: string[],
  processes: number,
  onReport: OnReport
): Promise<void> {
  const work = async (...queues: string[][]): Promise<void> => {
    const next = (): string | undefined => queues.find(({ length }) => length > 0)?.shift()
    for (let file = next(); file !== undefined; file = next()) await runInWorker(file, next, onReport)
  }
  const hands = Array.from({ length: processes }, (_, i) => {
    if (i < MAX_MULTI_PROCESS) return work(multiProcess, others)
    return i === MAX_MULTI_PROCESS ? work(others, multiProcess) : work(others)
  })
  await Promise.all(hands)
}

async function runInWorker(first: string, next: () => string | undefined, onReport: OnReport): Promise<void> {
  const worker = fork(WORKER)
  const exit = once(worker, 'exit').then(([code, signal]) => code ?? signal)
  let last = first
  for (let file: string | undefined = first; file !== undefined; file = next()) {
    last = file
    worker.send(file)
    const report = await Promise.race([once(worker, 'message').then(([report]) => report as Report), exit])
    if (typeof report !== 'object') return onReport(file, failed(`terminated its process: ${report}`))
    onReport(file, report)
  }
  worker.disconnect()
  const end = await exit
  if (end !== 0) onReport(last, failed(`or an earlier file leaked a resource: ${end}`))
}
