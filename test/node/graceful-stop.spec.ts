import assert from 'node:assert/strict'
import { createNode, type Node } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { until } from '../kit/until.ts'

const abandons = (closing: Promise<void>, details: Record<string, number>): Promise<void> =>
  assert.rejects(closing, { code: 'ERR_ABANDONED', details })

function pair({ nodes }: Mesh): [Node, Node] {
  return [nodes[0]!, nodes[1]!]
}

function hear(node: Node): unknown[] {
  const heard: unknown[] = []
  void (async () => {
    for await (const { message } of node.gossip.listen('news')) heard.push(message.data)
  })()
  return heard
}

describe('a graceful stop', () => {
  it('releases the node, then rejects once with the counts and the remedy [fast]', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [node, other] = pair(mesh)
    await other.agent('worker', { receive: () => mesh.sleep(60_000) })
    const planner = await node.agent('planner')
    const sends = Promise.allSettled([planner.send('worker', 1), planner.send('worker', 2, { key: 'k' })])
    await planner.send('worker', 3, { delay: 600_000 })
    await planner.send('worker', 4, { delay: 600_000, delivery: 'at-most-once' })
    await assert.rejects(node.stop({ timeout: 2_000 }), {
      code: 'ERR_ABANDONED',
      message: /abandoned 2 messages, 1 delayed message\. .*dataDir/,
      details: { messages: 2, delayedMessages: 1 }
    })
    assert.equal(node.state, 'stopped')
    await mesh.run(sends)
    await node.stop()
  })

  it('ends at once and without an error on drain: false, also during a drain', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [node, other] = pair(mesh)
    await other.agent('worker', { receive: () => mesh.sleep(60_000) })
    const sent = (await node.agent('planner')).send('worker', 1).catch(() => {})
    await mesh.advance(1_000)
    const began = mesh.now
    await Promise.all([node.stop(), mesh.sleep(1_000).then(() => node.stop({ drain: false })), sent])
    assert.ok(mesh.now - began < 2_000)
  })

  it('counts the messages that no sender would repeat, and no others', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [node, other] = pair(mesh)
    await node.agent('worker', {
      receive: (_, ctx) => {
        ctx.ack()
        return mesh.sleep(60_000)
      }
    })
    const planner = await other.agent('planner')
    await planner.send('worker', 'acknowledged early')
    await planner.send('worker', 'queued', { acknowledgmentRequired: false })
    await planner.send('worker', 'at most once', { delivery: 'at-most-once' })
    planner.send('worker', 'kept by its sender').catch(() => {})
    await mesh.advance(500)
    await abandons(node.stop({ timeout: 2_000 }), { messages: 2 })
  })

  for (const disks of [false, true]) {
    it(`counts the dead letters that only memory holds and no caller has seen, disks: ${disks}`, async () => {
      await using mesh = await createMesh({ nodes: 1, disks })
      const node = mesh.nodes[0]!
      const agent = await node.agent('worker', { receive: (_, ctx) => ctx.term() })
      await assert.rejects(agent.send('worker', 'seen'))
      await agent.send('worker', 'unseen', { delay: 10 })
      await agent.subscribe('news', (_, ctx) => ctx.term()).ready
      await agent.publish('news', 'unseen')
      await mesh.advance(1_000)
      await (disks ? node.stop() : abandons(node.stop(), { deadLetters: 2 }))
    })

    it(`counts the publications that an unreachable subscriber cannot fetch later, disks: ${disks}`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks })
      const [node, other] = pair(mesh)
      await (await other.agent('reader')).subscribe('news', () => {}).ready
      const writer = await node.agent('writer')
      mesh.partition([0], [1])
      for (let i = 0; i < 3; i++) await writer.publish('news', i)
      await (disks ? node.stop() : abandons(node.stop(), { publications: 3 }))
    })
  }

  for (const scope of ['node', 'agent'] as const) {
    for (const [timeout, handled] of [
      [20_000, 5],
      [3_500, scope === 'node' ? 2 : 3]
    ] as const) {
      it(`finishes or counts the backlog of a subscription when its ${scope} has ${timeout} ms`, async () => {
        await using mesh = await createMesh({ nodes: 2 })
        const [node, other] = pair(mesh)
        const reader = await node.agent('reader')
        let done = 0
        await reader.subscribe('news', () => mesh.sleep(1_000).then(() => void done++)).ready
        const writer = await other.agent('writer')
        await Promise.all([1, 2, 3, 4, 5].map((i) => writer.publish('news', i, { delivery: 'at-least-once' })))
        const closing = scope === 'node' ? node.stop({ timeout }) : reader.close({ timeout })
        await (handled === 5 ? closing : abandons(closing, { publications: 5 - handled }))
        assert.ok(done >= handled)
      })
    }
  }

  it('counts the backlog of a queue group that has no member left', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [node, other] = pair(mesh)
    await (await other.agent('member')).subscribe('work', () => {}, { queue: 'workers' }).ready
    const writer = await node.agent('writer')
    await other.stop()
    for (let i = 0; i < 3; i++) await writer.publish('work', i)
    await abandons(node.stop(), { publications: 3 })
  })

  for (const options of [{}, { timeout: 200 }]) {
    it(`succeeds just after a peer has fallen asleep: ${JSON.stringify(options)}`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const [node, other] = pair(mesh)
      await other.agent('worker', { receive: () => {} })
      await (await node.agent('planner')).send('worker', 1)
      mesh.pause(1)
      await node.stop(options)
    })
  }

  it('fails if the last writes cannot be stored', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const [node, other] = pair(mesh)
    const planner = await node.agent('planner')
    const { settled } = await planner.send('worker', 1, { durable: true })
    await other.agent('worker', { receive: () => mesh.sleep(100) })
    await settled
    mesh.disk(0).writeFailure = 1
    await assert.rejects(node.stop(), { code: 'ERR_STORAGE' })
    assert.equal(node.state, 'stopped')
  })
})

