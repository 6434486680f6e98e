import assert from 'node:assert/strict'
import { join } from 'node:path'
import { LATEST_RELEASE, releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node, type NodeOptions } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { meshOf } from '../kit/mesh.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const TOO_LARGE = { code: 'ERR_MESSAGE_TOO_LARGE', message: /limits\.decodedBytes/ }
const LOW: NodeOptions = { limits: { decodedBytes: '1MiB' } }
const PATIENT = { timeout: 60_000 }
/** About 2 MB once decoded. */
const WIDE = Array.from({ length: 30_000 }, () => ({}))

const serve = (node: Node, name: string): Promise<unknown> =>
  node.agent(name, { handle: { '*': ({ data }) => data.length }, receive: () => {} })

describe('limits.decodedBytes', function () {
  this.timeout(120_000)

  for (const format of ['json', 'messagepack', 'protobuf', 'erlang-term'] as const) {
    it(`applies to each node of a process by itself: ${format}`, async () => {
      const common = { formats: [format] }
      await using mesh = await meshOf(common, { ...common, ...LOW })
      const [high, low] = mesh.nodes
      await Promise.all([serve(high, 'high'), serve(low, 'low')])
      const [fromHigh, fromLow] = await Promise.all([high.agent('a'), low.agent('b')])
      await assert.rejects(fromHigh.request('low', WIDE, PATIENT), TOO_LARGE)
      await assert.rejects(fromHigh.request('low', WIDE, { ...PATIENT, sign: true, encrypt: true }), TOO_LARGE)
      assert.equal((await fromLow.request('high', WIDE, PATIENT)).data, WIDE.length)
    })
  }

  it('refuses an encrypted publication', async () => {
    await using mesh = await meshOf({}, LOW)
    const [publisher, reader] = await Promise.all(mesh.nodes.map((node, i) => node.agent(`agent-${i}`)))
    await using subscription = reader!.subscribe('news')
    await subscription.ready
    const refusals = mesh.nodes[1].events()
    const next = subscription[Symbol.asyncIterator]().next()
    for (const data of [WIDE, 1]) await publisher!.publish('news', data, { encrypt: true })
    assert.equal((await next).value.data, 1)
    for await (const event of refusals)
      if (event.kind === 'refused' && 'reason' in event && event.reason === 'too-large') break
  })

  it('refuses a command before it is proposed, and never one that is committed', async () => {
    await using mesh = await meshOf({}, LOW)
    const [high, low] = mesh.nodes
    const open = (name: string, voters: Node[], learners: Node[] = []) => {
      const options = { voters: voters.map(({ peerId }) => peerId), learners: learners.map(({ peerId }) => peerId) }
      return Promise.all([high.consensus(name, options), low.consensus(name, options)])
    }
    const [client] = await open('strict', [low])
    await assert.rejects(client.propose('key', WIDE, PATIENT), TOO_LARGE)
    await client.propose('key', 1, PATIENT)
    assert.equal(await client.read('key', PATIENT), 1)
    const [leader, learner] = await open('lenient', [high], [low])
    await leader.propose('key', WIDE, PATIENT)
    assert.deepEqual(await learner.read('key', PATIENT), WIDE)
  })

  it('does not apply to stored data after a restart with a lower limit', async () => {
    await using folder = await temporaryFolder()
    const durable = { delivery: 'at-least-once', durable: true } as const
    {
      await using node = await createNode({ dataDir: folder.path })
      const agent = await node.agent('keeper', { receive: { bad: (_, ctx) => ctx.term('no') } })
      agent.receive('save', ({ data }, ctx) => ctx.commit([{ type: 'put', key: 'key', value: data }]), {
        delivery: 'exactly-once'
      })
      await agent.send('keeper', WIDE, { type: 'save', delivery: 'exactly-once' })
      await agent.publish('history', WIDE, durable)
      await agent.send('later', WIDE, durable)
      await agent.send('keeper', WIDE, { ...durable, type: 'bad' })
      await until('the dead letter', async () => (await Array.fromAsync(node.deadLetters.list())).length > 0)
    }
    await using node = await createNode({ dataDir: folder.path, ...LOW })
    const agent = await node.agent('keeper')
    const delivered = Promise.withResolvers<unknown>()
    await node.agent('later', { receive: ({ data }) => delivered.resolve(data) })
    await using history = agent.subscribe('history', { delivery: 'at-least-once', from: 'start' })
    const [letter] = await Array.fromAsync(node.deadLetters.list())
    const retained = (await history[Symbol.asyncIterator]().next()).value
    for (const data of [await agent.state.get('key'), await delivered.promise, letter!.message.data, retained.data])
      assert.deepEqual(data, WIDE)
  })

  for (const commit of [undefined, LATEST_RELEASE]) {
    needs('git', 'tar').it(
      `is understood by a sender of the ${commit === undefined ? 'first' : 'latest'} release`,
      async () => {
        const release: { createNode: typeof createNode } = await import(join(releaseRoot(commit), 'src/index.ts'))
        await using folder = await temporaryFolder()
        await using node = await createNode(LOW)
        await serve(node, 'low')
        await using old = await release.createNode({ bootstrap: node.multiaddrs, dataDir: folder.path })
        await old.ready({ peers: 1, ...PATIENT })
        const sender = await old.agent('sender')
        await assert.rejects(sender.request('low', WIDE, PATIENT), TOO_LARGE)
        await sender.send('low', WIDE, { delivery: 'at-least-once', durable: true })
        await until('the dead letter', async () => (await Array.fromAsync(old.deadLetters.list())).length > 0)
        assert.match((await Array.fromAsync(old.deadLetters.list()))[0]!.reason, TOO_LARGE.message)
        assert.equal((await sender.request('low', [1], PATIENT)).data, 1)
      }
    )
  }
})
