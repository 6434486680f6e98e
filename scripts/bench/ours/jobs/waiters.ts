/** Measures how long a part of progress takes to its watcher, while other callers on that node wait for results. */

import { setTimeout as delay } from 'node:timers/promises'
import { JOBS_GROUP, POLL_MS } from '../../../../protocols/replicated-jobs/constants.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { repeat } from '../../workloads/load.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'

const OPTIONS = { durable: 'replicated', timeout: 60_000 } as const
const PART_MS = 50

/** `size` callers wait, each for a job without a worker. `messages` parts are timed. */
export const waiters: Solo = async ({ size, messages, inFlight }) => {
  await using plane = await ControlPlane.start(JOBS_GROUP)
  await using node = await joinAsClient('web', plane.addresses)
  await using worker = await joinAsClient('worker', plane.addresses)
  const front = await node.agent('front')
  let waiting = 0
  await repeat(size, inFlight, async () => {
    const { id } = await front.send('absent', 0, OPTIONS)
    waiting++
    node.jobs.result('absent', id).catch(() => waiting--)
  })
  await delay(2 * POLL_MS)

  await worker.agent('chat', {
    receive: async (_, ctx) => {
      for (let i = 0; i < messages; i++) await delay(PART_MS).then(() => ctx.progress(performance.now()))
    }
  })
  const watch = new Stopwatch(plane.pids)
  const { id } = await front.send('chat', 0, OPTIONS)
  const delays: number[] = []
  for await (const update of node.jobs.watch('chat', id))
    if (update.kind === 'progress') delays.push(performance.now() - (update.progress as number))
  if (waiting !== size || delays.length !== messages)
    throw new Error(`${waiting} of ${size} callers still wait, and ${delays.length} of ${messages} parts arrived.`)
  delays.sort((a, b) => a - b)
  const extra = { 'median ms': delays[messages >> 1]!, 'slowest ms': delays.at(-1)! }
  return { messages, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, peakMiB: 0, extra }
}
