import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import { type Agent, createNode, type Message, type Node, type SubscribeOptions } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { numbers, publishAll, total } from '../kit/publications.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const COUNT = 300
const BROADCAST_BYTES = 'phoenix_broadcast_sent_bytes_total'

async function read(agent: Agent, topic: string, options?: SubscribeOptions): Promise<readonly Message[]> {
  const subscription = agent.subscribe(topic, options)
  await subscription.ready
  return record(subscription).all
}

async function arrival(what: string, messages: readonly Message[], expected: number[]): Promise<void> {
  const values = () => messages.map(({ data }) => data).filter((data) => data !== 'probe')
  await until(what, () => values().length >= expected.length)
  assert.deepEqual(values(), expected, what)
}

/** Two current nodes, then one of each release. */
async function mixedMesh(stack: AsyncDisposableStack, directFanout: number) {
  const releases = [await importRelease(releaseRoot()), await importRelease(releaseRoot(SECOND_RELEASE))]
  const nodes: Node[] = []
  for (const create of [createNode, createNode, ...releases.map((release) => release.createNode)]) {
    const node = await create({ bootstrap: nodes[0]?.multiaddrs.map(String) ?? [], limits: { directFanout } })
    stack.defer(() => node.stop({ drain: false }))
    nodes.push(node)
  }
  await Promise.all(nodes.map((node) => node.ready({ peers: 3, timeout: 60_000 })))
  return { nodes, agents: await Promise.all(nodes.map((node, i) => node.agent(`agent-${i}`))) }
}

needs('git', 'tar').describe('publications and the releases [slow]', function () {
  // The first run installs the releases.
  this.timeout(240_000)

  it('travel between all versions by every way over links', async () => {
    await using stack = new AsyncDisposableStack()
    const { agents } = await mixedMesh(stack, 32)
    for (const [from, publisher] of agents.entries()) {
      const topic = `from-${from}`
      const readers = new Map<string, readonly Message[]>()
      for (const [to, agent] of agents.entries()) {
        const ways = [{}, { delivery: 'at-least-once' }, { from: 'start' }, { queue: `pool-${to}` }] as const
        // The first release has no queue groups.
        for (const options of ways.slice(0, to === 2 ? 3 : 4))
          readers.set(`${from} to ${to}, ${JSON.stringify(options)}`, await read(agent, topic, options))
      }
      // The answers show that the links have exchanged their hellos.
      await publisher.publish(topic, 'probe', { waitFor: { subscribers: 8 }, timeout: 60_000 })
      await publishAll(publisher, topic, numbers(COUNT))
      for (const [what, messages] of readers) await arrival(what, messages, numbers(COUNT))
    }
  })

  it('are broadcast in the compact form only after the last old node has left', async () => {
    await using stack = new AsyncDisposableStack()
    const { nodes, agents } = await mixedMesh(stack, 0)
    const readers = await Promise.all(agents.map((agent) => read(agent, 'news')))
    for (const publisher of agents)
      await until('a broadcast', async () => (await publisher.publish('news', 'probe')).path === 'gossip')
    const expected: number[] = []
    /** Returns the bytes that the first node has broadcast for each publication. */
    const burst = async (publisher: Agent, audience: number): Promise<number> => {
      const before = total(nodes[0]!, BROADCAST_BYTES)
      await publishAll(publisher, 'news', numbers(COUNT))
      expected.push(...numbers(COUNT))
      for (const [i, messages] of readers.slice(0, audience).entries()) await arrival(`node ${i}`, messages, expected)
      return (total(nodes[0]!, BROADCAST_BYTES) - before) / COUNT
    }
    assert.ok((await burst(agents[0]!, 4)) > 250)
    for (const publisher of agents.slice(2)) await burst(publisher, 4)

    for (const node of nodes.slice(2)) await node.stop()
    await until('the old nodes to leave', () => nodes[0]!.peers().length === 1)
    const bytes = await burst(agents[0]!, 2)
    assert.ok(bytes > 10 && bytes < 100, `${bytes} bytes`)
  })

  it('cause no clock query that an old publisher would refuse', async () => {
    await using stack = new AsyncDisposableStack()
    const { nodes, agents } = await mixedMesh(stack, 0)
    const [messages] = await Promise.all(agents.map((agent) => read(agent, 'news')))
    for (const publisher of agents)
      await until('a broadcast', async () => (await publisher.publish('news', 'probe')).path === 'gossip')
    const events = nodes.map((node) => record(node.events()).all)
    for (const i of numbers(8)) {
      await agents[i % 4]!.publish('news', i, { ordering: 'causal' })
      await arrival('the subscriber', messages!, numbers(i + 1))
    }
    // The first query follows 500 ms after its link was opened.
    await setTimeout(2_000)
    assert.deepEqual(
      events.flat().filter(({ kind }) => kind === 'refused'),
      []
    )
  })

  it('are read whole from a log that every version has written, which the releases then refuse', async () => {
    await using folder = await temporaryFolder()
    const options = { dataDir: folder.path }
    const releases = [await importRelease(releaseRoot()), await importRelease(releaseRoot(SECOND_RELEASE))]
    const expected: number[] = []
    for (const create of [...releases.map((release) => release.createNode), createNode]) {
      await using node = await create(options)
      const agent = await node.agent('source')
      await publishAll(agent, 'news', numbers(2 * COUNT))
      await agent.publish('news', -1, { durable: true })
      expected.push(...numbers(2 * COUNT), -1)
    }
    for (const release of releases) await assert.rejects(release.createNode(options), /newer version \(format 2/)
    await using node = await createNode(options)
    await arrival('the log', await read(await node.agent('sink'), 'news', { from: 'start' }), expected)
  })
})
