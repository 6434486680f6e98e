import assert from 'node:assert/strict'
import type { Message, StageOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'
import { collect, settle, setUp } from './fakes.ts'

const STAGE = { name: 'work', agent: 'worker' }

describe('callers of one pipeline', () => {
  let mesh: Mesh

  beforeEach(async () => {
    mesh = await createMesh({ nodes: 4, latency: [1, 5] })
  })
  afterEach(() => mesh.stop())

  async function work({ data }: Message): Promise<unknown> {
    await mesh.sleep(data === 'slow' ? 60_000 : 100)
    if (data === 'bad') throw new Error('bad')
    if (data === 'limited') throw Object.assign(new Error('too many requests'), { status: 429 })
    return data
  }

  async function open(options: Partial<StageOptions> = {}, highWatermark?: number) {
    await mesh.nodes[1]!.agent('worker', { handle: { work } })
    return mesh.nodes[0]!.pipeline('shared', { stages: [{ ...STAGE, ...options }], highWatermark })
  }

  it('are not held back by a reader that has paused', async () => {
    const pipeline = await open({}, 3)
    const paused = pipeline.process(numbers(10))
    await paused.next()
    await mesh.advance(1_000)
    assert.equal(await mesh.run(pipeline.send('x'), { limit: 500 }), 'x')
    assert.deepEqual(await collect(pipeline.process(numbers(5))), numbers(5))
    assert.deepEqual(await collect(paused), numbers(10).slice(1))
  })

  it('do not queue behind a large batch', async () => {
    const pipeline = await open()
    const batch = collect(pipeline.process(numbers(100)))
    await mesh.advance(250)
    assert.equal(await mesh.run(pipeline.send('x'), { limit: 500 }), 'x')
    assert.deepEqual(await batch, numbers(100))
  })

  for (const [item, concurrency] of [
    ['slow', 2],
    ['limited', 1]
  ] as const)
    it(`do not wait for a ${item} item of another caller`, async () => {
      const pipeline = await open({ concurrency })
      const controller = new AbortController()
      const stuck = assert.rejects(pipeline.send(item, { signal: controller.signal }), { code: 'ERR_ABORTED' })
      assert.deepEqual(await mesh.run(collect(pipeline.process([1, 2])), { limit: 1_000 }), [1, 2])
      controller.abort()
      await stuck
    })

  it('are served while so many bad items fail that the stage counts as failing', async () => {
    const pipeline = await open()
    await pipeline.send(0)
    const bad = Promise.allSettled(numbers(30).map(() => pipeline.send('bad')))
    await mesh.advance(2_000)
    assert.equal(await mesh.run(pipeline.send('x'), { limit: 5_000 }), 'x')
    await pipeline.close({ drain: false })
    await bad
  })

  for (const how of ['stop', 'close'] as const)
    it(`reach the new coordinator of an id during the ${how} of the old one`, async () => {
      const old = await open()
      const feed = mesh.nodes[3]!.pipelines.get('shared')
      const sent = numbers(10).map((item) => feed.send(item))
      await mesh.advance(50)
      const next = await mesh.nodes[2]!.pipeline('shared', { stages: [STAGE] })
      const ended = how === 'stop' ? mesh.nodes[0]!.stop() : old.close()
      for (let item = 10; item < 30; item++) {
        sent.push(feed.send(item))
        await mesh.advance(5)
      }
      assert.deepEqual(await Promise.all(sent), numbers(30))
      assert.ok(next.stats().completed >= 19)
      await ended
    })

  for (const isRead of [true, false])
    it(`${isRead ? 'stop cleanly with' : 'are told at the stop of'} a loop's dead letter that is ${isRead ? 'read' : 'unread'}`, async () => {
      const pipeline = await open({ onError: 'dead-letter' })
      await assert.rejects(pipeline.send('bad'), { code: 'ERR_PIPELINE' })
      assert.deepEqual(await collect(pipeline.process([1, 'bad'])), [1])
      if (isRead) assert.equal(pipeline.deadLetters().length, 2)
      const details = await mesh.nodes[0]!.stop().catch(({ details }) => details)
      assert.deepEqual(details, isRead ? undefined : { deadLetters: 1 })
    })

  it('use local agents on a node that has not joined, and wait for the join to reach another coordinator', async () => {
    await open()
    await mesh.nodes[3]!.stop()
    mesh.partition([0, 1, 2], [3])
    const node = await mesh.restart(3)
    await node.agent('local', { handle: { work } })
    const pipeline = await node.pipeline('own', { stages: [{ ...STAGE, agent: 'local' }] })
    assert.deepEqual(await collect(pipeline.process([1, 2])), [1, 2])
    assert.equal(await node.pipelines.get('own').send(3), 3)
    const feed = node.pipelines.get('shared')
    await assert.rejects(feed.send(4, { timeout: 2_000 }), { code: 'ERR_NOT_JOINED' })
    await assert.rejects(mesh.run(feed.send(4), { limit: 6_000 }), { code: 'ERR_NOT_JOINED' })
    const waiting = feed.send(5, { timeout: 120_000 })
    await mesh.advance(10_000)
    mesh.heal()
    assert.equal(await mesh.run(waiting, { limit: 120_000 }), 5)
  })

  it('get the results of accepted items, and then an error, when the node stops under an endless source', async () => {
    const [node] = mesh.nodes
    await node!.agent('worker', { handle: { work } })
    const pipeline = await node!.pipeline('endless', { stages: [STAGE], highWatermark: 5 })
    let taken = 0
    function* endless(): Generator<number> {
      for (;;) yield taken++
    }
    const results: unknown[] = []
    const loop = assert.rejects(
      async () => {
        for await (const result of pipeline.process(endless())) results.push(result)
      },
      { code: 'ERR_STOPPED' }
    )
    await mesh.advance(250)
    await mesh.run(Promise.all([node!.stop(), loop]), { limit: 3_000 })
    assert.deepEqual(results, numbers(taken))
  })
})

describe('the end of a pipeline', () => {
  it('fails a loop whose source is silent', async () => {
    const { mesh, pipelines } = setUp()
    mesh.stage('worker', 'work', (n) => n)
    const pipeline = await pipelines.create('p', { stages: [STAGE] })
    const loop = assert.rejects(collect(pipeline.process(new ReadableStream())), { code: 'ERR_STOPPED' })
    await settle()
    await pipeline.close()
    await loop
  })

  it('finishes the calls that wait for room, and frees its id at once', async () => {
    const { mesh, pipelines } = setUp()
    mesh.stage('worker', 'work', (n) => settle().then(() => n))
    const pipeline = await pipelines.create('p', { stages: [STAGE], highWatermark: 1 })
    const feed = pipelines.get('p')
    const sent = [feed.send(1), feed.send(2)]
    const closed = pipeline.close()
    await pipelines.create('p', { stages: [STAGE] })
    assert.deepEqual(await Promise.all([...sent, feed.send(3)]), [1, 2, 3])
    await closed
  })

  for (const isKept of [true, false])
    it(`waits for a dead letter's write, which ${isKept ? 'succeeds' : 'fails the loop'}`, async () => {
      const { mesh, pipelines, letters } = setUp()
      const write = Promise.withResolvers<string | undefined>()
      letters.addItem = () => write.promise
      mesh.stage('worker', 'work', (n) => (n === 1 ? Promise.reject(new Error('bad')) : n))
      const pipeline = await pipelines.create('p', { stages: [{ ...STAGE, onError: 'dead-letter' }] })
      const outcome = collect(pipeline.process([1, 2])).catch(({ code }) => code)
      await settle()
      const drained = pipelines.drain()
      assert.equal(await Promise.race([outcome, drained, settle().then(() => 'waiting')]), 'waiting')
      write.resolve(isKept ? undefined : 'The disk is full.')
      assert.deepEqual(await outcome, isKept ? [2] : 'ERR_PIPELINE')
      assert.equal(pipeline.deadLetters().length, Number(isKept))
      await drained
    })
})
