/**
 * Demo: six local processes form a mesh and process three public data sets. One is killed halfway and restarted. A
 * stream survives the reset of its connection. Then the mesh finishes a batch of replicated jobs, whose submitter and
 * leader are killed.
 *
 *   npm start              keep the mesh running, with a dashboard, until Ctrl-C
 *   npm start -- --once    exit when done, with code 1 if a result does not match the source data
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Dashboard } from '../../src/dashboard/server.ts'
import { argumentsOf } from '../arguments.ts'
import { compare } from './comparison.ts'
import { expectations } from './expectations.ts'
import { hosts, SUBMITTER, VICTIM } from './hosts.ts'
import type { Outcome, Reports, Results } from './outcome.ts'
import { exampleCommands, progressLine, summary } from './report.ts'
import { SupervisedHost } from './supervisor.ts'

const { values: options } = argumentsOf(import.meta.url, { options: { once: { type: 'boolean', default: false } } })

const folder = await mkdtemp(join(tmpdir(), 'phoenix-quickstart-'))
const mesh = hosts.map((plan) => new SupervisedHost(plan, folder))
const gateway = mesh[0]!
const victim = mesh.find(({ plan }) => plan.name === VICTIM)!
const submitter = mesh.find(({ plan }) => plan.name === SUBMITTER)!
let isInterrupted = false
const interrupted = new Promise<void>((resolve) => {
  // npm forwards the signal that the terminal has already sent, so it can arrive twice.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => resolve())
}).then(() => {
  isInterrupted = true
  console.log('\nStopping…')
})

async function startAll(): Promise<string[]> {
  const { addresses } = await gateway.start([])
  await Promise.all(mesh.slice(1).map((host) => host.start(addresses)))
  for (const { plan, starts } of mesh) console.log(`${plan.name} is up in ${plan.zone}, process ${starts[0]!.pid}`)
  return addresses
}

async function work(bootstrap: string[]): Promise<Results> {
  const outcome = await runPipeline(bootstrap)
  return { ...outcome, reports: await runJobs(bootstrap) }
}

/** Kills and restarts one host when half of the results have arrived. */
async function runPipeline(bootstrap: string[]): Promise<Outcome> {
  let restarted: Promise<unknown> | undefined
  const outcome = await new Promise<Outcome>((resolve, reject) => {
    for (const host of mesh) {
      host.on('exit', (code) => {
        if (host !== victim) reject(new Error(`${host.plan.name} exited with code ${code}`))
      })
    }
    gateway.on('message', (message) => {
      if (message.kind === 'outcome') resolve(message.outcome)
      if (message.kind === 'failed') reject(new Error(message.error))
      if (message.kind === 'cut')
        console.log(
          `\n${gateway.plan.name} had its ${message.connections} TCP connections reset after part ${message.parts} of a stream`
        )
      if (message.kind !== 'progress') return
      console.log(progressLine(message.done, message.total))
      if (restarted === undefined && message.done >= message.total / 2) {
        restarted = restart(victim, bootstrap)
        restarted.catch(reject)
      }
    })
    gateway.tell({ kind: 'work' })
  })
  console.log(`the same stream continued to its end, part ${outcome.stream.days}, without a retry`)
  await restarted
  return outcome
}

/** Kills the submitter and the leader as soon as the jobs are stored. The gateway then reads their results. */
async function runJobs(bootstrap: string[]): Promise<Reports> {
  const { ids } = await submitter.ask({ kind: 'submit' })
  const from = performance.now()
  console.log(`\n${SUBMITTER}, which has no disk, submitted ${ids.length} replicated jobs`)
  await submitter.kill()
  console.log(`${SUBMITTER} was killed`)
  const leader = await findLeader()
  console.log(`${leader.plan.name} leads the three voters that keep the jobs`)
  const collect = async (): Promise<Reports> => {
    const { reports } = await gateway.ask({ kind: 'collect', ids })
    console.log(`${gateway.plan.name} has all ${ids.length} results after ${secondsSince(from)} s`)
    return reports
  }
  const [, reports] = await Promise.all([restart(leader, bootstrap), collect()])
  return reports
}

async function findLeader(): Promise<SupervisedHost> {
  for (const deadline = performance.now() + 60_000; performance.now() < deadline; await delay(50)) {
    for (const host of mesh) if (host.plan.isVoter && (await host.ask({ kind: 'role' })).isLeader) return host
  }
  throw new Error('The voters elected no leader within 60 s.')
}

async function restart(host: SupervisedHost, bootstrap: string[]): Promise<void> {
  const from = performance.now()
  await host.kill()
  console.log(`${host.plan.name} was killed`)
  const { pid } = await host.start(bootstrap)
  console.log(`${host.plan.name} is back after ${secondsSince(from)} s, process ${pid}`)
}

function secondsSince(from: number): string {
  return ((performance.now() - from) / 1000).toFixed(1)
}

async function openDashboard(bootstrap: string[]): Promise<Dashboard> {
  const { serveDashboard } = await import('./dashboard.ts')
  const dashboard = await serveDashboard(bootstrap)
  console.log(`\nWatch the mesh in a browser. ${VICTIM} will be killed halfway:\n  ${dashboard.url}\n`)
  return dashboard
}

/** The conventional exit code after Ctrl-C. */
const INTERRUPTED = 130

/** Resolves with the exit code. */
async function run(): Promise<number> {
  const bootstrap = await Promise.race([startAll(), interrupted])
  if (bootstrap === undefined) return INTERRUPTED
  await using dashboard = options.once ? undefined : await openDashboard(bootstrap)
  const outcome = await Promise.race([interrupted, work(bootstrap)])
  if (outcome === undefined) return INTERRUPTED
  const differences = compare(outcome, expectations(), mesh)
  console.log(summary(outcome, mesh, differences))
  if (differences.length > 0) return 1
  if (dashboard !== undefined) {
    gateway.tell({ kind: 'idle' })
    console.log(exampleCommands(mesh, dashboard.url))
    await interrupted
  }
  return 0
}

try {
  process.exitCode = await run()
} catch (error) {
  // Ctrl-C also ends the dashboard's bundler, which then fails.
  if (!isInterrupted) console.error(error)
  process.exitCode = isInterrupted ? INTERRUPTED : 1
} finally {
  // The bootstrap host stops last, or the others could warn that they cannot reach it.
  await Promise.all(mesh.slice(1).map((host) => host.stop()))
  await gateway.stop()
  await rm(folder, { recursive: true, force: true })
}
