import assert from 'node:assert/strict'
import { createReadStream } from 'node:fs'
import { Readable } from 'node:stream'
import {
  createNode,
  type MeshError,
  type Message,
  type Node,
  type Pipeline,
  type StageOptions
} from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'
import { until } from '../kit/until.ts'
import { collect } from './fakes.ts'

const STAGE = { name: 'work', agent: 'worker' }

async function* dataOf(messages: AsyncIterable<Message>): AsyncGenerator<unknown> {
  for await (const { data } of messages) yield data
}

describe('a subscription as the source of a pipeline', () => {
  let mesh: Mesh
  let done: number[]

  beforeEach(async () => {
    mesh = await createMesh({ nodes: 3, controlPlane: { voters: [0] }, disks: true })
    done = []
    const work = async ({ data }: Message): Promise<number> => {
      await mesh.sleep(500)
      const item = data.data ?? data
      done.push(item)
      return item
    }
    await mesh.nodes[0]!.agent('worker', { handle: { work, pass: ({ data }) => data } })
  })
  afterEach(() => mesh.stop())

  type Read = (messages: AsyncIterable<Message>, last: Pipeline, first: Pipeline) => AsyncIterable<unknown>
  const READS: Record<string, Read> = {
    directly: (messages, last) => last.process(messages),
    'through a generator': (messages, last) => last.process(dataOf(messages)),
    'through another pipeline': (messages, last, first) => last.process(first.process(dataOf(messages)))
  }

  for (const [how, read] of Object.entries(READS))
    for (const [end, options] of [
      ['stop', { name: 'index' }],
      ['crash', { name: 'index' }],
      ['stop', { queue: 'indexers' }]
    ] as const)
      it(`loses nothing at a ${end} when ${JSON.stringify(options)} is read ${how}`, async () => {
        async function deploy(node: Node): Promise<{ outcome: Promise<unknown> }> {
          const subscription = (await node.agent('indexer')).subscribe('docs', { durable: 'replicated', ...options })
          await subscription.ready
          const first = await node.pipeline('first', { stages: [{ ...STAGE, name: 'pass' }] })
          const last = await node.pipeline('last', { stages: [STAGE] })
          return { outcome: collect(read(subscription, last, first)).catch(({ code }) => code) }
        }
        const { outcome } = await deploy(mesh.nodes[1]!)
        const site = await mesh.nodes[0]!.agent('site')
        for (const item of numbers(12)) await site.publish('docs', item, { durable: 'replicated' })
        await mesh.advance(1_750)
        if (end === 'crash') mesh.crash(1)
        else assert.deepEqual(await Promise.all([outcome, mesh.nodes[1]!.stop()]), ['ERR_STOPPED', undefined])
        await deploy(mesh.nodes[2]!)
        await mesh.advance(30_000)
        // At a stop, the first of two pipelines ends its loop before the second has finished the message.
        const mayRepeat = end === 'crash' || how === 'through another pipeline'
        assert.deepEqual(mayRepeat ? [...new Set(done)] : done, numbers(12))
      })

  for (const [how, read] of Object.entries(READS))
    it(`redelivers the message whose loop body threw, when it is read ${how}`, async () => {
      const node = mesh.nodes[1]!
      const agent = await node.agent('indexer')
      const subscription = agent.subscribe('docs', { delivery: 'at-least-once' })
      await subscription.ready
      const first = await node.pipeline('first', { stages: [{ ...STAGE, name: 'pass' }] })
      const last = await node.pipeline('last', { stages: [STAGE] })
      for (const item of numbers(3)) await agent.publish('docs', item)
      await assert.rejects(async () => {
        for await (const item of read(subscription, last, first)) if (item === 1) throw new Error('not stored')
      }, /not stored/)
      await mesh.advance(1)
      const again = read(subscription, last, first)[Symbol.asyncIterator]()
      assert.equal((await again.next()).value, 1)
      await again.return!()
    })

  async function* batches(items: AsyncIterable<unknown>): AsyncGenerator<unknown> {
    const batch: unknown[] = []
    for await (const item of items) if (batch.push(item) === 3) yield* batch.splice(0)
  }

  const BUFFERS: Record<string, Read> = {
    'a generator that collects batches': (messages, last) => last.process(batches(dataOf(messages))),
    'batches between two pipelines': (messages, last, first) => last.process(batches(first.process(dataOf(messages)))),
    'Readable.from()': (messages, last) => last.process(Readable.from(dataOf(messages)))
  }

  for (const [how, read] of Object.entries(BUFFERS))
    it(`is refused before ${how} can lose a message`, async () => {
      const node = mesh.nodes[1]!
      const agent = await node.agent('indexer')
      const subscription = agent.subscribe('docs', { delivery: 'at-least-once' })
      await subscription.ready
      const first = await node.pipeline('first', { stages: [{ ...STAGE, name: 'pass' }] })
      const last = await node.pipeline('last', { stages: [STAGE] })
      for (const item of numbers(6)) await agent.publish('docs', item)
      await assert.rejects(collect(read(subscription, last, first)), { code: 'ERR_CONFIG', message: /`filter`/ })
      const again = dataOf(subscription)
      assert.equal((await again.next()).value, 0)
      await again.return(undefined)
    })

  it('is refused if a generator starts to collect only after some messages', async () => {
    const node = mesh.nodes[1]!
    const agent = await node.agent('indexer')
    const subscription = agent.subscribe('docs', { delivery: 'at-least-once' })
    await subscription.ready
    const pipeline = await node.pipeline('p', { stages: [STAGE] })
    async function* source(): AsyncGenerator<unknown> {
      for await (const item of dataOf(subscription)) if ((item as number) < 3) yield item
    }
    for (const item of numbers(6)) await agent.publish('docs', item)
    await assert.rejects(collect(pipeline.process(source())), { code: 'ERR_CONFIG' })
    const again = dataOf(subscription)
    assert.deepEqual([done, (await again.next()).value], [numbers(3), 3])
    await again.return(undefined)
  })

  it('does not refuse a loop that the source has only started', async () => {
    const node = mesh.nodes[1]!
    const agent = await node.agent('indexer')
    const settings = agent.subscribe('settings', { delivery: 'at-least-once' })
    await settings.ready
    const pipeline = await node.pipeline('p', { stages: [STAGE] })
    let seen: Promise<unknown[]>
    async function* source(): AsyncGenerator<number> {
      seen = collect(dataOf(settings))
      yield 1
      await mesh.sleep(5_000)
    }
    const results = collect(pipeline.process(source()))
    await mesh.advance(1_000)
    for (const item of numbers(3)) await agent.publish('settings', item)
    await mesh.advance(5_000)
    await settings.close()
    assert.deepEqual([await results, await seen!], [[1], numbers(3)])
  })

  it('continues past the messages that its filter, or a stage of an earlier pipeline, skips', async () => {
    const node = mesh.nodes[1]!
    const odd = ({ data }: Message): Promise<number> => (data % 2 ? data : Promise.reject(new Error('even')))
    const agent = await node.agent('indexer', { handle: { odd } })
    const subscription = agent.subscribe('docs', { delivery: 'at-least-once', filter: ({ data }) => data !== 3 })
    await subscription.ready
    const first = await node.pipeline('first', { stages: [{ name: 'odd', agent: 'indexer', onError: 'skip' }] })
    const last = await node.pipeline('last', { stages: [STAGE] })
    for (const item of numbers(8)) await agent.publish('docs', item)
    const results = collect(last.process(first.process(dataOf(subscription))))
    await mesh.advance(5_000)
    await subscription.close()
    assert.deepEqual(await results, [1, 5, 7])
  })

  it('loses and repeats nothing at a stop when a handler sends several messages at a time', async () => {
    async function deploy(node: Node): Promise<void> {
      const pipeline = await node.pipeline('p', { stages: [{ ...STAGE, concurrency: 4 }] })
      const options = { durable: 'replicated', name: 'index', concurrency: 8 } as const
      await (await node.agent('indexer')).subscribe('docs', ({ data }) => pipeline.send(data), options).ready
    }
    await deploy(mesh.nodes[1]!)
    const site = await mesh.nodes[0]!.agent('site')
    for (const item of numbers(30)) await site.publish('docs', item, { durable: 'replicated' })
    await mesh.advance(1_200)
    await mesh.nodes[1]!.stop()
    await deploy(mesh.nodes[2]!)
    await mesh.advance(5_000)
    assert.deepEqual(done, numbers(30))
  })

  it('leaves ordinary generators and at-most-once subscriptions their concurrency', async () => {
    const node = mesh.nodes[1]!
    const agent = await node.agent('indexer')
    const subscription = agent.subscribe('docs')
    await subscription.ready
    const pipeline = await node.pipeline('p', { stages: [{ ...STAGE, concurrency: 8 }] })
    for (const item of numbers(8)) await agent.publish('docs', item)
    const results = collect(pipeline.process(dataOf(subscription)))
    await mesh.advance(700)
    await subscription.close()
    assert.deepEqual([done.length, await results], [8, numbers(8)])
  })
})

