/** Jobs that wait at the same time in one Python worker: half for a child, and half for a notification. */
import assert from 'node:assert/strict'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { connectionsOf, peakMiBOf } from '../../harness/other-process.ts'
import { poll } from '../../harness/poll.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { repeat } from '../../workloads/load.ts'
import { Deployment, type EventLoop } from './deployment.ts'

const PROBE_MS = 250
const POLLING = { interval: 100, timeout: 300_000 }

/** All `size` jobs wait for `seconds.measured`, and must then return the right results. */
const waitingUnder =
  (loop: EventLoop): Solo =>
  async (job) => {
    await using deployment = new Deployment()
    await deployment.start()
    deployment.startWorker(job.inFlight, loop)
    await deployment.startProfiles(job)
    const { node, worker } = deployment
    const begun = new Set<string>()
    createInterface(worker.stdout!).on('line', (id) => begun.add(id))
    const numbers = Array.from({ length: job.size }, (_, number) => number)
    const isParent = (number: number): boolean => number % 2 === 0
    const ids: string[] = []
    const forEach = (step: (number: number) => Promise<unknown>): Promise<void> => {
      const left = numbers.values()
      return repeat(job.size, 256, () => step(left.next().value!))
    }
    const watch = new Stopwatch(deployment.pids)
    const times = { 'all wait s': 0, 'all finish s': 0 }

    async function run(): Promise<void> {
      await forEach(async (n) => (ids[n] = await deployment.submit(isParent(n) ? 'parent' : 'waiter', n)))
      const children = async () => (await node.jobs.counts()).find(({ agent }) => agent === 'child')?.waiting
      const haveBegun = async () => begun.size === job.size && (await children()) === Math.ceil(job.size / 2)
      await poll('all jobs to wait', haveBegun, POLLING)
      times['all wait s'] = watch.seconds
      await delay(job.seconds!.measured * 1_000)
      const released = watch.seconds
      await node.agent('child', { receive: [({ data }) => data, { concurrency: 256 }] })
      await forEach(async (n) => isParent(n) || node.jobs.notify('worker', ids[n]!, 'go', n))
      await forEach(async (n) => assert.equal(await node.jobs.result('worker', ids[n]!), n))
      times['all finish s'] = watch.seconds - released
    }

    const probed = await probeDuring(run(), deployment)
    const { seconds, cpuSeconds } = watch
    const extra = { ...probed, ...times, 'worker MiB': peakMiBOf(worker.pid!) }
    return { messages: job.size, seconds, cpuSeconds, peakMiB: deployment.peakMiB, extra }
  }

/** Samples the worker's connections and the gateway's health until `work` ends. A failed health check fails the run. */
async function probeDuring(work: Promise<void>, { url, worker }: Deployment): Promise<Record<string, number>> {
  let [connections, slowest] = [0, 0]
  const done = work.then(() => true)
  done.catch(() => {})
  do {
    const from = performance.now()
    const response = await fetch(`${url}/healthz`, { signal: AbortSignal.timeout(10_000) })
    assert.equal(response.status, 200, await response.text())
    slowest = Math.max(slowest, performance.now() - from)
    connections = Math.max(connections, connectionsOf(worker.pid!))
  } while (!(await Promise.race([done, delay(PROBE_MS, false)])))
  return { connections: Math.max(connections, connectionsOf(worker.pid!)), 'slowest /healthz ms': slowest }
}

export const underAsyncio: Solo = waitingUnder('asyncio')
export const underUvloop: Solo = waitingUnder('uvloop')