describe('rumours', () => {
  for (const bandwidth of [Number.POSITIVE_INFINITY, 100_000]) {
    it(`reach every peer before their node stops, at ${bandwidth} bytes a second`, async () => {
      await using mesh = await createMesh({ nodes: 3, bandwidth, latency: [5, 40] })
      const heard = [hear(mesh.nodes[1]!), hear(mesh.nodes[2]!)]
      await mesh.advance(1_000)
      const node = mesh.nodes[0]!
      const noise = (): Uint8Array => crypto.getRandomValues(new Uint8Array(20_000))
      await Promise.all(Array.from({ length: 20 }, () => node.gossip.spread('news', noise())))
      await node.stop()
      await mesh.advance(5_000)
      assert.deepEqual(
        heard.map(({ length }) => length),
        [20, 20]
      )
    })
  }

  it('reach a peer from a script that has just started [fast]', async () => {
    await using server = await createNode()
    const script = await createNode({ bootstrap: server.multiaddrs })
    await script.gossip.spread('news', 'hello')
    await script.stop()
    const heard = hear(server)
    await until('the rumour', () => heard.length === 1)
  })

  it('fail the stop if no peer is reachable, unless a peer has them already or the node is alone', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [node] = pair(mesh)
    await node.gossip.spread('news', 'confirmed')
    await mesh.advance(4_000)
    mesh.partition([0], [1])
    await node.gossip.spread('news', 'lost')
    await abandons(node.stop(), { rumours: 1 })

    await using alone = await createMesh({ nodes: 1 })
    await alone.nodes[0]!.gossip.spread('news', 'heard here')
    await alone.nodes[0]!.stop()
  })

  for (const asleepFor of [0, 3_000, 8_000, 20_000]) {
    it(`fail the stop of a seed whose only peer has slept for ${asleepFor} ms`, async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const [seed] = pair(mesh)
      mesh.pause(1)
      await mesh.advance(asleepFor)
      await seed.gossip.spread('news', 'lost', { ttl: 300_000 })
      await abandons(seed.stop(), { rumours: 1 })
      mesh.resume(1)
    })
  }

  it('fail the stop if only another stopping node has them', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const [node, other] = pair(mesh)
    await other.agent('worker', { receive: () => mesh.sleep(10_000) })
    const sent = (await other.agent('planner')).send('worker', 1)
    await mesh.advance(1_000)
    mesh.pause(2)
    const stopped = other.stop()
    await mesh.advance(1_000)
    await node.gossip.spread('news', 'lost')
    await Promise.all([abandons(node.stop({ timeout: 3_000 }), { rumours: 1 }), stopped, sent])
    mesh.resume(2)
  })

  for (const origin of [0, 1]) {
    it(`fail the stop of their last holder while a listener sleeps, if it is ${origin === 0 ? 'their origin' : 'an heir'}`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      const [seed, other] = pair(mesh)
      mesh.pause(2)
      await mesh.advance(8_000)
      await mesh.nodes[origin]!.gossip.spread('news', 'lost', { ttl: 300_000 })
      await mesh.advance(3_000)
      await other.stop()
      await abandons(seed.stop(), { rumours: 1 })
      mesh.resume(2)
    })
  }

  it('pass from heir to heir through a deployment', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    await mesh.nodes[0]!.gossip.spread('news', 'kept', { ttl: 300_000 })
    for (const i of [0, 1, 2]) {
      await mesh.nodes[i]!.stop()
      await mesh.restart(i)
    }
    const heard = hear(mesh.nodes[2]!)
    await mesh.advance(3_000)
    assert.deepEqual(heard, ['kept'])
  })

  it('do not delay or fail a stop of the whole mesh', async () => {
    await using mesh = await createMesh({ nodes: 3, latency: [20, 40] })
    const heard = mesh.nodes.map(hear)
    await mesh.advance(1_000)
    const began = mesh.now
    await Promise.all(mesh.nodes.map((node, i) => node.gossip.spread('news', i).then(() => node.stop())))
    assert.deepEqual(
      heard.map((data) => data.toSorted()),
      Array(3).fill([0, 1, 2])
    )
    assert.ok(mesh.now - began < 3_000)
  })

  it('reach a peer or fail, whenever in its stop a node joins', async () => {
    for (let delay = 0; delay <= 600; delay += 50) {
      await using mesh = await createMesh({ nodes: 2, latency: [50, 50] })
      const heard = hear(mesh.nodes[0]!)
      await mesh.nodes[1]!.stop()
      const node = await mesh.restart(1)
      const spread = node.gossip.spread('news', delay)
      const [outcome, stop] = await Promise.allSettled([spread, mesh.sleep(delay).then(() => node.stop())])
      await mesh.advance(3_000)
      if (outcome.status === 'fulfilled' && stop.status === 'fulfilled') assert.deepEqual(heard, [delay])
      else assert.match((outcome.status === 'rejected' ? outcome : stop).reason.code, /^ERR_(STOPPED|ABANDONED)$/)
    }
  })

  it('are refused by a node that has not joined, whose own listeners still get them', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    mesh.partition([0], [1])
    const node = await mesh.restart(1)
    const heard = hear(node)
    await assert.rejects(node.gossip.spread('news', 1), { code: 'ERR_NOT_JOINED' })
    assert.deepEqual(heard, [1])
    await node.stop()
  })

  it('fail a loop once if their origin has gone with the keys', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [node, other] = pair(mesh)
    await node.gossip.spread('news', 'secret', { encrypt: true })
    await node.stop()
    const listener = other.gossip.listen('news')
    await other.gossip.spread('news', 'plain')
    await assert.rejects(listener.next(), { code: 'ERR_GAP' })
    assert.equal((await listener.next()).value.message.data, 'plain')
  })

  it('wait for a slow listener, which fails instead of skipping any', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const { gossip } = mesh.nodes[0]!
    const roomy = gossip.listen('news')
    const small = gossip.listen('news', { maxQueue: { messages: 2 } })
    await Promise.all(Array.from({ length: 3_000 }, (_, i) => gossip.spread('news', i, { ttl: 1_000 })))
    const late = gossip.listen('news')
    await mesh.advance(5_000)
    for (const listener of [roomy, late])
      for (let i = 0; i < 3_000; i++) assert.equal((await listener.next()).value.message.data, i)
    for (const i of [0, 1]) assert.equal((await small.next()).value.message.data, i)
    await assert.rejects(small.next(), { code: 'ERR_GAP' })
    assert.equal((await small.next()).done, true)
  })
})
