import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import type { MeshError } from '../../../src/index.ts'
import { numbers } from '../../kit/numbers.ts'
import { eventsOf, settlementOf, withMesh } from '../fixtures.ts'
import { addWorker, PATHS, SENDS, submit } from './pool.ts'

for (const [where, at] of [
  ['the same node', 0],
  ['another node', 1]
] as const) {
  describe(`a handler on ${where}`, () => {
    const test = (title: string, work: Parameters<typeof withMesh>[1]) =>
      it(title, () => withMesh({ nodes: 2, disks: true }, work))

    for (const path of Object.keys(SENDS)) {
      test(`${path}: runs once although it takes a minute`, async (mesh) => {
        const worker = await addWorker(mesh, at)
        await mesh.run(submit(await mesh.nodes[0]!.agent('planner'), path, { n: 0, ms: 59_000 }))
        assert.deepEqual(worker.attempts, [1])
      })

      test(`${path}: keeps its slot after an explicit timeout, and is reported`, async (mesh) => {
        const [worker, events] = [await addWorker(mesh, at), eventsOf(mesh, at)]
        const job = submit(
          await mesh.nodes[0]!.agent('planner'),
          path,
          { n: 0, ms: 4_000 },
          { guarantee: { timeout: 1_000 } }
        )
        await assert.rejects(mesh.run(job), { code: 'ERR_MAX_RETRIES' })
        assert.equal(worker.peak, 1)
        assert.ok(events.some(({ kind }) => kind === 'handler-stuck'))
      })

      test(`${path}: cancel() aborts the running job and withdraws the queued one`, async (mesh) => {
        const worker = await addWorker(mesh, at)
        const [planner, other] = [await mesh.nodes[0]!.agent('planner'), await mesh.nodes[0]!.agent('other')]
        const jobs = numbers(3).map((n) => settlementOf(submit(planner, path, { n, ms: 1_000 }, { id: `job-${n}` })))
        await mesh.advance(200)
        assert.deepEqual(
          [await other.cancel('job-2'), await planner.cancel('job-1'), await planner.cancel('job-0')],
          [false, true, true]
        )
        await mesh.advance(100)
        assert.equal(worker.signals[0]!.reason.code, 'ERR_ABORTED')
        await mesh.advance(3_000)
        assert.deepEqual(
          jobs.map(({ code }) => code),
          ['ERR_ABORTED', 'ERR_ABORTED', undefined]
        )
        assert.deepEqual([worker.started, worker.peak, await planner.cancel('job-2')], [[0, 2], 1, false])
      })
    }

    for (const path of ['plain', 'request', 'stream']) {
      test(`${path}: is aborted after maxDuration`, async (mesh) => {
        const worker = await addWorker(mesh, at, { maxDuration: 200 })
        const job = submit(await mesh.nodes[0]!.agent('planner'), path, { n: 0, ms: 300 })
        await assert.rejects(mesh.run(job), /maxDuration/)
        assert.equal(worker.signals[0]!.reason.code, 'ERR_TIMEOUT')
      })
    }

    for (const path of ['request', 'stream']) {
      test(`${path}: starts no aborted call`, async (mesh) => {
        const [worker, planner, abort] = [
          await addWorker(mesh, at),
          await mesh.nodes[0]!.agent('planner'),
          new AbortController()
        ]
        for (const n of numbers(8)) settlementOf(submit(planner, path, { n, ms: 1_000 }, { signal: abort.signal }))
        await mesh.advance(200)
        abort.abort()
        await mesh.run(submit(planner, path, { n: 99, ms: 0 }))
        assert.deepEqual([worker.started, worker.peak], [[0, 99], 1])
      })
    }

    test('tells a request that timed out whether it had started', async (mesh) => {
      await addWorker(mesh, at)
      const planner = await mesh.nodes[0]!.agent('planner')
      const asked = [0, 1].map((n) =>
        planner.request('worker', { n, ms: 6_000 }, { type: 'job' }).catch((error) => error)
      )
      const errors: MeshError[] = await Promise.all(asked)
      assert.deepEqual(
        errors.map(({ details }) => details?.['started']),
        [true, false]
      )
      assert.match(errors[0]!.message, /5000 ms.*had started.*"timeout"/)
    })

    test('reports what it throws on its own node', async (mesh) => {
      const [error, events] = [new TypeError('broken'), eventsOf(mesh, at)]
      const fail = () => Promise.reject(error)
      await mesh.nodes[at]!.agent('worker', { receive: fail, handle: { job: fail } })
      const planner = await mesh.nodes[0]!.agent('planner')
      await assert.rejects(planner.request('worker', 0, { type: 'job', id: 'asked' }))
      await assert.rejects(planner.send('worker', 0, { type: 'job', id: 'sent', maxRetries: 1 }))
      const failed = events.filter((event) => event.kind === 'handler-failed')
      assert.deepEqual(
        failed.map((event) => [event.id, event.attempt, event.error === error]),
        [
          ['asked', 1, true],
          ['sent', 1, true],
          ['sent', 2, true]
        ]
      )
    })

    test("never sees a caller's AsyncLocalStorage store", async (mesh) => {
      const tenant = new AsyncLocalStorage()
      const seen: unknown[] = []
      const note = async () => void seen.push(tenant.getStore())
      await mesh.nodes[at]!.agent('worker', { receive: note, handle: { job: note } })
      const planner = await mesh.nodes[0]!.agent('planner')
      const jobs = PATHS.map((path) => tenant.run(path, () => submit(planner, path, { n: 0, ms: 0 })))
      await tenant.run('driver', () => mesh.run(Promise.all(jobs)))
      assert.deepEqual(
        seen,
        PATHS.map(() => undefined)
      )
    })
  })
}

describe('handler limits and errors', () => {
  it('treats an explicit limits.deliveryTimeout as a limit, even at the default value', () =>
    withMesh({ nodes: [{ limits: { deliveryTimeout: 5_000, maxRetries: 0 } }, {}] }, async (mesh) => {
      await addWorker(mesh, 1)
      const job = submit(await mesh.nodes[0]!.agent('planner'), 'plain', { n: 0, ms: 7_000 })
      await assert.rejects(mesh.run(job), /longer than 5000 ms/)
    }))

  it('rejects a bad maxDuration', () =>
    withMesh({ nodes: 1 }, async (mesh) => {
      for (const maxDuration of [0, -1, Number.NaN, null as never]) {
        await assert.rejects(addWorker(mesh, 0, { maxDuration }), {
          code: 'ERR_CONFIG',
          details: { key: 'maxDuration' }
        })
      }
    }))

  it('lists only the types that the caller may use', () =>
    withMesh({ nodes: 2 }, async (mesh) => {
      await mesh.nodes[1]!.agent('worker', { handle: { greet: () => 1, secret: () => 2 } })
      mesh.nodes[1]!.authority.use([
        { effect: 'deny', action: 'request', from: '*', to: 'worker', type: 'secret' },
        { effect: 'allow', action: 'request', from: '*', to: 'worker' }
      ])
      const planner = await mesh.nodes[0]!.agent('planner')
      await assert.rejects(planner.request('worker', 0), { code: 'ERR_NO_HANDLER', message: /one of "greet"\.$/ })
    }))
})
