// What the voters and the visitors do. The application's own data has a fixed size, so any growth is the node's.
import assert from 'node:assert/strict'
import { type AgentHandlers, createNode, type Node } from '../../src/index.ts'
import { every, FINISH_MS, type Operation, PAYLOAD, TIMEOUT_MS as timeout } from './operation.ts'
import { Client, type Reporter } from './replicated-workload.ts'

export const VOTERS = 3
export const OPTIONS = {
  limits: {
    // On a loaded machine, a forced garbage collection can outlast the default failure timeout.
    failureTimeout: 30_000,
    // The default retention of a week would delete nothing during the run.
    jobRetention: FINISH_MS,
    topicRetention: FINISH_MS,
    deadLetters: 16
  },
  // The keys of closed agents stay until they expire.
  security: { rotateAfter: 300_000, overlap: 120_000 }
}
const KEYS = 8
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

async function consume(source: AsyncIterable<unknown>): Promise<number> {
  let count = 0
  for await (const _ of source) count++
  return count
}

/** A voter uses every messaging pattern on its neighbour, and creates agents whose names never recur. */
export async function voterWorkload(node: Node, index: number, voters: string[]): Promise<Operation[]> {
  const neighbour = (index + 1) % VOTERS
  const service = `service-${neighbour}`
  const agent = await node.agent(`service-${index}`, SERVICE)
  const ledger = await node.agent(`ledger-${index}`)
  ledger.receive(({ data }, ctx) => ctx.commit([{ type: 'put', key: 'last', value: data }]), {
    delivery: 'exactly-once'
  })
  await node.ready({ peers: VOTERS - 1, timeout: 120_000 })
  const group = await node.consensus('soak', { voters })
  const map = node.gossip.map('soak')
  void consume(node.gossip.listen('rumours.*'))
  void consume(agent.subscribe('news.*'))
  void consume(agent.subscribe('orders.*', { name: 'audit', durable: true }))

  return [
    every(2_000, 'request', async (round) => assert.equal((await agent.request(service, round, ECHO)).data, round)),
    every(2_000, 'send', () => agent.send(service, PAYLOAD, { delivery: 'at-least-once' })),
    every(2_000, 'publish', () => agent.publish(`news.${index}`, PAYLOAD)),
    every(5_000, 'encrypted request', () => agent.request(service, PAYLOAD, { ...ECHO, sign: true, encrypt: true })),
    every(5_000, 'stream', async () => {
      assert.equal(await consume(agent.stream(service, null, { type: 'parts', timeout })), 3)
    }),
    every(5_000, 'durable send', async () => {
      const receipt = await agent.send(`ledger-${neighbour}`, PAYLOAD, { delivery: 'exactly-once', durable: true })
      await receipt.settled
    }),
    every(5_000, 'durable publish', () => agent.publish(`orders.${index}`, PAYLOAD, { durable: true })),
    every(10_000, 'proposal', (round) => group.propose(`key-${round % KEYS}`, round, { timeout })),
    every(60_000, 'snapshot', () => group.snapshot({ timeout })),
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
export function visitorWorkload(bootstrap: string[], voters: string[], report: Reporter): Operation[] {
  const visit = async (round: number): Promise<void> => {
    await using node = await createNode({ bootstrap, ...OPTIONS, listen: round % 2 === 0 ? undefined : [] })
    await node.ready({ peers: VOTERS, timeout })
    const service = `service-${round % VOTERS}`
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
    await group.propose(`key-${round % KEYS}`, round, { timeout })
    const client = new Client(node, agent, report)
    await client.publish()
    await client.run('plain')
  }
  return [every(15_000, 'short-lived peer', visit)]
}
