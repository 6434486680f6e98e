import assert from 'node:assert/strict'
import type { Agent, Message, SubscribeOptions } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'
import { numbers, publishAll, total } from '../kit/publications.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const SENT_BYTES = 'phoenix_link_sent_bytes_total'

async function received(messages: readonly Message[], count: number): Promise<unknown[]> {
  await until(`${count} publications`, () => messages.length >= count)
  return messages.map(({ data }) => data)
}

describe('compact publications [slow]', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let mesh: Mesh
  let source: Agent
  let sink: Agent

  before(async () => {
    folder = await temporaryFolder()
    mesh = await meshOf({}, { dataDir: folder.path })
    source = await mesh.nodes[0]!.agent('source')
    sink = await mesh.nodes[1]!.agent('sink')
    // The first frames of a link are plain, because its hello has not arrived.
    await using first = await subscribe('first')
    await source.publish(first.pattern, null, { waitFor: { subscribers: 1 }, timeout: 60_000 })
  })

  after(async () => {
    await mesh[Symbol.asyncDispose]()
    await folder[Symbol.asyncDispose]()
  })

  async function subscribe(pattern: string, options?: SubscribeOptions, agent = sink) {
    const subscription = agent.subscribe(pattern, options)
    await subscription.ready
    return subscription
  }

  for (const [topic, options] of [
    ['direct', { delivery: 'at-most-once' }],
    ['reliable', { delivery: 'at-least-once' }],
    ['log', { from: 'start' }],
    ['queue', { queue: 'pool', delivery: 'at-least-once' }]
  ] as const) {
    it(`send their attributes once per link by the ${topic} way`, async () => {
      await using subscription = await subscribe(topic, options)
      const { all } = record(subscription)
      // A slow machine causes retransmissions, so it is enough that one burst is small.
      await until('a burst of less than 150 bytes per publication', async () => {
        const [before, count] = [total(mesh.nodes[0]!, SENT_BYTES), all.length]
        const { id } = await source.publish(topic, -1)
        await publishAll(source, topic, numbers(199))
        assert.deepEqual((await received(all, count + 200)).slice(count), [-1, ...numbers(199)])
        assert.deepEqual([all[count]!.id, all.at(-1)!.subject, all.at(-1)!.source], [id, topic, all[0]!.source])
        return total(mesh.nodes[0]!, SENT_BYTES) - before < 200 * 150
      })
    })
  }

  it('do not repeat them for publications that are sent one at a time', async () => {
    await using subscription = await subscribe('lone')
    record(subscription)
    const before = total(mesh.nodes[0]!, SENT_BYTES)
    for (const i of numbers(100)) await source.publish('lone', i, { waitFor: { subscribers: 1 }, timeout: 60_000 })
    const bytes = total(mesh.nodes[0]!, SENT_BYTES) - before
    assert.ok(bytes < 100 * 200, `${bytes} bytes`)
  })

  it('keep the attributes of more topics apart than a link has slots', async () => {
    await using subscription = await subscribe('many.*')
    const { all } = record(subscription)
    for (const i of numbers(900)) await source.publish(`many.${i % 300}`, i, { type: `type.${i % 2}` })
    await received(all, 900)
    assert.deepEqual(
      all.map(({ data, subject, type }) => [data, subject, type]),
      numbers(900).map((i) => [i, `many.${i % 300}`, `type.${i % 2}`])
    )
  })

  it('do not overflow the default queue of a loop that keeps up', async () => {
    await using subscription = await subscribe('flood', { delivery: 'at-most-once' })
    const { all } = record(subscription)
    await publishAll(source, 'flood', numbers(20_000))
    await until('the flood', () => all.length + subscription.stats().dropped === 20_000)
    assert.equal(subscription.stats().dropped, 0)
  })

  it('use link credit for their expanded size', async () => {
    await using subscription = await subscribe('stalled', { overflow: 'reject' })
    let published = 0
    // The loop never yields to I/O, so no credit arrives meanwhile.
    const flood = async (): Promise<void> => {
      for (; ; published++) await source.publish('stalled', published, { timeout: 0 })
    }
    await assert.rejects(flood, { code: 'ERR_BACKPRESSURE' })
    // The window of 4 MiB holds about 14,000 messages with their heads.
    assert.ok(published < 20_000, `${published} publications`)
    assert.deepEqual(await received(record(subscription).all, published), numbers(published))
  })

  it('give each subscription aligned bytes of its own, whatever their size', async () => {
    const sizes = [0, 1, 128, 128, 480, 500, 3_000, 5_000, 20_000, 70_000, 128, 128]
    const payloads = sizes.map((size) => crypto.getRandomValues(new Uint8Array(size).subarray(0, 65_536)))
    for (const agents of [[sink], [sink, sink], [source, source]]) {
      await using stack = new AsyncDisposableStack()
      const subscriptions = []
      for (const agent of agents) subscriptions.push(stack.use(await subscribe('bytes', {}, agent)))
      const reused = new Uint8Array(70_000)
      for (const payload of payloads) {
        reused.set(payload)
        await source.publish('bytes', reused.subarray(0, payload.length))
      }
      for (const subscription of subscriptions) {
        const data = (await received(record(subscription).all, sizes.length)) as Uint8Array[]
        assert.deepEqual(data, payloads)
        assert.deepEqual([data[3]!.byteOffset % 8, data[11]!.byteOffset % 8], [0, 0])
        for (const bytes of data) bytes.fill(0)
      }
    }
  })

  it('are signed, encrypted, filtered and spilled', async () => {
    const maxQueue = { messages: 20, bytes: 2 ** 20 }
    await using even = await subscribe('sealed', { filter: ({ data }) => data % 2 === 0 })
    await using spilling = await subscribe('sealed', { overflow: 'spill-to-disk', maxQueue, highWatermark: 10 })
    for (const options of [{}, { sign: true }, { encrypt: true }])
      await publishAll(source, 'sealed', numbers(40), options)
    await until('the publications', () => spilling.stats().received === 120)
    const { all } = record(spilling)
    const sent = [...numbers(40), ...numbers(40), ...numbers(40)]
    assert.deepEqual(await received(all, 120), sent)
    assert.deepEqual(
      [all[0]!.security, all[79]!.security?.signed, all[119]!.security?.encrypted],
      [undefined, true, true]
    )
    assert.deepEqual(
      await received(record(even).all, 60),
      sent.filter((i) => i % 2 === 0)
    )
  })

  it('stay intact if a filter publishes during their dispatch', async () => {
    const filter = ({ data }: Message): boolean => Boolean(source.publish('inner', -Number(data) - 1))
    await using filtered = await subscribe('outer', { filter }, source)
    await using reliable = await subscribe('outer', { delivery: 'at-least-once' }, source)
    await using inner = await subscribe('inner')
    await publishAll(source, 'outer', numbers(5))
    for (const subscription of [filtered, reliable])
      assert.deepEqual(await received(record(subscription).all, 5), numbers(5))
    assert.deepEqual(await received(record(inner).all, 5), [-1, -2, -3, -4, -5])
  })
})
