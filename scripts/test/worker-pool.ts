/** Runs test files in a pool of worker processes. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { failed, type Report } from './report.ts'

const PLAYER = new URL('./worker.ts', import.meta.url)

type Told = (file: string, report: Report) => void

/** Concurrency limit for files that start many processes. One more may run when no other file is left. */
const CROWDS = 2

export async function runFiles(crowded: string[], others: string[], processes: number, told: Told): Promise<void> {
  const work = async (...queues: string[][]): Promise<void> => {
    const next = (): string | undefined => queues.find(({ length }) => length > 0)?.shift()
    for (let file = next(); file !== undefined; file = next()) await playWhileItLives(file, next, told)
  }
  const hands = Array.from({ length: processes }, (_, i) => {
    if (i < CROWDS) return work(crowded, others)
    return i === CROWDS ? work(others, crowded) : work(others)
  })
  await Promise.all(hands)
}

async function playWhileItLives(first: string, next: () => string | undefined, told: Told): Promise<void> {
  const player = fork(PLAYER)
  const exit = once(player, 'exit').then(([code, signal]) => code ?? signal)
  let last = first
  for (let file: string | undefined = first; file !== undefined; file = next()) {
    last = file
    player.send(file)
    const report = await Promise.race([once(player, 'message').then(([report]) => report as Report), exit])
    if (typeof report !== 'object') return told(file, failed(`terminated its process: ${report}`))
    told(file, report)
  }
  player.disconnect()
  const end = await exit
  if (end !== 0) told(last, failed(`or an earlier file leaked a resource: ${end}`))
}
