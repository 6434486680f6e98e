/**
 * Runs messages, jobs and replicated topics on three voters, a front end and a worker, while further workers are
 * replaced and short-lived peers and agents come and go. Fails if a job fails or is lost, if a replicated publication
 * is missed, or if the memory of a long-lived node keeps growing in the second half of the run.
 *
 *   npm run soak -- [--minutes 60] [--real-bounds]
 *
 * Bounded tables have the small sizes in scripts/soak/bounds.ts, unless --real-bounds is given. They fill during the
 * first 30 minutes, so a much shorter run, or one with real bounds, is expected to fail. To find a leak, send SIGUSR2
 * to a node's process twice and compare the heap snapshots that it writes to the current directory.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, utimesSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { argumentsOf } from '../arguments.ts'
import { bundle } from '../test/bundles.ts'
import { smallBounds } from './bounds.ts'
import type { ChildMessage, Listening, Setup } from './child.ts'
import { Ledger } from './ledger.ts'
import { FINISH_MS } from './operation.ts'
import { growthPerMinute, problemsOf, type Sample } from './verdict.ts'
import { VOTERS } from './workload.ts'

const SAMPLES = 30
const REPLACE_MS = 45_000
/**
 * Compiled code is part of the heap. At this pace V8 would go on optimising and discarding functions throughout the
 * run, which can both mimic and hide a leak. These flags compile each function once, to bytecode only. Machine code
 * would add about a kilobyte for each rarely used function, which V8 normally only interprets.
 */
const STEADY_CODE_SIZE = ['--max-opt=0', '--no-lazy-feedback-allocation', '--no-flush-bytecode']

const { values } = argumentsOf(import.meta.url, {
  options: { minutes: { type: 'string', default: '60' }, 'real-bounds': { type: 'boolean' } }
})
const minutes = Number(values.minutes)
if (!Number.isFinite(minutes) || minutes <= 0) {
  console.error(`--minutes must be a positive number, got "${values.minutes}".`)
  process.exit(2)
}

// Loading the source would be most of the cost of replacing a worker.
const bundles = await bundle(['scripts/soak/child.ts'], values['real-bounds'] ? [] : [smallBounds])
const root = mkdtempSync(join(tmpdir(), 'phoenix-soak-'))
const ledger = new Ledger()
const children = new Set<ChildProcess>()
const sampled: { name: string; child: ChildProcess; samples: Sample[]; isMeasured: boolean }[] = []
let replacements = 0
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL')
  rmSync(root, { recursive: true, force: true, maxRetries: 5 })
})
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))

function start(name: string, setup: Setup): ChildProcess {
  const execArgv = ['--expose-gc', '--heapsnapshot-signal=SIGUSR2', ...STEADY_CODE_SIZE]
  const isReplaced = setup.role === 'worker' && setup.isReplaced
  // A test run deletes the bundles that look unused.
  utimesSync(bundles, new Date(), new Date())
  const child = fork(join(bundles, 'scripts/soak/child.js'), [JSON.stringify(setup)], { execArgv })
  children.add(child)
  child.on('message', (message: ChildMessage) => {
    if (message.kind === 'reply') child.emit('reply', message.value)
    else ledger.record(message)
    if (message.kind === 'fault') console.error(`${name}: ${message.message}`)
  })
  child.on('exit', (code, signal) => {
    children.delete(child)
    if (child.killed && (code === 0 || signal === 'SIGKILL')) return
    console.error(`FAILED: ${name} exited with ${signal ?? code}`)
    process.exit(1)
  })
  if (!isReplaced) {
    sampled.push({ name, child, samples: [], isMeasured: setup.role !== 'visitors' })
    console.log(`${name}: process ${child.pid}`)
  }
  return child
}

/** Waits for an event of a child. A child that hangs ends the run. */
async function next<Value>(child: ChildProcess, event: 'reply' | 'exit'): Promise<Value> {
  const [value] = await once(child, event, { signal: AbortSignal.timeout(2 * FINISH_MS) }).catch((cause) => {
    throw new Error(`Process ${child.pid} did not ${event} within ${2 * FINISH_MS} ms.`, { cause })
  })
  return value
}

async function running(name: string, setup: Setup): Promise<ChildProcess> {
  const child = start(name, setup)
  await next(child, 'reply')
  return child
}

const newWorker = (): Promise<ChildProcess> =>
  running('replaced worker', { role: 'worker', isReplaced: true, bootstrap })

/** A rolling deployment without end. Every second worker is killed instead of drained. */
async function keepReplacing(first: ChildProcess): Promise<never> {
  for (let worker = first; ; replacements++) {
    const [successor] = await Promise.all([newWorker(), sleep(REPLACE_MS)])
    worker.kill(replacements % 2 === 0 ? 'SIGTERM' : 'SIGKILL')
    await next(worker, 'exit')
    worker = successor
  }
}

const bootstrap: string[] = []
const voters: string[] = []
for (let index = 0; index < VOTERS; index++) {
  const child = start(`voter ${index}`, { role: 'voter', index, dataDir: join(root, `${index}`), bootstrap })
  const { addresses, peer } = await next<Listening>(child, 'reply')
  bootstrap.push(...addresses)
  voters.push(peer)
}
await Promise.all(sampled.map(({ child }) => child.send(voters) && next(child, 'reply')))
// Every reader exists before the first publication.
const [firstWorker] = await Promise.all([
  newWorker(),
  running('worker', { role: 'worker', isReplaced: false, bootstrap })
])
await Promise.all([
  running('front end', { role: 'front', bootstrap }),
  running('visitors', { role: 'visitors', bootstrap, voters })
])
void keepReplacing(firstWorker)

const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(2)
const begun = performance.now()
console.log('minute, then heap + buffers of each process in MB')
for (let i = 1; i <= SAMPLES; i++) {
  await sleep(Math.max(0, begun + (i * minutes * 60_000) / SAMPLES - performance.now()))
  const minute = (performance.now() - begun) / 60_000
  for (const { child, samples } of sampled) {
    child.send('sample')
    samples.push({ ...(await next<Sample>(child, 'reply')), minute })
  }
  const latest = sampled.map(({ samples }) => samples.at(-1)!)
  const columns = latest.map(({ heap, buffers }) => `${megabytes(heap)} + ${megabytes(buffers)}`)
  console.log(`${minute.toFixed(1).padStart(5)}   ${columns.join('   ')}`)
}

ledger.close()
const deadline = performance.now() + FINISH_MS
while (ledger.unfinished().length > 0 && performance.now() < deadline) await sleep(1_000)
console.log(
  `\n${ledger.accepted} jobs and deliveries of publications were checked, and ${replacements} workers replaced.`
)

const problems = ledger.problems().map((problem) => `FAILED: ${problem}`)
for (const { name, samples, isMeasured } of sampled) {
  const { operations, cpuSeconds } = samples.at(-1)!
  const growth = isMeasured ? `${(growthPerMinute(samples) / 1e6).toFixed(3)} MB a minute, ` : ''
  console.log(`\n${name}: ${growth}${cpuSeconds.toFixed(0)} s of CPU`)
  if (Object.keys(operations).length > 0) console.table(operations)
  problems.push(...problemsOf(samples, { memory: isMeasured }).map((problem) => `FAILED: ${name}: ${problem}`))
}
console.log(problems.length === 0 ? 'PASSED' : problems.join('\n'))
process.exit(problems.length === 0 ? 0 : 1)
