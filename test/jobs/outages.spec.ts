import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

/** Three workers whose handlers take 50 ms, and throw for the data 'bad' or while `model.isDown`. A number is a longer call. */
async function modelPool({ voters = 3 } = {}) {
  const kit = await jobsMesh({ voters, workers: 3 })
  const model = { isDown: false, calls: 0, answers: 0 }
  const work = async ({ data }, ctx) => {
    if (data === 'poll') return ctx.postpone(1_000)
    model.calls++
    await kit.mesh.sleep(50)
    if (model.isDown || data === 'bad') throw new Error('503')
    if (typeof data === 'number') await kit.mesh.sleep(data)
    model.answers++
  }
  for (const node of kit.workers) await node.agent('worker', { receive: { work: [work, { concurrency: 16 }] } })
  const send = (count, data, { keys = 0, ...options } = {}) =>
    Promise.all(
      Array.from({ length: count }, (_, i) =>
        kit.front.send('worker', data, { ...REPLICATED, ...options, key: keys ? `k${i % keys}` : undefined })
      )
    )
  await Promise.all((await send(6, 'good')).map(({ settled }) => settled))
  model.calls = model.answers = 0
  return { ...kit, model, send }
}

describe('a backlog of jobs', () => {
  const outages = {
    'replicated jobs for 10 s': [100, 10_000, {}],
    'replicated jobs for ten minutes [slow]': [1_000, 600_000, {}],
    'exactly-once jobs [slow]': [200, 60_000, { delivery: 'exactly-once' }],
    'durable messages [slow]': [200, 60_000, { durable: true }]
  } as const
  for (const [title, [count, ms, options]] of Object.entries(outages)) {
    it(`outlasts an outage of the model: ${title}`, async () => {
      await using pool = await modelPool()
      const { mesh, model, send, events, until } = pool
      model.isDown = true
      const receipts = await send(count, 'good', options)
      await mesh.advance(5_000)
      const { calls } = model
      await mesh.advance(ms - 5_000)
      assert.ok(model.calls - calls <= (ms - 5_000) / 1_000 + 2, `${model.calls - calls} probes`)
      assert.ok(events.some((event) => event.kind === 'jobs-waiting' && event.reason === 'failing'))
      const sender = mesh.nodes['durable' in options ? 3 : await pool.leader()]!
      const { values } = (await sender.metrics()).find(({ name }) => name === 'phoenix_jobs_waiting')!
      assert.ok(values.find(({ labels }) => labels.reason === 'failing')!.value > count / 2)
      model.isDown = false
      await until(() => model.answers === count, 5_000)
      await Promise.all(receipts.map(({ settled }) => settled))
    })
  }

  it('outlasts an outage in which each failure takes longer than the retry delay', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    let upAt = 0
    const work = async () => {
      await mesh.sleep(mesh.now < upAt ? 1_000 : 50)
      if (mesh.now < upAt) throw new Error('timeout')
    }
    for (const node of mesh.nodes.slice(1)) await node.agent('worker', { receive: { work } })
    const front = await mesh.nodes[0]!.agent('front')
    const send = async () => (await front.send('worker', null, { type: 'work', to: 'one', durable: true })).settled
    const backlog = Array.from({ length: 30 }, send)
    await Promise.all(backlog.slice(0, 6))
    upAt = mesh.now + 12_000
    await Promise.all(backlog)
  })

  for (const durable of ['replicated', true]) {
    it(`outlasts an outage although most jobs wait behind 20 keys, with durable: ${durable} [slow]`, async () => {
      await using pool = await modelPool()
      const { mesh, model, send, until } = pool
      model.isDown = true
      await send(400, 'good', { keys: 20, durable })
      await mesh.advance(300_000)
      model.isDown = false
      await until(() => model.answers === 400, 15_000)
    })
  }

  for (const [kind, gap] of [
    ['messages', 500],
    ['messages', 900],
    ['publications', 500]
  ] as const) {
    it(`keeps all but the first of the ${kind} that arrive one by one, every ${gap} ms`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const [front, worker] = [await mesh.nodes[0]!.agent('front'), await mesh.nodes[1]!.agent('worker')]
      const done = new Set()
      let isDown = false
      const work = ({ data }) => {
        if (isDown) throw new Error('503')
        done.add(data)
      }
      worker.receive('work', work)
      const consume = async () => {
        for (;;) {
          try {
            for await (const message of worker.subscribe('work', { queue: 'q', delivery: 'at-least-once' }))
              work(message)
            return
          } catch {}
        }
      }
      if (kind === 'publications') void consume()
      await mesh.advance(2_000)
      for (let n = 0; n < 24; n++) {
        isDown = n >= 4
        if (kind === 'messages') await front.send('worker', n, { type: 'work', durable: true })
        else await front.publish('work', n, { delivery: 'at-least-once' })
        await mesh.advance(gap)
      }
      isDown = false
      await mesh.advance(10_000)
      assert.ok(done.size >= 23, `${done.size} of 24`)
    })
  }

  it('recovers beside a job that keeps postponing itself', async () => {
    await using pool = await modelPool({ voters: 1 })
    const { mesh, model, send, until } = pool
    await send(1, 'poll')
    model.isDown = true
    await send(20, 'good')
    await mesh.advance(15_000)
    model.isDown = false
    await until(() => model.answers === 20, 5_000)
  })

  it('is back at full speed before the first of its long jobs has finished', async () => {
    await using pool = await modelPool({ voters: 1 })
    const { mesh, model, send, until } = pool
    model.isDown = true
    await send(100, 120_000)
    await mesh.advance(10_000)
    model.isDown = false
    const { calls } = model
    await until(() => model.calls >= calls + 47, 5_000)
  })

  it('runs the good jobs of one sender amid a stream of bad ones from another [slow]', async () => {
    await using pool = await modelPool()
    const { mesh, model, send } = pool
    const other = await mesh.nodes[3]!.agent('other')
    for (let second = 0; second < 60; second++) {
      await send(10, 'bad')
      if (second % 10 === 5) await other.send('worker', 'good', { ...REPLICATED, maxRetries: 2 })
      await send(1, 'bad')
      await mesh.advance(1_000)
    }
    assert.equal(model.answers, 6)
  })

  it('outlasts a change of leader during the outage [slow]', async () => {
    await using pool = await modelPool()
    const { mesh, model, send, until } = pool
    model.isDown = true
    await send(300, 'good')
    await mesh.advance(30_000)
    mesh.crash(await pool.leader())
    await mesh.advance(30_000)
    model.isDown = false
    await until(() => model.answers === 300, 5_000)
  })

  it('passes a batch of bad jobs, which still fail [slow]', async () => {
    await using pool = await modelPool()
    const { mesh, model, send, jobs, until } = pool
    await send(60, 'bad')
    await mesh.advance(3_000)
    await send(60, 'good')
    await until(() => model.answers === 60, 5_000)
    await until(async () => (await jobs.counts())[0]!.failed === 60, 300_000)
    assert.equal(model.calls, 60 + 4 * 60)
  })
})

describe('a job that every worker has failed', () => {
  for (const seed of [1, 2, 3]) {
    it(`is retried on the worker that has finished jobs, not on the broken one: seed ${seed}`, async () => {
      await using mesh = await createMesh({ nodes: 3, seed, disks: true, controlPlane: { voters: [0] } })
      const failures = new Map<string, string[]>()
      const fail = (id: string, worker: string) => {
        failures.set(id, [...(failures.get(id) ?? []), worker])
        throw new Error(worker)
      }
      // The model fails each job twice, so a second visit to the broken worker would use up the retries.
      const healthy = ({ id, data }) =>
        data === 'flaky' &&
        (failures.get(id) ?? []).filter((one) => one === 'healthy').length < 2 &&
        fail(id, 'healthy')
      await mesh.nodes[1]!.agent('worker', { receive: { work: healthy } })
      await mesh.nodes[2]!.agent('worker', { receive: { work: ({ id }) => fail(id, 'broken') } })
      const front = await mesh.nodes[0]!.agent('front')
      for (const data of ['good', 'flaky', 'flaky', 'flaky'])
        await (await front.send('worker', data, REPLICATED)).settled
      for (const workers of failures.values()) assert.equal(workers.filter((one) => one === 'broken').length, 1)
    })
  }
})
