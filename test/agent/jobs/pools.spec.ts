import assert from 'node:assert/strict'
import { numbers } from '../../kit/numbers.ts'
import { settlementOf, withMesh } from '../fixtures.ts'
import { addWorker, ascending, PATHS, submit } from './pool.ts'

describe('late binding', () => {
  for (const path of PATHS) {
    for (const [where, nodes] of [
      ['other nodes', [1, 2, 3]],
      ["the sender's node", [0, 0, 0]]
    ] as const) {
      it(`${path}: workers that join on ${where} take their share of a backlog`, () =>
        withMesh({ nodes: 4, disks: true }, async (mesh) => {
          const planner = await mesh.nodes[0]!.agent('planner')
          const workers = [await addWorker(mesh, nodes[0])]
          const jobs = Promise.all(numbers(9).map((n) => submit(planner, path, { n, ms: 1_000 })))
          await mesh.advance(300)
          workers.push(await addWorker(mesh, nodes[1]), await addWorker(mesh, nodes[2]))
          await mesh.run(jobs)
          assert.deepEqual(ascending(workers.flatMap(({ started }) => started)), numbers(9))
          for (const { attempts } of workers) assert.deepEqual(attempts, [1, 1, 1])
        }))
    }

    it(`${path}: three senders and four workers are as fast as one shared queue [slow]`, () =>
      withMesh({ nodes: 7, disks: true }, async (mesh) => {
        const senders = await Promise.all([0, 1, 2].map((i) => mesh.nodes[i]!.agent('planner')))
        const workers = await Promise.all([3, 4, 5, 6].map((i) => addWorker(mesh, i)))
        const jobs = numbers(48).map((n) => ({ n, ms: n % 7 === 0 && n < 30 ? 5_000 : 50 + ((n * 137) % 900) }))
        const ends = [0, 0, 0, 0]
        for (const { ms } of jobs) ends[ends.indexOf(Math.min(...ends))]! += ms
        const began = mesh.now
        const done = jobs.map((job) => mesh.sleep(job.n).then(() => submit(senders[job.n % 3]!, path, job)))
        await mesh.run(Promise.all(done))
        assert.ok(mesh.now - began <= 1.1 * Math.max(...ends), `${mesh.now - began} ms against ${ends}`)
        assert.deepEqual(ascending(workers.flatMap(({ started }) => started)), numbers(48))
      }))
  }

  for (const path of PATHS.filter((path) => path !== 'causal')) {
    it(`${path}: queued jobs follow their keys to workers that join`, () =>
      withMesh({ nodes: 4, disks: true }, async (mesh) => {
        const planner = await mesh.nodes[0]!.agent('planner')
        const workers = [await addWorker(mesh, 1)]
        const jobs = numbers(24).map((n) => submit(planner, path, { n, ms: 1_000 }, { key: `k${n}` }))
        await mesh.advance(300)
        workers.push(await addWorker(mesh, 2), await addWorker(mesh, 3))
        await mesh.run(Promise.all(jobs))
        assert.deepEqual(ascending(workers.flatMap(({ started }) => started)), numbers(24))
        const first = workers.map(({ started }) => ascending(started.splice(0).filter((n) => n > 0)))
        const again = numbers(23).map((i) => submit(planner, path, { n: i + 1, ms: 1 }, { key: `k${i + 1}` }))
        await mesh.run(Promise.all(again))
        const owned = workers.map(({ started }) => ascending(started))
        assert.deepEqual(first, owned)
      }))
  }

  it('keeps causal order at every worker, also for a message to all that follows the jobs [slow]', async () => {
    for (const seed of numbers(8)) {
      await withMesh({ nodes: 4, seed, latency: [0.2, 4] }, async (mesh) => {
        const planner = await mesh.nodes[0]!.agent('planner')
        const workers = await Promise.all([1, 2, 3].map((i) => addWorker(mesh, i)))
        const jobs = numbers(80).map((n) =>
          mesh.sleep(n * (seed % 4)).then(() => submit(planner, 'causal', { n, ms: (n + seed) % 9 === 0 ? 150 : 2 }))
        )
        const last = mesh.sleep(80 * (seed % 4)).then(() => planner.send('worker', { n: 80, ms: 0 }, { to: 'all' }))
        await mesh.run(Promise.all([...jobs, last]))
        for (const { started } of workers) assert.deepEqual(started, ascending(started), `seed ${seed}`)
        assert.equal(workers.flatMap(({ started }) => started).length, 83)
      })
    }
  })

  it('serves a waiting job although keyed jobs keep every worker busy', () =>
    withMesh({ nodes: 3 }, async (mesh) => {
      const planner = await mesh.nodes[0]!.agent('planner')
      await Promise.all([1, 2].map((i) => addWorker(mesh, i)))
      let going = true
      const keyed = numbers(16).map(async (n) => {
        while (going) await submit(planner, 'plain', { n, ms: 100 }, { key: `k${n}` })
      })
      await mesh.advance(500)
      const job = settlementOf(submit(planner, 'plain', { n: 99, ms: 100 }))
      await mesh.advance(5_000)
      going = false
      assert.equal(job.status, 'fulfilled')
      await mesh.run(Promise.all(keyed))
    }))

  it('starts an urgent job before the backlog', () =>
    withMesh({ nodes: 3 }, async (mesh) => {
      const planner = await mesh.nodes[0]!.agent('planner')
      const workers = await Promise.all([1, 2].map((i) => addWorker(mesh, i)))
      const jobs = numbers(8).map((n) => submit(planner, 'plain', { n, ms: 500 }))
      await mesh.advance(200)
      await mesh.run(Promise.all([...jobs, submit(planner, 'plain', { n: 99, ms: 500 }, { priority: 'critical' })]))
      assert.ok(workers.some(({ started }) => started[1] === 99))
    }))
})

