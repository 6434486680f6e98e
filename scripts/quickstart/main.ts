/**
 * Demo: five local processes form a mesh and process three public data sets. One is killed halfway and restarted.
 *
 *   npm start              keep the mesh running, with a dashboard, until Ctrl-C
 *   npm start -- --once    exit when done, with code 1 if a result does not match the source data
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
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
const interrupted = new Promise<void>((resolve) => {
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, resolve)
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

/** The conventional exit code after Ctrl-C. */
const INTERRUPTED = 130

/** Resolves with the exit code. */
async function run(): Promise<number> {
  const outcome = await Promise.race([startAll().then(work), interrupted])
  if (outcome === undefined) return INTERRUPTED
  const differences = compare(outcome, expectations(), mesh)
  console.log(summary(outcome, mesh, differences))
  if (differences.length > 0) return 1
  if (!options.once) {
    const { serveDashboard } = await import('./dashboard.ts')
    await using dashboard = await serveDashboard(gateway.starts[0]!.addresses)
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
  console.error(error)
  process.exitCode = 1
} finally {
  await Promise.all(mesh.map((host) => host.stop()))
  await rm(folder, { recursive: true, force: true })
}