describe('streams in a pipeline over real sockets', () => {
  const scope = new AsyncDisposableStack()
  let node: Node
  let worker: Node
  let runs = 0

  before(async () => {
    const options = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
    worker = scope.use(await createNode(options))
    node = scope.use(await createNode({ ...options, bootstrap: worker.multiaddrs }))
    await node.ready()
    await worker.agent('worker', {
      handle: {
        work: async ({ data }) => (await Array.fromAsync(data)).length,
        fail: async ({ data }) => {
          runs++
          for await (const _ of data) throw new Error('hiccup')
        },
        wait: (_, { signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve))
      }
    })
  })
  after(() => scope.disposeAsync())

  const open = (stage: Partial<StageOptions>, options = {}) =>
    node.pipeline('streams', { stages: [{ ...STAGE, ...stage }], ...options })
  const silent = (): Readable => new Readable({ read: () => {} })
  const closed = (...streams: Readable[]) => until('the streams to close', () => streams.every((one) => one.destroyed))

  for (const onError of ['retry', 'dead-letter'] as const)
    it(`fails a stream after one attempt with onError '${onError}', and keeps no dead letter`, async () => {
      await using pipeline = await open({ name: 'fail', onError, retries: 3 })
      runs = 0
      for (const item of [Readable.from([1, 2]), ReadableStream.from([1, 2])])
        await assert.rejects(collect(pipeline.process([item])), { code: 'ERR_PIPELINE', message: /hiccup/ })
      assert.deepEqual([runs, await collect(node.deadLetters.list())], [2, []])
    })

  it('passes a stream whole from any node, and refuses it the second time', async () => {
    await using pipeline = await open({})
    for (const feed of [pipeline, worker.pipelines.get('streams')]) {
      const item = Readable.from([1, 2, 3])
      assert.equal(await feed.send(item), 3)
      await assert.rejects(feed.send(item), { code: 'ERR_CONFIG' })
    }
  })

  it('fails only the item whose file cannot be opened', async () => {
    await using pipeline = await open({})
    const good = pipeline.send(Readable.from([1]))
    const missing = pipeline.send(createReadStream(new URL('missing', import.meta.url)))
    await assert.rejects(missing, ({ cause }: MeshError) => /ENOENT/.test(String(cause)))
    assert.equal(await good, 1)
  })

  it('closes streams that are running, queued, waiting, refused or not yet taken', async () => {
    const pipeline = await open({ name: 'wait' }, { highWatermark: 2 })
    const [sent, batch] = [numbers(5).map(silent), numbers(4).map(silent)]
    const outcomes = Promise.allSettled([...sent.map((item) => pipeline.send(item)), collect(pipeline.process(batch))])
    await closed(sent[4]!)
    await pipeline.close({ drain: false })
    await outcomes
    const late = silent()
    await assert.rejects(pipeline.send(late), { code: 'ERR_STOPPED' })
    await closed(...sent, ...batch, late)
  })

  it('closes a source however its loop ends', async () => {
    await using pipeline = await open({})
    const [unstarted, pending, aborted, invalid] = numbers(4).map(silent) as [Readable, Readable, Readable, Readable]
    await pipeline.process(unstarted).return()
    const loop = pipeline.process(pending)
    await Promise.all([loop.next(), loop.return()])
    await assert.rejects(collect(pipeline.process(aborted, { signal: AbortSignal.abort() })), { code: 'ERR_ABORTED' })
    assert.throws(() => pipeline.process(invalid, { timeout: -1 }), { code: 'ERR_CONFIG' })
    await closed(unstarted, pending, aborted, invalid)
  })

  it('refuses a source that was already read', async () => {
    await using pipeline = await open({})
    for (const source of [[[1]].values(), Readable.from([[1]]), ReadableStream.from([[1]])]) {
      assert.deepEqual(await collect(pipeline.process(source)), [1])
      assert.throws(() => pipeline.process(source), { code: 'ERR_CONFIG' })
    }
  })
})