describe('draining', () => {
  for (const path of PATHS) {
    for (const how of ['stop', 'close']) {
      it(`${path}: ${how}() finishes the running job and fails none`, () =>
        withMesh({ nodes: 3, disks: true }, async (mesh) => {
          const planner = await mesh.nodes[0]!.agent('planner')
          const [leaving, staying] = [await addWorker(mesh, 1), await addWorker(mesh, 2)]
          const jobs = Promise.all(numbers(4).map((n) => submit(planner, path, { n, ms: 7_000 })))
          await mesh.advance(300)
          await (how === 'stop' ? mesh.nodes[1]!.stop() : leaving.agent.close())
          assert.deepEqual([leaving.started.length, leaving.running], [1, 0])
          await mesh.run(jobs)
          assert.deepEqual(staying.attempts, [1, 1, 1])
        }))
    }
  }

  for (const path of ['plain', 'request']) {
    it(`${path}: stop() of the caller waits for the job that it has started`, () =>
      withMesh({ nodes: 2 }, async (mesh) => {
        const planner = await mesh.nodes[0]!.agent('planner')
        const worker = await addWorker(mesh, 1)
        const job = settlementOf(submit(planner, path, { n: 0, ms: 12_000 }))
        await mesh.advance(300)
        await mesh.nodes[0]!.stop()
        assert.deepEqual([job.status, worker.started], ['fulfilled', [0]])
      }))
  }

  for (const [kind, options] of Object.entries({ durable: {}, scheduled: { delay: 10 } })) {
    it(`delivers a ${kind} message to all after a worker has restarted`, () =>
      withMesh({ nodes: 2, disks: true }, async (mesh) => {
        const planner = await mesh.nodes[0]!.agent('planner')
        const first = await addWorker(mesh, 1)
        for (const n of numbers(3)) {
          await planner.send('worker', { n, ms: 1_000 }, { type: 'job', durable: true, to: 'all', ...options })
        }
        await mesh.advance(300)
        await mesh.nodes[1]!.stop()
        await mesh.restart(1)
        const second = await addWorker(mesh, 1)
        await mesh.advance(20_000)
        assert.deepEqual([first.started, ascending(second.started)], [[0], [1, 2]])
      }))
  }

  it('leaves the exactly-once backlog of the only worker to its successor on another node', () =>
    withMesh({ nodes: 3, disks: true }, async (mesh) => {
      const planner = await mesh.nodes[0]!.agent('planner')
      const first = await addWorker(mesh, 1)
      const jobs = Promise.all(numbers(4).map((n) => submit(planner, 'exactly-once', { n, ms: 500 })))
      await mesh.advance(200)
      await mesh.nodes[1]!.stop()
      const second = await addWorker(mesh, 2)
      await mesh.run(jobs)
      assert.deepEqual([first.started, second.started], [[0], [1, 2, 3]])
    }))

  it('lets a handler close its own agent and still send', () =>
    withMesh({ nodes: 1 }, async (mesh) => {
      const planner = await mesh.nodes[0]!.agent('planner', { handle: { echo: ({ data }) => data } })
      const worker = await mesh.nodes[0]!.agent('worker')
      worker.handle('quit', async () => {
        await mesh.sleep(10)
        await worker.close()
        return (await worker.request('planner', 'bye', { type: 'echo' })).data
      })
      assert.equal((await planner.request('worker', 0, { type: 'quit' })).data, 'bye')
    }))
})
