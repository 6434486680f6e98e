import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createNode, type NodeOptions } from '../../src/index.ts'
import { bundled } from '../kit/bundled.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import type { Report } from './job-steps-script.ts'

const PROGRAM = new URL('./job-steps-script.ts', import.meta.url)
const JOBS = 6
const STEPS = 8

type Call = Extract<Report, { kind: 'called' }> & { host: ChildProcess; isPaid: boolean }

/** Plays the model: a step's function runs until `pay()` answers it, so every signal meets steps in flight. */
class Processes implements AsyncDisposable {
  readonly all: ChildProcess[] = []
  readonly calls: Call[] = []
  readonly stopping = new Set<ChildProcess>()
  leader: ChildProcess | undefined

  async start(options: NodeOptions): Promise<ChildProcess> {
    const host = fork(bundled(PROGRAM), [JSON.stringify({ ...options, logger: false }), String(STEPS)])
    this.all.push(host)
    await new Promise<void>((resolve, reject) => {
      host.once('exit', (code) => reject(new Error(`the node ended with ${code}`)))
      host.on('message', (report: Report) => {
        if (report.kind === 'up') resolve()
        else if (report.kind === 'leads') this.leader = host
        else if (report.kind === 'stopping') this.stopping.add(host)
        else if (report.kind === 'called') this.calls.push({ ...report, host, isPaid: false })
      })
    })
    return host
  }

  get open(): Call[] {
    return this.calls.filter(({ isPaid, host }) => !isPaid && host.connected)
  }

  pay(calls: readonly Call[]): void {
    for (const call of calls) {
      call.isPaid = true
      call.host.send(call.key)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.map((host) => host.kill('SIGKILL') && once(host, 'exit')))
  }
}

describe('steps in real processes [slow]', function () {
  this.timeout(180_000)

  it('run once across deployments, and only those in flight repeat after SIGKILL', async () => {
    await using folder = await temporaryFolder()
    await using client = await createNode({ logger: false })
    await using processes = new Processes()
    const { calls } = processes
    const bootstrap = client.multiaddrs.map(String)
    const startVoter = (name: string) =>
      processes.start({ bootstrap, dataDir: join(folder.path, name), controlPlane: { expect: 3 } })
    await Promise.all(['a', 'b', 'c'].map(startVoter))
    const workers = await Promise.all([0, 1].map(() => processes.start({ bootstrap })))
    const front = await client.agent('front')
    const allInFlight = () => until('a step of every job', () => processes.open.length === JOBS, 60_000)

    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      const ids = Array.from({ length: JOBS }, (_, n) => `${signal}-${n}`)
      const options = { durable: 'replicated', type: 'research', maxRetries: 0, timeout: 60_000 } as const
      await Promise.all(ids.map((id) => front.send('worker', null, { ...options, id })))
      const lost: Call[] = []
      for (const [round, index] of [0, 1, 0, 1].entries()) {
        await allInFlight()
        processes.pay(processes.open)
        await allInFlight()
        const worker = workers[index]!
        const inFlight = processes.open.filter(({ host }) => host === worker)
        const exit = once(worker, 'exit')
        worker.kill(signal)
        if (signal === 'SIGTERM') {
          await until('the worker to drain', () => processes.stopping.has(worker))
          processes.pay(inFlight)
        } else {
          lost.push(...inFlight)
          if (round === 1) processes.leader!.kill('SIGKILL')
        }
        assert.deepEqual(await exit, signal === 'SIGTERM' ? [0, null] : [null, signal])
        workers[index] = await processes.start({ bootstrap })
      }
      const paying = setInterval(() => processes.pay(processes.open), 10)
      const results = await Promise.all(ids.map((id) => client.jobs.result('worker', id, { timeout: 60_000 }))).finally(
        () => clearInterval(paying)
      )

      const kept = calls.filter((call) => ids.includes(call.id) && !lost.includes(call))
      const keys = ids.map((id) => kept.filter((call) => call.id === id).map(({ key }) => key))
      assert.deepEqual(results, keys)
      assert.deepEqual([kept.length, new Set(keys.flat()).size], [JOBS * STEPS, JOBS * STEPS])
      for (const { id, step, key } of lost) assert.equal(key, keys[ids.indexOf(id)]![step])
      assert.ok(new Set(kept.map(({ host }) => host)).size > workers.length, 'no job has moved')
      assert.equal(lost.length > 0, signal === 'SIGKILL')
    }
  })
})
