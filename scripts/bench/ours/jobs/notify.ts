/** Times a call until its job's handler runs. One node makes the calls and runs the jobs, beside three voters. */

import { setTimeout as delay } from 'node:timers/promises'
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Receiver } from '../../../../src/index.ts'
import { Latency } from '../../harness/latency.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { payloads } from '../../payload.ts'
import { repeat } from '../../workloads/load.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'
import { untilParked } from './parked.ts'

const OPTIONS = { durable: 'replicated', timeout: 60_000 } as const
const WARM_UP_IN_FLIGHT = 32
/** The pause before each timed call, in which earlier writes finish. It is far too short for a job to be parked. */
const PAUSE_MS = 20

/** Where the job is when the timed call is made. An `'unsubmitted'` job does not wait, and the call is its `send()`. */
type Place = 'unsubmitted' | 'running' | 'parked'

interface Probe {
  readonly id: string
  readonly started: PromiseWithResolvers<void>
  runs: number
}

const timeToHandler =
  (place: Place): Solo =>
  async ({ messages, warmUp, bytes }) => {
    await using plane = await ControlPlane.start(JOBS_GROUP)
    await using node = await joinAsClient('worker', plane.addresses)
    const payload = payloads(bytes)
    const probes = new Map<string, Probe>()
    const handler: Receiver = async ({ id }, ctx) => {
      const probe = probes.get(id)!
      probe.runs++
      probe.started.resolve()
      if (place !== 'unsubmitted') await ctx.waitFor('go')
      return performance.now()
    }
    const worker = await node.agent('worker', { receive: [handler, { concurrency: WARM_UP_IN_FLIGHT }] })
    const submit = ({ id }: Probe) => worker.send('worker', payload(), { ...OPTIONS, id })

    async function run(count: number, inFlight: number, record?: (us: number, probe: Probe) => void): Promise<void> {
      const batch = Array.from({ length: count }, (): Probe => {
        const probe = { id: `job-${probes.size}`, started: Promise.withResolvers<void>(), runs: 0 }
        probes.set(probe.id, probe)
        return probe
      })
      if (place === 'parked') {
        const unsent = [...batch]
        await repeat(count, WARM_UP_IN_FLIGHT, () => submit(unsent.pop()!))
        await untilParked(node, count)
      }
      await repeat(count, inFlight, async () => {
        const probe = batch.pop()!
        if (place === 'running') await Promise.all([submit(probe), probe.started.promise])
        await delay(PAUSE_MS)
        const calledAt = performance.now()
        await (place === 'unsubmitted' ? submit(probe) : node.jobs.notify('worker', probe.id, 'go', payload()))
        const reachedAt = await node.jobs.result<number>('worker', probe.id)
        record?.((reachedAt - calledAt) * 1_000, probe)
      })
    }

    await run(warmUp, WARM_UP_IN_FLIGHT)
    const latency = new Latency()
    const watch = new Stopwatch(plane.pids)

    await run(messages, 1, (us, { id, runs }) => {
      if (runs !== 1) throw new Error(`The handler of ${id} ran ${runs} times instead of once.`)
      latency.record(us)
    })
    return { messages, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, peakMiB: 0, ...latency.percentiles() }
  }

export const plainJob = timeToHandler('unsubmitted')
export const notifyRunning = timeToHandler('running')
export const notifyParked = timeToHandler('parked')
