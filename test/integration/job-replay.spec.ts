import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import {
  AGENT,
  BUSY,
  type Expression,
  fails,
  type JobData,
  optionsOf,
  TYPES
} from '../../scripts/simulate/scenarios/interruptions/program.ts'
import { predict } from '../../scripts/simulate/scenarios/interruptions/reference.ts'
import { createNode, type NodeOptions } from '../../src/index.ts'
import { bundled } from '../kit/bundled.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import type { Answer, Report } from './job-replay-script.ts'

const PROGRAM = new URL('./job-replay-script.ts', import.meta.url)

const step = (name: string, failures = 0, status = 500): Expression => ({
  kind: 'step',
  name,
  ms: 0,
  tokens: 0,
  failures,
  status
})
const sequence = (...items: Expression[]): Expression => ({ kind: 'sequence', items })
const loop = (body: Expression): Expression => ({ kind: 'loop', tries: 3, body })
const fallback = (body: Expression, block: Expression): Expression => ({
  kind: 'catch',
  body,
  busy: block,
  other: block
})
const child = (name: string, body: Expression): Expression => ({
  kind: 'child',
  name,
  program: { type: 'handled', maxRetries: 0, body }
})
const calls = (count: number): Expression[] => Array.from({ length: count }, () => step('call'))

/** Each catches an error early and has one call open at a time, so every signal meets a stored error and a step. */
const BODIES: Expression[] = [
  sequence({ kind: 'catch', body: step('large', 1, BUSY), busy: step('small'), other: step('apologize') }, ...calls(6)),
  sequence(loop(step('call', 2)), step('call'), loop(step('call', 1)), ...calls(2)),
  sequence(fallback(child('ship', sequence(step('label', 1))), step('refund')), ...calls(6)),
  sequence(child('draft', sequence(fallback(step('call', 1), step('call')), ...calls(3))), ...calls(3)),
  sequence(loop(child('try', sequence(step('call', 2)))), ...calls(5)),
  sequence({ kind: 'outer', name: 'agent', body: sequence(loop(step('call', 1)), step('call')) }, ...calls(5))
]

type Call = Extract<Report, { kind: 'called' }> & { host: ChildProcess; isPaid: boolean }

/** Plays the model: a step's function runs until `pay()` answers it. */
class Processes implements AsyncDisposable {
  readonly all: ChildProcess[] = []
  readonly calls: Call[] = []
  readonly stopping = new Set<ChildProcess>()

  async start(options: NodeOptions): Promise<ChildProcess> {
    const host = fork(bundled(PROGRAM), [JSON.stringify({ ...options, logger: false })])
    this.all.push(host)
    await new Promise<void>((resolve, reject) => {
      host.once('exit', (code) => reject(new Error(`the node ended with ${code}`)))
      host.on('message', (report: Report) => {
        if (report.kind === 'up') resolve()
        else if (report.kind === 'stopping') this.stopping.add(host)
        else if (report.kind === 'called') this.calls.push({ ...report, host, isPaid: false })
      })
    })
    return host
  }

  get open(): Call[] {
    return this.calls.filter(({ isPaid, host }) => !isPaid && host.connected)
  }

  /** A step that has failed succeeds if it is called again, and the job then takes another path. */
  pay(calls: readonly Call[]): void {
    for (const call of calls) {
      const { step, place, key, host } = call
      const earlier = this.calls.filter((other) => other.isPaid && other.place.path === place.path).length
      call.isPaid = true
      host.send({ key, fails: fails(step, place, earlier) } satisfies Answer)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.map((host) => host.kill('SIGKILL') && once(host, 'exit')))
  }
}

describe('jobs that catch errors, in real processes [slow]', function () {
  this.timeout(180_000)

  it('have the results and effects of undisturbed runs after two deployments and a SIGKILL', async () => {
    await using folder = await temporaryFolder()
    await using client = await createNode({ logger: false })
    await using processes = new Processes()
    const bootstrap = client.multiaddrs.map(String)
    const startVoter = (name: string) =>
      processes.start({ bootstrap, dataDir: join(folder.path, name), controlPlane: { expect: 3 } })
    await Promise.all(['a', 'b', 'c'].map(startVoter))
    const workers = await Promise.all([0, 1].map(() => processes.start({ bootstrap })))
    const front = await client.agent('front')
    const jobs = BODIES.map((body, n): JobData => {
      return { path: `job-${n}`, round: 0, program: { type: TYPES[n % TYPES.length]!, maxRetries: 0, body } }
    })
    const allInFlight = () => until('a step of every job', () => processes.open.length === jobs.length)
    const lost: Call[] = []

    async function replace(index: number, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
      await allInFlight()
      const worker = workers[index]!
      const inFlight = () => processes.open.filter(({ host }) => host === worker)
      const exit = once(worker, 'exit')
      worker.kill(signal)
      if (signal === 'SIGKILL') lost.push(...inFlight())
      else {
        await until('the worker to drain', () => processes.stopping.has(worker))
        // On a busy machine an outer step seems to have done work of its own, so the drain lets it make further calls.
        await until('the worker to exit', () => {
          processes.pay(inFlight())
          return !worker.connected
        })
      }
      assert.deepEqual(await exit, signal === 'SIGTERM' ? [0, null] : [null, signal])
      workers[index] = await processes.start({ bootstrap })
    }

    /** Submits the jobs under a prefix, and returns their results and paid calls without it. */
    async function run(prefix: string, disturb: () => Promise<void>) {
      const ids = jobs.map(({ path }) => prefix + path)
      for (const [n, data] of jobs.entries()) {
        const options = { ...optionsOf(data.program), durable: 'replicated', timeout: 60_000 } as const
        await front.send(AGENT, { ...data, path: ids[n] }, { ...options, id: ids[n]! })
      }
      await disturb()
      const paying = setInterval(() => processes.pay(processes.open), 10)
      const results = await Promise.all(ids.map((id) => client.jobs.result(AGENT, id, { timeout: 60_000 }))).finally(
        () => clearInterval(paying)
      )
      const paid = processes.calls.filter(({ isPaid, place }) => isPaid && place.path.startsWith(prefix))
      const effects = paid.map(({ place }) => place.path).sort()
      return JSON.parse(JSON.stringify({ results, effects }).replaceAll(prefix, ''))
    }

    const alone = await run('alone/', async () => {})
    const disturbed = await run('disturbed/', async () => {
      await allInFlight()
      processes.pay(processes.open)
      for (const index of [0, 1, 0, 1]) await replace(index, 'SIGTERM')
      await allInFlight()
      await replace(workers.indexOf(processes.open[0]!.host), 'SIGKILL')
    })

    const predictions = jobs.map((data) => predict(data, () => undefined)!)
    assert.deepEqual(
      alone.results,
      predictions.map(({ result }) => result)
    )
    assert.deepEqual(alone.effects, predictions.flatMap(({ calls }) => [...calls.keys()]).sort())
    assert.deepEqual(disturbed, alone)
    assert.ok(lost.length > 0, 'no step was in flight at the SIGKILL')
    for (const { place, key } of lost) {
      const keys = processes.calls.filter((call) => call.place.path === place.path).map((call) => call.key)
      assert.deepEqual(keys, [key, key])
    }
  })
})
