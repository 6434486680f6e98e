/** The mesh in side-by-side cases: default options, and an application that reads only the data, as the peers' do. */
import { type Agent, createNode, type Message, type Node, type NodeOptions } from '../../../src/index.ts'
import { folder } from '../harness/folder.ts'
import type { Tally } from '../harness/tally.ts'
import type { Contender, Job, Sender } from '../harness/types.ts'
import { counter, echoes, oneWay } from '../workloads/load.ts'

const TOPIC = 'bench.topic'

export const application: Contender = {
  async receive(job, tally) {
    const { node, close } = await start(job, { name: 'receiver' })
    await serve(node, job, tally)
    return { address: String(node.multiaddrs[0]), close }
  },

  async connect(job, address, tally) {
    const { node, close } = await start(job, { name: 'sender', bootstrap: [address] })
    await node.ready({ peers: 1, timeout: 10_000 })
    return { run: load(await node.agent('source'), job, tally), close }
  }
}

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
    receive: ({ data }: Message) => void count(data),
    handle: { echo: ({ data }: Message) => count(data) }
  })
  if (job.pattern !== 'publish') return
  const subscription = sink.subscribe(TOPIC)
  await subscription.ready
  void (async () => {
    for await (const { data } of subscription) count(data)
  })()
}

function load(agent: Agent, job: Job, tally: Tally): Sender['run'] {
  switch (job.pattern) {
    case 'publish':
      return oneWay(job, tally, (value) => agent.publish(TOPIC, value))
    case 'one-way':
      return oneWay(job, tally, (value) => agent.send('sink', value, { delivery: 'at-most-once' }))
    case 'durable':
      return oneWay(job, tally, async (value) => (await agent.send('sink', value, { durable: true })).settled)
    case 'requests':
      return echoes(job, tally, async (value) => (await agent.request('sink', value, { type: 'echo' })).data)
    default:
      throw new Error(`The pattern ${job.pattern} has no side-by-side case.`)
  }
}
