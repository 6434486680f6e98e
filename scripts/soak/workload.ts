// What the nodes of the soak test do. The application's own data has a fixed size, so any growth is the node's.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Agent, type AgentHandlers, createNode, type KeyValueGroup, type Node } from '../../src/index.ts'

export interface Operation {
  name: string
  intervalMs: number
  run(round: number): Promise<unknown>
}

export const RESIDENTS = 3
/** On a loaded machine, a forced garbage collection can outlast the default failure timeout. */
export const LIMITS = { failureTimeout: 30_000 }
const KEYS = 32
const PAYLOAD = { text: 'x'.repeat(200), bytes: new Uint8Array(32) }
const timeout = 30_000
const ECHO = { type: 'echo', timeout }

const SERVICE: AgentHandlers = {
  receive: () => {},
  handle: {
    echo: ({ data }) => data,
    parts: async function* () {
      yield* [PAYLOAD, PAYLOAD, PAYLOAD]
    }
  }
}

const every = (intervalMs: number, name: string, run: Operation['run']): Operation => ({ name, intervalMs, run })

async function consume(source: AsyncIterable<unknown>): Promise<number> {
  let count = 0
  for await (const _ of source) count++
  return count
}

/**
 * Fills the topic caches (4,096 topics), the in-memory topic log (16,384 messages) and the subscribers' copies of it
 * (1,024 messages). At the pace of the test these bounded buffers would take hours to reach their steady size.
 */
async function fillTopicBuffers(agent: Agent, index: number): Promise<void> {
  for (let i = 0; i < 18_000; i++) {
    await agent.publish(i < 1_200 ? `orders.${index}-${i}` : `warm-up.${i % 4_096}`, PAYLOAD)
    if (i % 100 === 0) await sleep(100)
  }
}

/** Likewise fills this node's share of the 5,000 entries that Raft keeps behind a snapshot. */
async function fillRaftLog(group: KeyValueGroup): Promise<void> {
  for (let round = 0; round * KEYS * RESIDENTS < 5_000; round++) {
    await Promise.allSettled(Array.from({ length: KEYS }, (_, key) => group.propose(`key-${key}`, round)))
  }
}

/** A long-lived node uses every messaging pattern on its neighbour, and creates agents whose names never recur. */
export async function residentWorkload(node: Node, index: number, voters: string[]): Promise<Operation[]> {
  const neighbour = (index + 1) % RESIDENTS
  const service = `service-${neighbour}`
  const agent = await node.agent(`service-${index}`, SERVICE)
  const ledger = await node.agent(`ledger-${index}`)
  ledger.receive(({ data }, ctx) => ctx.commit([{ type: 'put', key: 'last', value: data }]), {
    delivery: 'exactly-once'
  })
  await node.ready({ peers: RESIDENTS - 1, timeout: 120_000 })
  const group = await node.consensus('soak', { voters })
  const map = node.gossip.map('soak')
  void consume(node.events())
  void consume(node.gossip.listen('rumours.*'))
  void consume(agent.subscribe('news.*'))
  void consume(agent.subscribe('orders.*', { name: 'audit', durable: true }))
  await fillTopicBuffers(agent, index)
  await fillRaftLog(group)

  return [
    every(1_000, 'request', async (round) => assert.equal((await agent.request(service, round, ECHO)).data, round)),
    every(1_000, 'send', () => agent.send(service, PAYLOAD, { delivery: 'at-least-once' })),
    every(2_000, 'publish', () => agent.publish(`news.${index}`, PAYLOAD)),
    every(5_000, 'encrypted request', () => agent.request(service, PAYLOAD, { ...ECHO, sign: true, encrypt: true })),
    every(5_000, 'stream', async () => {
      assert.equal(await consume(agent.stream(service, null, { type: 'parts', timeout })), 3)
    }),
    every(3_000, 'durable send', async () => {
      const receipt = await agent.send(`ledger-${neighbour}`, PAYLOAD, { delivery: 'exactly-once', durable: true })
      await receipt.settled
    }),
    every(5_000, 'durable publish', () => agent.publish(`orders.${index}`, PAYLOAD, { durable: true })),
    every(10_000, 'proposal', (round) => group.propose(`key-${round % KEYS}`, round)),
    every(60_000, 'snapshot', () => group.snapshot()),
    every(10_000, 'gossip', async (round) => {
      map.set(`key-${round % KEYS}`, PAYLOAD)
      await node.gossip.spread(`rumours.${index}`, PAYLOAD, { ttl: 10_000 })
    }),
    every(6_000, 'short-lived agent', async (round) => {
      await using task = await node.agent(`task-${index}-${round}`, SERVICE)
      await using progress = task.subscribe(`progress.${task.name}`)
      await progress.ready
      await agent.publish(`progress.${task.name}`, round)
      await agent.request(task.name, round, ECHO)
      await task.request(service, round, { ...ECHO, sign: true })
      await task.send(service, round, { delivery: 'exactly-once' })
    })
  ]
}

/** Each visitor joins with a new identity, uses the mesh and leaves. Every second visitor has no listener. */
export function visitorWorkload(bootstrap: string[], voters: string[]): Operation[] {
  const visit = async (round: number): Promise<void> => {
    await using node = await createNode({ bootstrap, limits: LIMITS, listen: round % 2 === 0 ? undefined : [] })
    await node.ready({ peers: RESIDENTS, timeout })
    const service = `service-${round % RESIDENTS}`
    const agent = await node.agent(`visitor-${round}`, SERVICE)
    await using news = agent.subscribe('news.*')
    await news.ready
    await agent.request(service, PAYLOAD, { ...ECHO, sign: true, encrypt: true })
    await agent.send(service, PAYLOAD, { delivery: 'exactly-once' })
    await agent.publish('news.visitor', PAYLOAD)
    await agent.publish('orders.visitor', PAYLOAD)
    node.gossip.map('soak').set(`key-${round % KEYS}`, PAYLOAD)
    await node.gossip.spread('rumours.visitor', PAYLOAD, { ttl: 10_000 })
    const group = await node.consensus('soak', { voters })
    await group.propose(`key-${round % KEYS}`, round)
  }
  return [every(10_000, 'short-lived peer', visit)]
}
