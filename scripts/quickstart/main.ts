/**
 * Demo: five local processes form a mesh and process three public data sets. One is killed halfway and restarted.
 *
 *   npm start              keep the mesh running, with a dashboard, until Ctrl-C
 *   npm start -- --once    exit when done, with code 1 if a result does not match the source data
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Dashboard } from '../../src/dashboard/server.ts'
import { argumentsOf } from '../arguments.ts'
import { compare } from './comparison.ts'
import { expectations } from './expectations.ts'
import { hosts, VICTIM } from './hosts.ts'
import type { Outcome } from './outcome.ts'
import { exampleCommands, progressLine, summary } from './report.ts'
import { SupervisedHost } from './supervisor.ts'

const { values: options } = argumentsOf(import.meta.url, { options: { once: { type: 'boolean', default: false } } })

const folder = await mkdtemp(join(tmpdir(), 'phoenix-quickstart-'))
const mesh = hosts.map((plan) => new SupervisedHost(plan, folder))
const gateway = mesh[0]!
const victim = mesh.find(({ plan }) => plan.name === VICTIM)!
let isInterrupted = false
const interrupted = new Promise<void>((resolve) => {
  // npm forwards the signal that the terminal has already sent, so it can arrive twice.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => resolve())
}).then(() => {
  isInterrupted = true
})

async function startAll(): Promise<string[]> {
  const { addresses } = await gateway.start([])
  await Promise.all(mesh.slice(1).map((host) => host.start(addresses)))
  for (const { plan, starts } of mesh) console.log(`${plan.name} is up in ${plan.zone}, process ${starts[0]!.pid}`)
  return addresses
}

/** Runs the workload. Kills and restarts one host when half of the results have arrived. */
async function work(bootstrap: string[]): Promise<Outcome> {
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
      if (message.kind !== 'progress') return
      console.log(progressLine(message.done, message.total))
      if (restarted === undefined && message.done >= message.total / 2) {
        restarted = restart(bootstrap)
        restarted.catch(reject)
      }
    })
    gateway.tell({ kind: 'work' })
  })
  await restarted
  return outcome
}

async function restart(bootstrap: string[]): Promise<void> {
  const at = performance.now()
  await victim.kill()
  console.log(`${VICTIM} was killed`)
  await victim.start(bootstrap)
  console.log(
    `${VICTIM} is back after ${((performance.now() - at) / 1000).toFixed(1)} s, process ${victim.starts[1]!.pid}`
  )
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
    console.log('\nStopping…')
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
  await Promise.all(mesh.map((host) => host.stop()))
  await rm(folder, { recursive: true, force: true })
}
