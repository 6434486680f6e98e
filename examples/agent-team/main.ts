/** Starts the team, kills parts of it, and reads every job's progress and result from a node that submitted nothing. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createNode } from 'phoenix-mesh'
import { loadJobs, type Progress, type Summary } from './flights.ts'
import { Processes } from './processes.ts'
import { RunLog } from './run-log.ts'

const VOTERS = ['voter-1', 'voter-2', 'voter-3']

const jobs = loadJobs()
const log = new RunLog()
const folder = mkdtempSync(join(tmpdir(), 'agent-team-'))
process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }))
process.once('SIGINT', () => process.exit(130))

const node = await createNode({ name: 'observer' })
const processes = new Processes(String(node.multiaddrs[0]))

log.print(`starting ${VOTERS.join(', ')}`)
let leader = ''
await new Promise<void>((elected) => {
  for (const name of VOTERS) {
    processes.start('voter', name, join(folder, name)).on('message', () => {
      leader = name
      log.print(`${name} is the leader`)
      elected()
    })
  }
})

log.print('starting the planner')
await once(processes.start('planner', 'planner'), 'message')
log.print(`SIGKILL to the planner, which has submitted ${jobs.length} jobs`)
await processes.stop('planner', 'SIGKILL')

// The jobs have been waiting for a worker.
for (const name of ['worker-1', 'worker-2', 'worker-3']) startWorker(name)
const [interrupted] = await Promise.all([disturb(), ...jobs.map(({ airport }) => follow(airport))])

await node.stop()
await processes.killAll()

log.printResults()
log.verify(jobs, interrupted)
console.log(`All ${jobs.length} results match the data. Only ${interrupted}, the killed worker's job, ran twice.`)

/** Both calls continue across the change of leader. */
async function follow(airport: string): Promise<void> {
  for await (const update of node.jobs.watch('analyst', airport)) {
    if (update.kind === 'progress') log.recordProgress(airport, update.progress as Progress)
  }
  log.recordResult(airport, await node.jobs.result<Summary>('analyst', airport))
}

/** Resolves with the job that the killed worker was running. */
async function disturb(): Promise<string> {
  const added = log.nextStart('worker-1').then(() => startWorker('worker-4'))
  const [interrupted] = await Promise.all([killDuringJob('worker-3'), restartDuringJob('worker-2'), added])
  await killLeader()
  return interrupted
}

function startWorker(name: string): void {
  log.print(`starting ${name}`)
  processes.start('worker', name)
}

async function restartDuringJob(name: string): Promise<void> {
  const airport = await log.nextStart(name)
  log.print(`SIGTERM to ${name}, which is working on ${airport}`)
  await processes.stop(name, 'SIGTERM')
  startWorker(`${name}-restarted`)
}

async function killDuringJob(name: string): Promise<string> {
  await log.nextStart(name)
  const airport = await log.nextStart(name)
  log.print(`SIGKILL to ${name}, which is working on ${airport}`)
  await processes.stop(name, 'SIGKILL')
  return airport
}

async function killLeader(): Promise<void> {
  log.print(`SIGKILL to ${leader}, the leader, with ${jobs.length - log.finished} jobs unfinished`)
  await processes.stop(leader, 'SIGKILL')
}
