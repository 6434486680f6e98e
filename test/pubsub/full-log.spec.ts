import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/publications.ts'

const PAGE = randomBytes(10_000)
const limits = { retention: { bytes: 2 ** 20 } }
const DURABLE = { durable: true, name: 'index' } as const

const meshOf = (disks: boolean, count = 2) => createMesh({ nodes: Array(count).fill({ limits, logger: false }), disks })

/** Publishes numbered pages until one is refused. */
async function fill(site, topic = 'docs.changed', from = 0) {
  for (let accepted = from; ; accepted++) {
    const error = await site.publish(topic, [accepted, PAGE]).then(
      () => undefined,
      (error) => error
    )
    if (error !== undefined) return { accepted, error }
    assert.ok(accepted < 5_000, 'the log never fills')
  }
}

async function subscribe(node, got: number[], options: object = DURABLE) {
  const subscription = (await node.agent('indexer')).subscribe('docs.*', ({ data }) => void got.push(data[0]), options)
  await subscription.ready
  return subscription
}

describe('a publication log with cursors', function () {
  this.timeout(120_000)

  for (const disks of [false, true]) {
    it(`names the handler that fills it, and lets other topics go on (disks: ${disks})`, async () => {
      await using mesh = await meshOf(disks)
      const [got, prices] = [[], []] as number[][]
      const { promise, resolve } = Promise.withResolvers<void>()
      const agent = await mesh.nodes[1].agent('indexer')
      const hang = ({ data }) => promise.then(() => void got.push(data[0]))
      await agent.subscribe('docs.*', hang, { maxQueue: { messages: 4 } }).ready
      await agent.subscribe('prices', ({ data }) => void prices.push(data[0])).ready
      const site = await mesh.nodes[0].agent('site')
      const { accepted, error } = await fill(site)
      assert.equal(error.code, 'ERR_TIMEOUT')
      assert.match(error.message, /the subscription of agent "indexer" to "docs\.\*"/)
      for (const i of numbers(1_500)) await site.publish('prices', [i, PAGE])
      resolve()
      await mesh.advance(10_000)
      assert.deepEqual([got, prices], [numbers(accepted), numbers(1_500)])
      await site.publish('docs.changed', [accepted, PAGE], { timeout: 0 })
    })
  }

  it('keeps the backlog of a closed durable subscription through floods and restarts', async () => {
    await using mesh = await meshOf(true)
    const got: number[] = []
    await subscribe(mesh.nodes[1], got)
    await mesh.nodes[1].stop()
    let accepted = 0
    for (const _ of numbers(3)) {
      const site = await mesh.nodes[0].agent('site')
      accepted = (await fill(site, 'docs.changed', accepted)).accepted
      for (const i of numbers(300)) await site.publish('prices', [i, PAGE], { durable: true })
      mesh.shiftClock(0, 30 * 86_400_000)
      mesh.crash(0)
      await mesh.restart(0)
    }
    assert.ok(accepted > 70 && accepted < 100, `${accepted} accepted`)
    await subscribe(await mesh.restart(1), got)
    await mesh.advance(30_000)
    assert.deepEqual(got, numbers(accepted))
  })

  it('gives the command that deletes the position of a host that no longer exists', async () => {
    await using mesh = await meshOf(true, 3)
    await subscribe(mesh.nodes[1], [])
    mesh.crash(1)
    const site = await mesh.nodes[0].agent('site')
    const { error } = await fill(site)
    assert.match(error.message, /phoenix positions delete 'docs\.\*' --agent indexer --name index$/)
    assert.equal(await mesh.nodes[2].positions.delete({ agent: 'indexer', name: 'index', pattern: 'docs.*' }), true)
    await site.publish('docs.changed', [0, PAGE], { timeout: 0 })
  })

  it('learns of a closed durable subscription from another node', async () => {
    await using mesh = await createMesh({ nodes: Array(3).fill({ limits, logger: false }), disks: true })
    await mesh.nodes[2].stop()
    const got: number[] = []
    await subscribe(mesh.nodes[1], got)
    await mesh.nodes[1].stop()
    const publisher = await mesh.restart(2)
    await publisher.ready({ peers: 1 })
    const { accepted } = await fill(await publisher.agent('site'))
    await subscribe(await mesh.restart(1), got)
    await mesh.advance(30_000)
    assert.deepEqual(got, numbers(accepted))
  })

  it('is released by unsubscribe(), and at the end of the retention with a gap', async () => {
    const retention = { ...limits.retention, age: 600_000 }
    await using mesh = await createMesh({ nodes: Array(2).fill({ limits: { retention }, logger: false }), disks: true })
    const site = await mesh.nodes[0].agent('site')
    const got: number[] = []
    await (await subscribe(mesh.nodes[1], got)).unsubscribe()
    for (const i of numbers(300)) await site.publish('docs.changed', [i, PAGE], { timeout: 1_000 })
    const reader = await mesh.nodes[1].agent('reader')
    const first = reader.subscribe('pages', DURABLE)
    await first.ready
    await site.publish('pages', 'first')
    await mesh.advance(1_000)
    await first.close()
    await fill(site, 'pages')
    await mesh.advance(700_000)
    for (const i of numbers(1_000)) await site.publish('pages', [i, PAGE], { timeout: 1_000 })
    await assert.rejects(reader.subscribe('pages', DURABLE)[Symbol.asyncIterator]().next(), { code: 'ERR_GAP' })
  })

  for (const node of [0, 1]) {
    it(`gives up the backlog of a loop that has ended, and the next loop gets a gap (node ${node})`, async () => {
      await using mesh = await meshOf(true)
      const subscription = (await mesh.nodes[node].agent('reader')).subscribe('docs.*', { maxQueue: { messages: 4 } })
      await subscription.ready
      const site = await mesh.nodes[0].agent('site')
      await site.publish('docs.changed', [-1])
      for await (const _ of subscription) break
      for (const i of numbers(1_500)) await site.publish('docs.changed', [i, PAGE], { timeout: 2_000 })
      await mesh.advance(1_000)
      const got: number[] = []
      const read = async () => {
        for await (const { data } of subscription) if (got.push(data[0]) && data[0] === 1_499) return
      }
      await assert.rejects(read(), (error) => error.code === 'ERR_GAP' && error.details.reason === 'evicted')
      const before = got.length
      await read()
      assert.deepEqual(got.slice(0, before), numbers(before))
      assert.deepEqual(got.slice(before), numbers(1_500).slice(got[before]))
    })
  }

  it('makes a gap a dead letter of a handler', async () => {
    await using mesh = await meshOf(true)
    const got: number[] = []
    await subscribe(mesh.nodes[1], got, {})
    const site = await mesh.nodes[0].agent('site')
    await site.publish('docs.changed', [-1], { delivery: 'at-least-once' })
    mesh.partition([0], [1])
    await mesh.advance(200_000)
    for (const i of numbers(1_000)) await site.publish('docs.changed', [i, PAGE], { durable: true })
    mesh.heal()
    await mesh.advance(120_000)
    const letters = await Array.fromAsync(mesh.nodes[1].deadLetters.list())
    assert.deepEqual(
      letters.map(({ code, data }) => [code, data.reason]),
      [['ERR_GAP', 'evicted']]
    )
    assert.equal(got.at(-1), 999)
    await assert.rejects(mesh.nodes[1].deadLetters.replay(letters[0].id), { code: 'ERR_GAP' })
  })

  it('refuses publications while its disk is full, and loses none that it has accepted', async () => {
    await using mesh = await meshOf(true)
    const got: number[] = []
    await (await subscribe(mesh.nodes[1], got)).close()
    const site = await mesh.nodes[0].agent('site')
    await site.publish('docs.changed', [0], { durable: true })
    mesh.disk(0).capacity = 0
    await site.publish('docs.changed', [1])
    await mesh.advance(1_000)
    await assert.rejects(site.publish('docs.changed', [-1]), { code: 'ERR_STORAGE' })
    mesh.disk(0).capacity = Number.POSITIVE_INFINITY
    await mesh.advance(2_000)
    await site.publish('docs.changed', [2], { durable: true })
    mesh.crash(0)
    await mesh.restart(0)
    await mesh.nodes[1].stop()
    await subscribe(await mesh.restart(1), got)
    await mesh.advance(20_000)
    assert.deepEqual(got, numbers(3))
  })

  for (const form of ['loop', 'handler']) {
    it(`hands its backlog to a slow ${form} at a stop, which finishes it at its own stop`, async () => {
      await using mesh = await meshOf(false)
      const got: number[] = []
      const agent = await mesh.nodes[1].agent('reader')
      const work = ({ data }) => mesh.sleep(20).then(() => void got.push(data))
      const options = { maxQueue: { messages: 10 } }
      const subscription = form === 'loop' ? agent.subscribe('n', options) : agent.subscribe('n', work, options)
      await subscription.ready
      const reading = (async () => {
        if (form === 'loop') for await (const message of subscription) await work(message)
      })()
      const site = await mesh.nodes[0].agent('site')
      for (const i of numbers(500)) await site.publish('n', i).then(() => mesh.sleep(1))
      const start = mesh.now
      await mesh.nodes[0].stop()
      assert.ok(mesh.now - start < 2_000 && got.length < 200)
      await mesh.nodes[1].stop()
      await mesh.run(reading)
      assert.deepEqual(got, numbers(500))
    })
  }

  it('opens no connection for a subscription of any kind until its topic has a publication', async () => {
    await using mesh = await createMesh({ nodes: Array(56).fill({ logger: false }), disks: true })
    await mesh.advance(65_000)
    const connections = () => mesh.nodes[20].peers().filter(({ transport }) => transport).length
    const agent = await mesh.nodes[20].agent('reader')
    const before = connections()
    const got: unknown[] = []
    for (const options of [{}, DURABLE, { from: 'start' }, { queue: 'pool' }])
      await agent.subscribe('inbox', ({ data }) => void got.push(data), options).ready
    await mesh.advance(8_000)
    assert.ok(connections() <= before + 6, `${before} and then ${connections()} connections`)
    await (await mesh.nodes[40].agent('site')).publish('inbox', 1)
    await mesh.advance(5_000)
    assert.deepEqual(got, [1, 1, 1, 1])
  })
})
