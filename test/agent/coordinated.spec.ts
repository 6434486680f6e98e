import assert from 'node:assert/strict'
import { newId } from '../../protocols/envelope/message/id.ts'
import type { Agent, Node, Receiver } from '../../src/index.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { World } from '../../src/testing/world.ts'
import { TestProducer } from '../kit/producer.ts'
import { gate } from './fixtures.ts'

/** Three voters, two of which host the agent, and a producer that can reach both. */
async function fixture(receive: (host: number) => Receiver) {
  const world = new World({ seed: 9, latency: [1, 1], disks: {} })
  const { time } = world
  const labels = ['host-0', 'host-1', 'host-2']
  const voters = await Promise.all(labels.map(async (label) => (await world.identity(label)).peer))
  const agents: Agent[] = []
  const nodes: Node[] = []
  const producers: TestProducer[] = []
  const bootstrap: string[] = []
  for (const [host, label] of labels.entries()) {
    const { address, ...place } = await world.place(label)
    const config = resolveConfig({ name: label, bootstrap: [...bootstrap], controlPlane: { voters } })
    const node = await time.run(assemble(config, place), 60_000)
    bootstrap.push(address)
    nodes.push(node)
    if (host === 2) await time.run(node.ready({ peers: 2 }), 60_000)
    else {
      agents.push(await time.run(node.agent('counter', { receive: receive(host), coordinated: true }), 60_000))
      const producer = new TestProducer(await world.place(`producer-${host}`), place.network.host.peer)
      producers.push(await time.run(producer.start([address]), 60_000))
    }
  }
  // Wait for a leader.
  await time.run(agents[0]!.state.get('total'), 60_000)
  /** Isolates the node from everything except its producer. */
  const cut = (host: number, there = true): void => {
    for (const label of labels) if (label !== labels[host]) world[there ? 'cut' : 'heal'](labels[host]!, label)
  }
  /** The same source and id make it one message on every node. */
  const send = (host: number, id: string, number: number, timeout = 5_000) =>
    producers[host]!.send('counter', 1, { number, id, timeout, source: 'urn:tests:sender' })
  const total = () => time.run(agents[0]!.state.get('total'), 60_000)
  return { world, time, nodes, agents, send, total, cut }
}

const add: Receiver = async ({ data }, ctx) => {
  const total = (await ctx.state.get('total')) ?? 0
  await ctx.commit([{ type: 'put', key: 'total', value: total + data }])
}

describe('a coordinated agent', () => {
  it('applies each message once, however many nodes receive it', async () => {
    const { time, agents, send, total } = await fixture(() => add)
    const answers = [send(0, 'a', 1), send(1, 'a', 1), send(1, 'b', 2), send(0, 'b', 2), send(0, 'c', 3)]
    const told = await time.run(Promise.all(answers), 60_000)
    assert.deepEqual(told.toSorted(), ['again', 'again', 'done', 'done', 'done'])
    assert.equal(await time.run(send(1, 'c', 3), 60_000), 'again')
    assert.equal(await total(), 3)
    assert.equal(await time.run(agents[1]!.state.get('total'), 60_000), 3)
  })

  it('handles one UUIDv7 once at each agent of the group', async () => {
    const { time, nodes, send, total } = await fixture(() => add)
    const id = newId(Date.now())
    assert.equal(await time.run(send(0, id, 1), 60_000), 'done')
    assert.equal(await time.run(send(1, id, 1), 60_000), 'again')
    assert.equal(await total(), 1)

    const ran: string[] = []
    const names = ['billing', 'shipping']
    const forward = async (): Promise<void> => {
      for (const name of names) await nodes[2]!.agent(name, { coordinated: true, receive: () => void ran.push(name) })
      const front: Agent = await nodes[2]!.agent('front', {
        receive: async ({ id }) => {
          for (const name of names) await front.send(name, 1, { id, delivery: 'exactly-once' })
        }
      })
      await front.send('front', 1, { delivery: 'at-least-once' })
    }
    await time.run(forward(), 60_000)
    assert.deepEqual(ran, names)
  })

  it('detects on another node a duplicate acknowledged without a commit', async () => {
    const runs: number[] = []
    const { time, send } = await fixture((host) => async (_message, ctx) => {
      runs.push(host)
      if (host === 0) ctx.ack()
    })
    assert.equal(await time.run(send(0, 'acked', 1), 60_000), 'done')
    assert.equal(await time.run(send(1, 'acked', 1), 60_000), 'again')
    assert.equal(await time.run(send(1, 'returned', 2), 60_000), 'done')
    assert.equal(await time.run(send(0, 'returned', 2), 60_000), 'again')
    assert.deepEqual(runs, [0, 1])
  })

  it('rejects with a retryable error while another node holds the lock too long', async () => {
    const held = gate()
    const { time, send, total } = await fixture((host) => async (message, ctx) => {
      if (host === 0) await held.passed
      await add(message, ctx)
    })
    const first = send(0, 'a', 1)
    await time.advance(100)
    assert.equal(await time.run(send(1, 'a', 1, 500), 60_000), 'ERR_COORDINATION_TIMEOUT')
    held.open()
    assert.equal(await time.run(first, 60_000), 'done')
    assert.equal(await time.run(send(1, 'a', 1), 60_000), 'again')
    assert.equal(await total(), 1)
  })

  it('rejects the commit of a node that lost its lock', async () => {
    const held = gate()
    const codes: string[] = []
    const { time, cut, send, total } = await fixture((host) => async (message, ctx) => {
      if (host === 0) await held.passed
      await Promise.resolve(add(message, ctx)).catch((error: { code: string }) => {
        codes.push(error.code)
        throw error
      })
    })
    const first = send(0, 'a', 1)
    await time.advance(100)
    cut(0)
    // If node 0 was leader, its successor restarts the lock's lease, which outlasts one attempt.
    let answer = await time.run(send(1, 'a', 1), 60_000)
    if (answer === 'ERR_COORDINATION_TIMEOUT') answer = await time.run(send(1, 'a', 1), 60_000)
    assert.equal(answer, 'done')
    held.open()
    cut(0, false)
    assert.equal(await time.run(first, 60_000), 'ERR_COORDINATION_TIMEOUT')
    assert.deepEqual(codes, ['ERR_COORDINATION_TIMEOUT'])
    assert.equal(await total(), 1)
  })

  it('reruns the handler if another node changed what it read', async () => {
    const { time, world, send, total } = await fixture(() => async (message, ctx) => {
      const total = (await ctx.state.get('total')) ?? 0
      await world.sleep(3)
      await ctx.commit([{ type: 'put', key: 'total', value: total + message.data }])
    })
    const answers = Array.from({ length: 20 }, (_, i) => send(i % 2, `message-${i}`, i + 1))
    const told = await time.run(Promise.all(answers), 60_000)
    assert.ok(
      told.every((answer) => answer === 'done'),
      told.join()
    )
    assert.equal(await total(), 20)
  })
})
