/** The planner. It sends all jobs to the pool, disturbs the pool while it works, and checks the outcome. */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { createNode } from '../../src/index.ts'
import { loadJobs } from './flights.ts'
import { RunLog } from './run-log.ts'

const jobs = loadJobs()
const log = new RunLog()
const workers = new Map<string, ChildProcess>()

const node = await createNode({ name: 'planner' })
const planner = await node.agent('planner', { receive: ({ data }) => log.record(data) })

const arrivals = node.monitor('analyst')
for (const name of ['worker-1', 'worker-2', 'worker-3']) startWorker(name)
for await (const _ of arrivals) if (node.agents('analyst').length === workers.size) break

log.print(`sending ${jobs.length} jobs to ${workers.size} workers`)
// Each promise resolves when a worker has finished the job, however long that takes.
const receipts = jobs.map((job) => planner.send('analyst', job, { type: 'flights.analyze' }))
startWorker('worker-4')
const [interrupted] = await Promise.all([killDuringJob('worker-3'), restartDuringJob('worker-2'), ...receipts])

await Promise.all([...workers.keys()].map((name) => stopWorker(name, 'SIGTERM')))
await node.stop()

log.printResults()
log.verify(jobs, interrupted)
console.log(`All ${jobs.length} results match the data. Only ${interrupted}, the killed worker's job, ran twice.`)

function startWorker(name: string): void {
  log.print(`starting ${name}`)
  const child = fork(new URL('./worker.ts', import.meta.url), [name, String(node.multiaddrs[0])])
  child.once('exit', (code) => assert(!workers.has(name), `${name} exited unexpectedly with code ${code}`))
  workers.set(name, child)
}

async function stopWorker(name: string, signal: NodeJS.Signals): Promise<void> {
  const child = workers.get(name)!
  workers.delete(name)
  child.kill(signal)
  await once(child, 'exit')
}

async function restartDuringJob(name: string): Promise<void> {
  const airport = await log.nextStart(name)
  log.print(`SIGTERM to ${name}, which is working on ${airport}`)
  await stopWorker(name, 'SIGTERM')
  startWorker(`${name}-restarted`)
}

/** Resolves with the job that the worker was running. */
async function killDuringJob(name: string): Promise<string> {
  await log.nextStart(name)
  const airport = await log.nextStart(name)
  log.print(`SIGKILL to ${name}, which is working on ${airport}`)
  await stopWorker(name, 'SIGKILL')
  return airport
}
