/** The mesh in side-by-side cases: default options, and an application that reads only the data, as the peers' do. */
import { createNode, type Message, type Node, type NodeOptions } from '../../../src/index.ts'
import { folder } from '../harness/folder.ts'
import type { Tally } from '../harness/tally.ts'
import type { Contender, Job, Sender } from '../harness/types.ts'
import { counter, echoes, oneWay } from '../workloads/load.ts'
import { generate, tokenStreams } from '../workloads/tokens.ts'

const TOPIC = 'bench.topic'
const MAP = 'bench'

export const application: Contender = {
  async receive(job, tally) {
    const { node, close } = await start(job, { name: 'receiver' })
    const address = String(node.multiaddrs[0])
    await serve(node, job, tally)
    const closers = [close]
    // Each subscriber has its own node and connection, as the peers' subscribers have.
    for (let i = 1; i < subscribersOf(job); i++) {
      const other = await start(job, { name: `receiver-${i}`, bootstrap: [address] })
      await serve(other.node, job, tally)
      closers.push(other.close)
    }
    return { address, close: async () => void (await Promise.all(closers.map((each) => each()))) }
  },

  async connect(job, address, tally) {
    const { node, close } = await start(job, { name: 'sender', bootstrap: [address] })
    await node.ready({ peers: subscribersOf(job), timeout: 10_000 })
    return { run: await load(node, job, tally), close }
  }
}

const subscribersOf = ({ pattern, copies = 1 }: Job): number => (pattern === 'publish' ? copies : 1)

async function start(job: Job, options: NodeOptions): Promise<{ node: Node; close(): Promise<void> }> {
  const data = job.pattern === 'durable' ? folder() : undefined
  const node = await createNode({ ...options, ...(data !== undefined && { dataDir: data.path }) })
  const close = async (): Promise<void> => {
    await node.stop({ drain: false })
    data?.remove()
  }
  return { node, close }
}

async function serve(node: Node, job: Job, tally: Tally): Promise<void> {
  const count = counter(job, tally)
  const sink = await node.agent('sink', {
    receive: [({ data }: Message) => void count(data), job.reuses ? { borrow: true } : {}],
    handle: { '*': ({ data }: Message) => count(data), tokens: ({ data }: Message) => generate(data as number, tally) }
  })
  if (job.pattern === 'gossip-map') {
    void (async () => {
      for await (const { value } of node.gossip.map(MAP).watch()) count(value)
    })()
  }
  if (job.pattern !== 'publish') return
  const subscription = sink.subscribe(TOPIC)
  await subscription.ready
  void (async () => {
    for await (const { data } of subscription) count(data)
  })()
}

async function load(node: Node, job: Job, tally: Tally): Promise<Sender['run']> {
  const agent = await node.agent('source')
  switch (job.pattern) {
    case 'publish':
      return oneWay(job, tally, (value) => agent.publish(TOPIC, value))
    case 'one-way':
      return oneWay(job, tally, (value) => agent.send('sink', value, { delivery: 'at-most-once' }))
    case 'durable':
      return oneWay(job, tally, async (value) => (await agent.send('sink', value, { durable: true })).settled)
    case 'requests':
      return echoes(job, tally, async (value) => (await agent.request('sink', value, { type: 'echo' })).data)
    case 'tokens':
      return tokenStreams(job, tally, async (count, onToken) => {
        for await (const { data } of agent.stream('sink', count, { type: 'tokens' })) onToken(data as string)
      })
    case 'pipeline': {
      const stages = Array.from({ length: job.copies! }, (_, i) => ({
        name: `stage-${i}`,
        agent: 'sink',
        concurrency: job.inFlight
      }))
      const pipeline = await node.pipeline('bench', { stages })
      return echoes(job, tally, (value) => pipeline.send(value))
    }
    case 'gossip-map': {
      const map = node.gossip.map(MAP)
      await map.ready
      let keys = 0
      return oneWay(job, tally, (value) => void map.set(`key-${keys++}`, value))
    }
    default:
      throw new Error(`The pattern ${job.pattern} has no side-by-side case.`)
  }
}
