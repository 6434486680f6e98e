/**
 * Host script for both ends of a shaped link. Each host runs a node that selects its transport and one node per fixed
 * transport.
 */
import { type Agent, createNode, type Node } from '../../src/index.ts'

export type TransportMode = 'chosen' | 'another' | 'tcp' | 'quic'

const LISTEN = { tcp: 'tcp/0', quic: 'udp/0/quic-v1' }

const nodes = new Map<TransportMode, Node>()
const callers = new Map<TransportMode, Agent>()

/** Starts a node and returns its address. */
export async function open(_: Node, road: TransportMode, address: string, bootstrap: string[]): Promise<string[]> {
  const spoken = road === 'tcp' || road === 'quic' ? [road] : (['tcp', 'quic'] as const)
  const node = await createNode({
    name: road,
    bootstrap,
    listen: spoken.map((one) => `/ip4/${address}/${LISTEN[one]}`),
    transports: { tcp: road !== 'quic', quic: road !== 'tcp' }
  })
  nodes.set(road, node)
  if (bootstrap.length > 0) await node.ready({ timeout: 60_000 })
  return node.multiaddrs.map(String)
}

export async function serve(_: Node, road: TransportMode): Promise<void> {
  await nodes.get(road)!.agent('worker', { handle: { echo: ({ data }) => data } })
}

/** Sends `count` sequential requests and returns each duration in ms. */
export async function ask(_: Node, road: TransportMode, count: number): Promise<number[]> {
  const agent = callers.get(road) ?? (await nodes.get(road)!.agent('caller'))
  callers.set(road, agent)
  const all: number[] = []
  for (let i = 0; i < count; i++) {
    const began = performance.now()
    // Use critical priority, because a busy machine sheds lower ones.
    await agent.request('worker', i, { type: 'echo', timeout: 30_000, priority: 'critical' })
    all.push(performance.now() - began)
  }
  return all
}

/** The transport that a request would use now, and the reason. */
export function choice(
  _: Node,
  road: TransportMode,
  size: number
): { transport: string; reason: string; others: string[] } {
  const { transport } = nodes.get(road)!.explain({ data: new Uint8Array(size) }, 'worker')
  const others = transport.runnersUp.map((other) => `${other.transport}: ${other.reason}`)
  return { transport: transport.chosen, reason: transport.reason, others }
}
