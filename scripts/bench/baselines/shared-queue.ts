import { setTimeout as sleep } from 'node:timers/promises'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Solo } from '../harness/types.ts'
import { jobDurations } from '../job-durations.ts'

/** A pool without a network: each free worker takes the next job from one queue in memory. */
export const sharedQueue: Solo = async ({ messages, size }) => {
  const queue = jobDurations(messages).values()
  const work = async (): Promise<void> => {
    for (const duration of queue) await sleep(duration)
  }
  const watch = new Stopwatch()
  await Promise.all(Array.from({ length: size }, work))
  return { messages, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, peakMiB: 0 }
}
