/** Host script that runs many nodes in one process, which is cheaper than one process per node. */
import { type Agent, createNode, type Node, type NodeOptions } from '../../src/index.ts'

const nodes: Node[] = []
const hosted = new Map<string, Agent>()
/** A timeout that tolerates a busy machine. */
const wait = { timeout: 240_000 }

/** Starts nodes sequentially until there are `count`, including the host's own. Each joins before the next starts. */
export async function populate(node: Node, count: number, options: NodeOptions): Promise<void> {
  nodes.push(node)
  while (nodes.length < count) {
    const next = await createNode({ ...options, name: `${node.name}-${nodes.length}` })
    nodes.push(next)
    await next.ready(wait)
  }
}

/** Each node's PeerId and the members of its view. */
export function residents(): { peerId: string; view: string[] }[] {
  return nodes.map((node) => ({ peerId: String(node.peerId), view: node.peers().map(({ peerId }) => peerId) }))
}

/**
 * Registers an agent that answers 'who' with its host's PeerId and stores its messages. Resolves once it is announced.
 */
export async function register(_: Node, index: number, name: string): Promise<void> {
  const node = nodes[index]!
  const who = () => String(node.peerId)
  hosted.set(name, await node.agent(name, { handle: { who }, receive: () => {} }, wait))
}

export async function withdraw(_: Node, name: string): Promise<void> {
  await hosted.get(name)!.close()
}

/** Returns the reply to 'who', or the error code. */
export async function ask(_: Node, index: number, name: string): Promise<unknown> {
  const asker = await askerOn(index)
  return asker.request(name, 0, { type: 'who' }).then(
    ({ data }) => data,
    ({ code }) => code
  )
}

/** Sends an acknowledged message and returns the peer that handled it. */
export async function send(_: Node, index: number, name: string): Promise<string> {
  const asker = await askerOn(index)
  return (await asker.send(name, 0, { delivery: 'at-least-once' })).peer
}

async function askerOn(index: number): Promise<Agent> {
  const name = `asker-${nodes[index]!.name}`
  if (!hosted.has(name)) hosted.set(name, await nodes[index]!.agent(name, {}, wait))
  return hosted.get(name)!
}

/** Each node's member count, overlay type and number of broadcast neighbours. */
export function overlays(): { members: number; type: string; neighbours: number }[] {
  return nodes.map((node) => ({
    members: node.peers().length,
    type: node.overlay.type,
    neighbours: node.overlay.neighbours.length
  }))
}

const heard = new Map<Node, unknown[]>()

/** Subscribes on every node and resolves once all subscriptions are ready. */
export async function listen(_: Node, topic: string): Promise<void> {
  const ready = nodes.map(async (node) => {
    const listener = await node.agent(`listener-${node.name}`, {}, wait)
    const subscription = listener.subscribe(topic, { delivery: 'at-most-once' })
    const messages: unknown[] = []
    heard.set(node, messages)
    void (async () => {
      for await (const { data } of subscription) messages.push(data)
    })()
    await subscription.ready
  })
  await Promise.all(ready)
}

/** The publications that each remaining node has received. */
export function news(): unknown[][] {
  return nodes.map((node) => heard.get(node) ?? [])
}

export async function publish(_: Node, topic: string, data: unknown): Promise<void> {
  await (await askerOn(0)).publish(topic, data)
}

/** Stops the last `count` nodes of this process gracefully. */
export async function leave(_: Node, count: number): Promise<void> {
  await Promise.all(nodes.splice(-count).map((node) => node.stop({ drain: false })))
}
