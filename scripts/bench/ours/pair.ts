/** Benchmarks the public API with two nodes and one agent on each. */
import {
  type Agent,
  createNode,
  type Message,
  type Node,
  type NodeOptions,
  type SendOptions
} from '../../../src/index.ts'
import { folder } from '../harness/folder.ts'
import type { Tally } from '../harness/tally.ts'
import type { Contender, Job, Receiver, Sender } from '../harness/types.ts'
import { payloads } from '../payload.ts'
import { backgroundNodes, ear, orderingOf } from './background-nodes.ts'
import { ConcurrencyLimit } from './concurrency-limit.ts'
import { control, ECHO } from './control.ts'
import { durableSends, isDurable, receiveOnce } from './durable.ts'
import { singleSends } from './single-sends.ts'
import { receiveSpilled, spills } from './spill.ts'
import { replyStreams, store, streams } from './stream.ts'
import { TOPIC } from './withheld.ts'

function read(message: Message, tally: Tally): Uint8Array {
  const data = message.data as Uint8Array
  tally.read(message, message.trace?.traceparent ?? '', data)
  return data
}

/** Default options. */
export const ours = mesh(() => {})

/** Without TCP. */
export const overQuic = mesh(() => {}, { transports: { tcp: false, quic: true } })

/** TCP and QUIC, with automatic selection. */
export const choosing = mesh(() => {}, { transports: { quic: true } })

/** The key is public, and protects nothing. */
export const privateNetwork = mesh(() => {}, {
  privateNetwork: `/key/swarm/psk/1.0.0/\n/base16/\n${'5a'.repeat(32)}\n`
})

/** libp2p's own Noise and Yamux packages. */
export const stock = mesh(() => {}, { transports: { implementation: 'stock' } })

/** Flushes after every message. */
export const flushed = mesh((node) => void node.flush())

/** Uses datagrams for messages that fit. */
export const datagram = mesh(() => {}, { transports: { datagram: { listen: '127.0.0.1:0' } } })

/** Creates a contender with these node options. Calls `sent` after each message and `begun` with the receiving node. */
export function mesh(
  sent: (node: Node) => void,
  options: NodeOptions = {},
  begun: (node: Node) => unknown = () => {}
): Contender {
  return {
    receive: (job, tally) => receive(job, tally, options, begun),
    connect: (job, address, tally) => connect(job, address, tally, sent, options)
  }
}

async function receive(
  job: Job,
  tally: Tally,
  options: NodeOptions,
  begun: (node: Node) => unknown
): Promise<Receiver> {
  const { node, path, close } = await start(job, { name: 'receiver', ...options })
  await begun(node)
  const address = String(node.multiaddrs[0])
  if (spills(job)) return { address, close, ...(await receiveSpilled(node, path!, job, tally)) }
  if (job.pattern === 'exactly-once') {
    await receiveOnce(node, job, (message) => void read(message, tally))
    return { address, close }
  }
  const receiver = job.pattern === 'control' ? () => {} : (message: Message) => void read(message, tally)
  await node.agent('sink', {
    receive: job.reuses ? [receiver, { borrow: true }] : receiver,
    handle: { [ECHO]: (message: Message) => read(message, tally), ...store(tally) }
  })
  if (job.size === 1) return { address, close }
  await ear(node, 'ear-of-the-receiver')
  const others = await backgroundNodes(job, address)
  return { address, close: async () => void (await Promise.all([others.close(), close()])) }
}

async function connect(
  job: Job,
  address: string,
  tally: Tally,
  sent: (node: Node) => void,
  options: NodeOptions
): Promise<Sender> {
  const { node, close } = await start(job, { name: 'sender', bootstrap: [address], ...options })
  await node.ready({ peers: 1, timeout: 10_000 })
  if (job.size > 1) await ear(node, 'ear-of-the-sender')
  const agent = await node.agent('source')
  if (isDurable(job)) return { run: durableSends(agent, job, tally), close }
  if (job.pattern === 'control') return { run: control(agent, job, tally), close }
  if (job.pattern === 'stream') return { run: streams(agent, job, tally), close }
  if (job.pattern === 'reply-stream') return { run: replyStreams(agent, job, tally), close }
  const flush = () => sent(node)
  if (job.pattern === 'lone') return { run: singleSends(agent, job, tally, flush), close }
  return { run: job.pattern === 'requests' ? requests(agent, job, tally) : sends(agent, job, tally, flush), close }
}

/** Starts a node, with a data folder if the pattern needs one. */
async function start(
  job: Job,
  options: NodeOptions
): Promise<{ node: Node; path: string | undefined; close(): Promise<void> }> {
  const data = isDurable(job) || spills(job) ? folder() : undefined
  const node = await createNode({ ...options, ...(data !== undefined && { dataDir: data.path }) })
  const close = async (): Promise<void> => {
    await node.stop({ drain: false })
    data?.remove()
  }
  return { node, path: data?.path, close }
}

/** Contenders that differ only in message protection. */
const PROTECTED: Readonly<Record<string, SendOptions>> = {
  signed: { sign: true },
  authenticated: { authenticate: true },
  encrypted: { encrypt: true }
}

/** Calls `sent` after each message. */
function sends(agent: Agent, job: Job, tally: Tally, sent: () => void): Sender['run'] {
  const delivery = job.pattern === 'acknowledged' ? 'at-least-once' : 'at-most-once'
  const ordered = orderingOf(job) === 'causal' ? ({ ordering: 'causal' } as const) : {}
  const options = { type: 'bench.message', delivery, ...ordered, ...PROTECTED[job.contender] } as const
  const payload = payloads(job.bytes)
  const send: (data: Uint8Array) => Promise<{ id: string }> =
    job.pattern === 'spill-topic' ? (data) => agent.publish(TOPIC, data) : (data) => agent.send('sink', data, options)
  return async (messages) => {
    const gate = new ConcurrencyLimit(job.inFlight)
    for (let i = 0; i < messages; i++) {
      const data = payload()
      gate.pass(send(data), ({ id }) => tally.sent(id, data))
      sent()
      if (gate.full) await gate.room()
    }
    await gate.empty()
  }
}

function requests(agent: Agent, job: Job, tally: Tally): Sender['run'] {
  const options = { type: ECHO, ...(job.contender === 'datagram' && { latency: 'realtime' as const }) }
  const payload = payloads(job.bytes)
  return async (messages, latency) => {
    const gate = new ConcurrencyLimit(job.inFlight)
    for (let i = 0; i < messages; i++) {
      const data = payload()
      const at = performance.now()
      gate.pass(agent.request('sink', data, options), (reply) => {
        latency((performance.now() - at) * 1000)
        if (reply.time.length + reply.trace!.traceparent.length + reply.source.length < 80) throw new Error('bad reply')
        tally.sent(reply.routing!.correlation!, data)
      })
      if (gate.full) await gate.room()
    }
    await gate.empty()
  }
}
