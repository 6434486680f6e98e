/** One worker process: `node worker.ts NAME PLANNER_ADDRESS`. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Context, createNode, type Message } from '../../src/index.ts'
import { countLate, type Job, type Report } from './flights.ts'

const BATCH_SIZE = 200
/** Stands in for the latency of a model or tool. The largest job takes 5.5 s. */
const MS_PER_FLIGHT = 5

const [worker, plannerAddress] = process.argv.slice(2) as [string, string]
const node = await createNode({ name: worker, bootstrap: [plannerAddress] })
await node.ready()

// stop() hands back the jobs that have not started and waits for the one that is running.
process.once('SIGTERM', () => void node.stop().then(() => process.exit()))
process.once('disconnect', () => process.exit())

const reporter = await node.agent('reporter')
await node.agent('analyst', { receive: analyze })

async function analyze(message: Message, { signal }: Context): Promise<void> {
  const { airport, delays } = message.data as Job
  await report({ kind: 'started', worker, airport, at: Date.now() })
  const summary = { flights: 0, late: 0 }
  while (summary.flights < delays.length) {
    const batch = delays.slice(summary.flights, summary.flights + BATCH_SIZE)
    await sleep(batch.length * MS_PER_FLIGHT, undefined, { signal })
    summary.flights += batch.length
    summary.late += countLate(batch)
    const percent = Math.floor((100 * summary.flights) / delays.length)
    if (percent < 100) await report({ kind: 'progress', worker, airport, at: Date.now(), percent })
  }
  await report({ kind: 'finished', worker, airport, at: Date.now(), summary })
}

async function report(event: Report): Promise<void> {
  await reporter.send('planner', event)
}
