/** One worker process: `node worker.ts NAME BOOTSTRAP_ADDRESS`. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Context, createNode, type Message } from 'phoenix-mesh'
import { countLate, type Job, type Progress, type Summary } from './flights.ts'

const BATCH_SIZE = 200
/** Stands in for the latency of a model or tool. The largest job takes 5.5 s. */
const MS_PER_FLIGHT = 5

const [worker, bootstrap] = process.argv.slice(2) as [string, string]
const node = await createNode({ name: worker, bootstrap: [bootstrap] })
await node.ready()

// stop() hands back the jobs that have not started and waits for the one that is running.
process.once('SIGTERM', () => void node.stop().then(() => process.exit()))
process.once('disconnect', () => process.exit())

await node.agent('analyst', { receive: analyze })

/** The control plane stores the progress and the return value. */
async function analyze(message: Message, ctx: Context): Promise<Summary> {
  const { delays } = message.data as Job
  const report = (percent: number) => ctx.progress({ worker, at: Date.now(), percent } satisfies Progress)
  const summary = { flights: 0, late: 0 }
  report(0)
  while (summary.flights < delays.length) {
    const batch = delays.slice(summary.flights, summary.flights + BATCH_SIZE)
    await sleep(batch.length * MS_PER_FLIGHT, undefined, { signal: ctx.signal })
    summary.flights += batch.length
    summary.late += countLate(batch)
    report(Math.floor((100 * summary.flights) / delays.length))
  }
  return summary
}
