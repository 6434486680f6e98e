/** Jobs in one Python worker that each report 50 tokens a second, and have a follower. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { Latency } from '../../harness/latency.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { Deployment } from './deployment.ts'

const TOKEN_MS = 20
const WARM_UP_STREAMS = 50
/** The streams start evenly within this share of their duration. */
const RAMP = 0.2

/** Runs `size` streams of `messages` tokens. A token is timed from when it was due until its follower has it. */
export const streams: Solo = async (job) => {
  await using deployment = new Deployment()
  await deployment.start()
  deployment.startWorker(job.size)
  const latency = new Latency()

  async function follow(tokens: number): Promise<void> {
    let [count, last] = [0, 0]
    for await (const update of deployment.node.jobs.watch('worker', await deployment.submit('stream', tokens))) {
      if (update.kind !== 'progress') continue
      const due = Number(update.progress)
      assert.ok(due > last, 'A token was repeated or reordered.')
      latency.record(Math.min(Date.now() - due, 60_000) * 1_000)
      last = due
      count++
    }
    assert.equal(count, tokens, 'Tokens were lost or repeated.')
  }

  async function run(width: number, tokens: number): Promise<void> {
    const gap = (RAMP * tokens * TOKEN_MS) / width
    await Promise.all(Array.from({ length: width }, (_, i) => delay(i * gap).then(() => follow(tokens))))
  }

  await run(Math.min(job.size, WARM_UP_STREAMS), job.warmUp)
  await deployment.startProfiles(job)
  latency.clear()
  const [watch, cpuPer] = [new Stopwatch(deployment.pids), deployment.watchCpu()]
  await run(job.size, job.messages)
  const messages = job.size * job.messages
  const percentiles = latency.percentiles()
  const extra = { 'p50 ms': percentiles.p50! / 1_000, ...cpuPer(messages) }
  const { seconds, cpuSeconds } = watch
  return { messages, seconds, cpuSeconds, ...percentiles, peakMiB: deployment.peakMiB, extra }
}
