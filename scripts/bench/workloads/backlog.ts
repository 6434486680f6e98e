/** The load that the Python package shares with Celery: one worker empties a queue that was filled beforehand. */
import assert from 'node:assert/strict'
import { poll } from '../harness/poll.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Job, Phase } from '../harness/types.ts'

const POLLING = { interval: 20, timeout: 600_000 }

export interface Backlog {
  /** The ids of the worker's and the servers' processes. */
  readonly pids: readonly number[]
  /** The number of results that are stored. */
  finished(): Promise<number>
  /** Called as the clock starts. */
  onMeasuring?(): void
}

/** The queue holds `warmUp + messages` jobs. The clock runs from the end of the warm-up to the last stored result. */
export async function measureBacklog({ warmUp, messages }: Job, backlog: Backlog): Promise<Phase> {
  const total = warmUp + messages
  const reach = (least: number): Promise<number> =>
    poll(`${least} results`, () => backlog.finished().then((count) => count >= least && count), POLLING)
  // In a smoke test, the whole queue may be empty by the first poll.
  const before = Math.min(await reach(warmUp), total - 1)
  const watch = new Stopwatch(backlog.pids)
  backlog.onMeasuring?.()
  assert.equal(await reach(total), total)
  return { messages: total - before, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds }
}
