import assert from 'node:assert/strict'
import type { Message } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'
import { collect } from './fakes.ts'

const STAGE = { name: 'work', agent: 'worker' }

describe('long jobs in a pipeline', () => {
  let mesh: Mesh
  let started: { node: number; item: number }[]
  let peak: number

  beforeEach(async () => {
    mesh = await createMesh({ nodes: 3, latency: [1, 5] })
    started = []
    peak = 0
  })
  afterEach(() => mesh.stop())

  /** A worker that ignores its signal and returns the item after `ms`. */
  async function addWorker(node: number, ms: number, concurrency = 1): Promise<void> {
    let running = 0
    const work = async ({ data }: Message<number>): Promise<number> => {
      started.push({ node, item: data })
      peak = Math.max(peak, ++running)
      await mesh.sleep(ms)
      running--
      return data
    }
    await mesh.nodes[node]!.agent('worker', { handle: { work: [work, { concurrency }] } })
  }

  it('runs a slow stage once with default options, for local and remote feeders', async () => {
    await addWorker(1, 40_000)
    const pipeline = await mesh.nodes[0]!.pipeline('slow', { stages: [STAGE] })
    assert.equal(await pipeline.send(1), 1)
    assert.equal(await mesh.nodes[2]!.pipelines.get('slow').send(2), 2)
    assert.equal(started.length, 2)
  })

  it('retries on another worker when a machine dies silently', async () => {
    await Promise.all([addWorker(1, 8_000), addWorker(2, 8_000)])
    const pipeline = await mesh.nodes[0]!.pipeline('failover', { stages: [STAGE] })
    const result = pipeline.send(1)
    await mesh.advance(1_000)
    mesh.crash(started[0]!.node, { silent: true })
    assert.equal(await mesh.run(result, { limit: 20_000 }), 1)
    assert.deepEqual(started.map(({ node }) => node).sort(), [1, 2])
  })

  for (const feeder of [0, 2]) {
    it(`starts no queued item when a ${feeder === 0 ? 'local' : 'remote'} feeder cancels them all`, async () => {
      await addWorker(1, 1_000, 256)
      await mesh.nodes[0]!.pipeline('cancel', { stages: [STAGE] })
      const feed = mesh.nodes[feeder]!.pipelines.get('cancel')
      const controller = new AbortController()
      const { signal } = controller
      const ends = [1, 2, 3, 4, 5].map((item) => assert.rejects(feed.send(item, { signal }), { code: 'ERR_ABORTED' }))
      await mesh.advance(300)
      controller.abort()
      await Promise.all(ends)
      await mesh.advance(3_000)
      assert.deepEqual(started, [{ node: 1, item: 1 }])
    })
  }

  for (const onError of ['dead-letter', 'skip', 'retry'] as const) {
    it(`keeps only the poison item as a dead letter with onError '${onError}'`, async () => {
      let crashes = 0
      let crashed = false
      const work = async ({ data }: Message<string>): Promise<string> => {
        await mesh.sleep(data === 'poison' ? 1_000 : 1_500)
        if (data === 'poison') {
          crashes++
          crashed = true
          mesh.crash(1)
        }
        return data
      }
      await mesh.nodes[1]!.agent('worker', { handle: { work } })
      const stage = { ...STAGE, concurrency: 2, onError, retries: 1_000, maxCrashes: 3, maxRetryDelay: 100 }
      const pipeline = await mesh.nodes[0]!.pipeline('poison', { stages: [stage] })
      const outcome = collect(pipeline.process(['healthy', 'poison'])).catch(({ code }) => code)
      for (let step = 0; step < 60; step++) {
        await mesh.advance(250)
        if (!crashed) continue
        crashed = false
        await (await mesh.restart(1)).agent('worker', { handle: { work } })
      }
      assert.equal(crashes, 3)
      assert.deepEqual(await outcome, onError === 'retry' ? 'ERR_PIPELINE' : ['healthy'])
      const letters = await collect(mesh.nodes[0]!.deadLetters.list())
      assert.deepEqual(
        letters.map(({ message }) => message.data),
        ['poison']
      )
    })
  }

  it('gives waiting items to a worker that joins', async () => {
    await addWorker(1, 2_000)
    const pipeline = await mesh.nodes[0]!.pipeline('pool', { stages: [{ ...STAGE, concurrency: 8 }] })
    const items = [1, 2, 3, 4, 5, 6, 7, 8]
    const results = collect(pipeline.process(items))
    await mesh.advance(500)
    await addWorker(2, 2_000)
    assert.deepEqual(await results, items)
    assert.equal(started.filter(({ node }) => node === 2).length, 4)
  })

  it('holds the slot of a timed-out attempt until the handler returns', async () => {
    await addWorker(1, 2_000)
    const pipeline = await mesh.nodes[0]!.pipeline('timeout', { stages: [{ ...STAGE, timeout: 200 }] })
    await assert.rejects(pipeline.send(1), { code: 'ERR_PIPELINE' })
    assert.equal(peak, 1)
  })

  for (const worker of [0, 1]) {
    it(`finishes accepted items when the coordinator drains, with a ${worker === 0 ? 'local' : 'remote'} stage`, async () => {
      await addWorker(worker, 1_000)
      const pipeline = await mesh.nodes[0]!.pipeline('drain', { stages: [STAGE], highWatermark: 2 })
      const remote = mesh.nodes[2]!.pipelines.get('drain').send(1)
      await mesh.advance(300)
      const results = Promise.all([remote, pipeline.send(2), pipeline.send(3), pipeline.send(4)])
      assert.deepEqual(await Promise.all([results, mesh.nodes[0]!.stop()]), [[1, 2, 3, 4], undefined])
    })
  }

  it('uses no retry when a stage worker drains', async () => {
    await Promise.all([addWorker(1, 1_000), addWorker(2, 1_000)])
    const pipeline = await mesh.nodes[0]!.pipeline('deploy', {
      stages: [{ ...STAGE, concurrency: 6, onError: 'stop' }]
    })
    const items = [1, 2, 3, 4, 5, 6]
    const results = collect(pipeline.process(items))
    await mesh.advance(300)
    await mesh.nodes[1]!.stop()
    assert.deepEqual(await results, items)
    assert.equal(started.length, items.length)
  })

  it('loses no item in an outage of two minutes, if the stage has worked before', async () => {
    let isDown = false
    const work = async ({ data }: Message<number>): Promise<number> => {
      await mesh.sleep(200)
      if (isDown) throw new Error('the model is down')
      return data
    }
    await mesh.nodes[1]!.agent('worker', { handle: { work } })
    const pipeline = await mesh.nodes[0]!.pipeline('outage', { stages: [{ ...STAGE, concurrency: 5 }] })
    const results = collect(pipeline.process(numbers(60))).catch(({ code }) => code)
    await mesh.advance(500)
    isDown = true
    await mesh.advance(120_000)
    isDown = false
    assert.deepEqual(await results, numbers(60))
  })

  it('reports the original error of a stage on its worker', async () => {
    const error = new Error('out of tokens')
    const events = mesh.nodes[1]!.events()
    await mesh.nodes[1]!.agent('worker', { handle: { work: () => Promise.reject(error) } })
    const pipeline = await mesh.nodes[0]!.pipeline('failing', { stages: [{ ...STAGE, onError: 'stop' }] })
    await assert.rejects(pipeline.send(1), /out of tokens/)
    await mesh.nodes[1]!.stop()
    const failures = (await collect(events)).filter((event) => event.kind === 'handler-failed')
    assert.deepEqual(
      failures.map((event) => event.error),
      [error]
    )
  })
})
