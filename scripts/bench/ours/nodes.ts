import { setTimeout as delay } from 'node:timers/promises'
import { createNode, type Node, type NodeOptions } from '../../../src/index.ts'

/** Starts nodes in this process and waits until they all know each other. */
export async function joinedNodes(count: number, options: NodeOptions = {}): Promise<Node[]> {
  const listen = ['/ip4/127.0.0.1/tcp/0']
  const first = await createNode({ ...options, name: 'node-0', listen })
  const bootstrap = [String(first.multiaddrs[0])]
  const nodes: Node[] = [first]
  for (let i = 1; i < count; i++) {
    nodes.push(await createNode({ ...options, name: `node-${i}`, listen, bootstrap }))
  }
  // Every node must know all members, even those that are not its neighbours.
  while (nodes.some((node) => node.peers().length < count - 1)) await delay(50)
  return nodes
}

export async function stopAll(nodes: readonly Node[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.stop({ drain: false })))
}
