/**
 * Runs a mixed workload on three long-lived nodes while short-lived peers and agents come and go. Fails if the heap
 * plus buffers of any node, after garbage collection, grow by 0.1 MB a minute or more in the second half of the run.
 *
 *   npm run soak -- [--minutes 30]
 *
 * Caches fill during the first minutes, so a much shorter run is expected to fail. To find a leak, send SIGUSR2 to a
 * node's process twice and compare the heap snapshots that it writes to the current directory.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { argumentsOf } from '../arguments.ts'
import { growthPerMinute, problemsOf, type Sample } from './verdict.ts'
import type { Setup, Started } from './worker.ts'
import { RESIDENTS } from './workload.ts'

const SAMPLES = 30
/**
 * Compiled code is part of the heap. At this pace V8 would go on optimising and discarding functions throughout the
 * run, which can both mimic and hide a leak. These flags compile each function once, to bytecode only. Machine code
 * would add about a kilobyte for each rarely used function, which V8 normally only interprets.
 */
const STEADY_CODE_SIZE = ['--max-opt=0', '--no-lazy-feedback-allocation', '--no-flush-bytecode']

const { values } = argumentsOf(import.meta.url, { options: { minutes: { type: 'string', default: '30' } } })
const minutes = Number(values.minutes)
if (!Number.isFinite(minutes) || minutes <= 0) {
  console.error(`--minutes must be a positive number, got "${values.minutes}".`)
  process.exit(2)
}

const root = mkdtempSync(join(tmpdir(), 'phoenix-soak-'))
const workers: { name: string; child: ChildProcess; samples: Sample[] }[] = []
process.on('exit', () => {
  for (const { child } of workers) child.kill('SIGKILL')
  rmSync(root, { recursive: true, force: true, maxRetries: 5 })
})
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))

async function start(name: string, setup: Setup): Promise<Started> {
  const execArgv = ['--expose-gc', '--heapsnapshot-signal=SIGUSR2', ...STEADY_CODE_SIZE]
  const child = fork(join(import.meta.dirname, 'worker.ts'), [JSON.stringify(setup)], { execArgv })
  child.on('exit', (code, signal) => {
    console.error(`FAILED: ${name} exited with ${signal ?? code}`)
    process.exit(1)
  })
  workers.push({ name, child, samples: [] })
  console.log(`${name}: process ${child.pid}`)
  return (await once(child, 'message'))[0]
}

const bootstrap: string[] = []
const voters: string[] = []
for (let index = 0; index < RESIDENTS; index++) {
  const started = await start(`node ${index}`, { role: 'resident', index, dataDir: join(root, `${index}`), bootstrap })
  bootstrap.push(...started.addresses)
  voters.push(started.peer)
}
const residents = [...workers]
await Promise.all(residents.map(({ child }) => child.send(voters) && once(child, 'message')))
await start('visitors', { role: 'visitors', bootstrap, voters })

const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(2)
const begun = performance.now()
console.log('minute, then heap + buffers of each node in MB')
for (let i = 1; i <= SAMPLES; i++) {
  await sleep(Math.max(0, begun + (i * minutes * 60_000) / SAMPLES - performance.now()))
  const minute = (performance.now() - begun) / 60_000
  for (const { child, samples } of workers) {
    child.send('sample')
    samples.push({ ...(await once(child, 'message'))[0], minute })
  }
  const latest = residents.map(({ samples }) => samples.at(-1)!)
  const columns = latest.map(({ heap, buffers }) => `${megabytes(heap)} + ${megabytes(buffers)}`)
  console.log(`${minute.toFixed(1).padStart(5)}   ${columns.join('   ')}`)
}

const problems: string[] = []
for (const worker of workers) {
  const { name, samples } = worker
  const { operations, cpuSeconds } = samples.at(-1)!
  const measured = residents.includes(worker)
  const growth = measured ? `${(growthPerMinute(samples) / 1e6).toFixed(3)} MB a minute, ` : ''
  console.log(`\n${name}: ${growth}${cpuSeconds.toFixed(0)} s of CPU`)
  console.table(operations)
  problems.push(...problemsOf(samples, { memory: measured }).map((problem) => `FAILED: ${name}: ${problem}`))
}
console.log(problems.length === 0 ? 'PASSED' : problems.join('\n'))
process.exit(problems.length === 0 ? 0 : 1)
