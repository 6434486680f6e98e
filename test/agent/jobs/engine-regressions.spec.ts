import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Charges, type Outcome } from '../../../src/delivery/core/failure-policy.ts'
import { numbers } from '../../kit/numbers.ts'
import { gate, settlementOf, withMesh } from '../fixtures.ts'

const STAGE = { name: 'job', agent: 'worker' }

describe('faults that the job-engine simulation has found [slow]', () => {
  it('a stage that has not answered yet waits for the late handler of a replacement worker', () =>
    withMesh({ nodes: 3 }, async (mesh) => {
      await mesh.nodes[1]!.agent('worker', { handle: { job: () => mesh.sleep(60_000) } })
      const pipeline = await mesh.nodes[0]!.pipeline('line', { stages: [STAGE] })
      const outcome = pipeline.send(1).catch(({ code }) => code)
      await mesh.advance(500)
      const replacement = await mesh.nodes[2]!.agent('worker', { handle: { ping: () => {} } })
      await mesh.nodes[1]!.stop({ timeout: 200 })
      await mesh.advance(5_000)
      replacement.handle('job', () => 'done')
      assert.equal(await outcome, 'done')
    }))

  it("an item that is sent during the sender's outage is not taken for poison", () =>
    withMesh({ nodes: 7 }, async (mesh) => {
      const workers = numbers(6).map((i) => i + 1)
      for (const i of workers) await mesh.nodes[i]!.agent('worker', { handle: { job: () => 'done' } })
      const stage = { ...STAGE, concurrency: 24, retryDelay: 1, maxCrashes: 2 }
      const pipeline = await mesh.nodes[0]!.pipeline('line', { stages: [stage] })
      await Promise.all(numbers(24).map((n) => pipeline.send(n)))
      mesh.partition([0], workers)
      const outcomes = numbers(24).map((n) => pipeline.send(n).catch(({ code }) => code))
      await mesh.advance(20_000)
      mesh.heal()
      assert.deepEqual(new Set(await Promise.all(outcomes)), new Set(['done']))
    }))

  it('a stage that has waited for a worker also waits for its late handler', () =>
    withMesh({ nodes: 3 }, async (mesh) => {
      await mesh.nodes[1]!.agent('worker', { handle: { job: () => 'done' } })
      const pipeline = await mesh.nodes[0]!.pipeline('line', { stages: [STAGE] })
      await mesh.nodes[1]!.stop()
      const outcome = pipeline.send(1).catch(({ code }) => code)
      await mesh.advance(5_000)
      const replacement = await mesh.nodes[2]!.agent('worker', { handle: { ping: () => {} } })
      await mesh.advance(5_000)
      replacement.handle('job', () => 'done')
      assert.equal(await outcome, 'done')
    }))

  for (const [count, bytes] of [
    [12, 2 ** 20],
    [200, 40_000]
  ] as const) {
    it(`${count} requests of ${bytes} bytes for a busy handler do not delay an idle one`, () =>
      withMesh({ nodes: 2 }, async (mesh) => {
        const opened = gate()
        const runs: number[] = []
        const worker = await mesh.nodes[1]!.agent('worker', { handle: { idle: () => 'done' } })
        const busy = async ({ data }: { data: unknown }) => {
          runs.push((data as { n: number }).n)
          await opened.passed
        }
        worker.handle('busy', busy, { concurrency: 1 })
        const caller = await mesh.nodes[0]!.agent('caller')
        const payload = randomBytes(bytes)
        const ask = (type: string, n: number) => caller.request('worker', { n, payload }, { type, timeout: 60_000 })
        await ask('idle', 0)
        const waiting = []
        for (const n of numbers(count)) {
          waiting.push(ask('busy', n))
          await mesh.advance(5)
        }
        const idle = settlementOf(ask('idle', 0))
        await mesh.advance(500)
        assert.equal(idle.status, 'fulfilled')
        opened.open()
        await Promise.all(waiting)
        assert.deepEqual(runs, numbers(count))
      }))
  }

  for (const pattern of ['request', 'stream'] as const) {
    it(`large ${pattern}s that waited at their caller do not overflow the link when many slots become free`, () =>
      withMesh({ nodes: 2 }, async (mesh) => {
        const opened = gate()
        const worker = await mesh.nodes[1]!.agent('worker')
        worker.handle('job', () => opened.passed.then(() => 'done'), { concurrency: 16 })
        const caller = await mesh.nodes[0]!.agent('caller')
        const payload = randomBytes(2 ** 20)
        const options = { type: 'job', timeout: 60_000 }
        const ask = async () =>
          pattern === 'request'
            ? caller.request('worker', payload, options)
            : Array.fromAsync(caller.stream('worker', payload, options))
        const outcomes = []
        for (const _ of numbers(36)) {
          outcomes.push(
            ask().then(
              () => 'done',
              ({ code }) => code
            )
          )
          await mesh.advance(10)
        }
        opened.open()
        assert.deepEqual(new Set(await Promise.all(outcomes)), new Set(['done']))
      }))
  }

  it('losses without a confirmed start are not added to confirmed crashes, and have the same limit', () => {
    const limits = { maxRetries: 3, maxCrashes: 3, durable: false, repeatable: true }
    const verdictAfter = (...outcomes: Outcome[]) => {
      const charges = new Charges()
      return outcomes.map((outcome, i) => charges.judge(outcome, `worker-${i}`, i, limits)).at(-1)
    }
    assert.equal(verdictAfter('crashed', 'crashed', 'unconfirmed'), 'wait')
    assert.equal(verdictAfter('unconfirmed', 'crashed', 'crashed', 'crashed'), 'poison')
    assert.equal(verdictAfter('unconfirmed', 'unconfirmed', 'unconfirmed'), 'poison')
  })
})
