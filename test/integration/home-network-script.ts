/** Host script for nodes on slow or unreliable links. Each host has one agent, which is named like its node. */
import { hash, randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Agent, createNode, type Node } from '../../src/index.ts'

export type CallKind = 'send' | 'request' | 'publication' | 'job'

const PAUSE_MS = 100
const ALARMS = new Set(['peer-left', 'circuit-opened', 'undelivered'])

let agent: Agent
const digests: string[] = []
const reported: string[] = []
let opened = 0

const take = ({ data }: { data: Uint8Array }): void => void digests.push(hash('sha256', data))

export async function serve(node: Node): Promise<void> {
  agent = await node.agent(node.name, {
    receive: { store: take },
    handle: {
      put: take,
      get: ({ data }) => randomBytes(data),
      ping: () => 'pong',
      async *tokens() {
        for (let i = 0; ; i++) yield await sleep(PAUSE_MS, i)
      }
    }
  })
  await agent.subscribe(`files.${node.name}`, take).ready
  node.libp2p.addEventListener('connection:open', () => opened++)
  void (async () => {
    for await (const event of node.events()) {
      if (ALARMS.has(event.kind)) reported.push(JSON.stringify(event))
    }
  })()
}

/** Starts another node in this process, which takes the same publications at most once. */
export async function addSubscriber(node: Node, name: string): Promise<void> {
  const other = await createNode({ name, listen: ['0.0.0.0:0'], bootstrap: node.multiaddrs.map(String), logger: false })
  const subscriber = await other.agent(name, { handle: { ping: () => 'pong' } })
  await subscriber.subscribe(`files.${node.name}`, take, { delivery: 'at-most-once' }).ready
}

/** The digest of the data in each run of a handler. */
export function handled(): string[] {
  return digests
}

/** The events in which this node gave up on a peer, an agent or a publication, since the last call. */
export function takeAlarms(): string[] {
  return reported.splice(0)
}

export function connectionsOpened(): number {
  return opened
}

export function wayTo(node: Node, name: string): string | undefined {
  return node.peers().find((peer) => peer.name === name)?.transport
}

/** Resolves with `'pong'` or the error. */
export function ping(_: Node, to: string): Promise<string> {
  return agent.request(to, null, { type: 'ping' }).then(({ data }) => data, String)
}

/** Makes one call with default options, and resolves with the digest of its data. */
export async function upload(_: Node, to: string, kind: CallKind, bytes: number): Promise<string> {
  const data = randomBytes(bytes)
  const calls = {
    send: () => agent.send(to, data, { type: 'store' }),
    request: () => agent.request(to, data, { type: 'put' }),
    publication: () => agent.publish(`files.${to}`, data),
    job: () => agent.send(to, data, { type: 'store', durable: 'replicated' })
  }
  await calls[kind]()
  return hash('sha256', data)
}

/** Makes small requests and reads a token stream for as long as one large reply takes. */
export async function downloadWithSmallCalls(
  node: Node,
  from: string,
  bytes: number
): Promise<{ received: number; replies: string[]; tokens: number[] }> {
  let isDone = false
  const download = async (): Promise<number> => {
    const { data } = await agent.request(from, bytes, { type: 'get' }).finally(() => (isDone = true))
    return data.length
  }
  const ask = async (): Promise<string[]> => {
    const replies: Promise<string>[] = []
    for (; !isDone; await sleep(2 * PAUSE_MS)) replies.push(ping(node, from))
    return Promise.all(replies)
  }
  const read = async (): Promise<number[]> => {
    const tokens: number[] = []
    for await (const { data } of agent.stream(from, null, { type: 'tokens' })) {
      tokens.push(data)
      if (isDone) return tokens
    }
    throw new Error(`The endless stream ended after ${tokens.length} tokens.`)
  }
  const [received, replies, tokens] = await Promise.all([download(), ask(), read()])
  return { received, replies, tokens }
}
