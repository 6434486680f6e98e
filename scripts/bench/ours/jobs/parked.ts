/** Measures the memory and the idle CPU time of a worker and of the voters, while jobs wait for a notification. */

import { setTimeout as delay } from 'node:timers/promises'
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Node } from '../../../../src/index.ts'
import { peakMiBOf } from '../../harness/other-process.ts'
import { poll } from '../../harness/poll.ts'
import { Forked } from '../../harness/process.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { payloads } from '../../payload.ts'
import { repeat } from '../../workloads/load.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'
import type { WorkerCalls } from './waiting-worker.ts'

const WORKER = new URL('./waiting-worker.ts', import.meta.url)
const OPTIONS = { durable: 'replicated', timeout: 60_000 } as const
const PARK_TIMEOUT_MS = 600_000
const MB = 1e6

/** Resolves once the agent "worker" has exactly `count` unfinished jobs, and all of them have left their worker. */
export async function untilParked(node: Node, count: number): Promise<void> {
  const areParked = async (): Promise<boolean> => {
    const counts = (await node.jobs.counts()).find(({ agent }) => agent === 'worker')
    return counts?.scheduled === count && counts.waiting + counts.running === 0
  }
  await poll(`${count} parked jobs`, areParked, { interval: 100, timeout: PARK_TIMEOUT_MS })
}

/** `size` jobs wait. The processes settle for `seconds.warmUp`, and then idle for `seconds.measured`. */
export const parkedJobs: Solo = async ({ size, warmUp, inFlight, bytes, seconds: idle }, schedule) => {
  const worker = new Forked<WorkerCalls>(WORKER)
  using _ = { [Symbol.dispose]: () => worker.end() }
  await using plane = await ControlPlane.start(JOBS_GROUP)
  await using node = await joinAsClient('producer', plane.addresses)
  await worker.calls.start(plane.addresses, inFlight)
  const producer = await node.agent('producer')
  const payload = payloads(bytes)

  async function park(count: number): Promise<string[]> {
    const ids: string[] = []
    await repeat(count, inFlight, async () => ids.push((await producer.send('worker', payload(), OPTIONS)).id))
    await untilParked(node, count)
    return ids
  }
  async function finish(ids: string[]): Promise<void> {
    await repeat(ids.length, inFlight, async () => {
      const id = ids.pop()!
      await node.jobs.notify('worker', id, 'go', id)
      if ((await node.jobs.result('worker', id)) !== id) throw new Error(`Job ${id} did not get its notification.`)
    })
  }

  // The baseline has this warm-up too, so that both sides hold the same compiled code.
  await finish(await park(warmUp))
  const parking = new Stopwatch()
  const ids = await park(size)
  const parkingSeconds = parking.seconds

  const processes = [worker, ...plane.voters]
  const memory = () => Promise.all(processes.map(({ calls }) => calls.held()))
  const cpuMs = () => Promise.all(processes.map(({ calls }) => calls.cpuMs()))
  const idled = await schedule(async () => {
    // Without this collection, the garbage of the submissions would count as idle CPU time.
    await memory()
    await delay(idle!.warmUp * 1_000)
    const before = await cpuMs()
    const watch = new Stopwatch([worker.pid, ...plane.pids])
    await delay(idle!.measured * 1_000)
    const { seconds, cpuSeconds } = watch
    const [workerCpu, ...voterCpu] = (await cpuMs()).map((ms, i) => (ms - before[i]!) / seconds)
    const extra = { 'worker CPU ms per s': workerCpu!, 'voter CPU ms per s': Math.max(...voterCpu) }
    return { messages: Math.max(size, 1), seconds, cpuSeconds, extra }
  })
  const [workerMemory, ...voterMemory] = await memory()

  await untilParked(node, size)
  await finish(ids.slice(0, inFlight))
  const extra = {
    'worker heap MB': workerMemory!.heap / MB,
    'voter heap MB': Math.max(...voterMemory.map(({ heap }) => heap)) / MB,
    'voter resident MB': Math.max(...voterMemory.map(({ resident }) => resident)) / MB,
    ...idled.extra,
    'parking s': parkingSeconds
  }
  const peakMiB = processes.reduce((sum, { pid }) => sum + peakMiBOf(pid), 0)
  return { ...idled, peakMiB, extra }
}
