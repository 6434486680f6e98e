/** Host script for nodes behind NAT. */
import type { Node } from '../../src/index.ts'

const received: number[] = []

export async function receiver(node: Node, name: string): Promise<void> {
  await node.agent(name, { receive: ({ data }) => void received.push(data) })
}

export function taken(): number[] {
  return received
}

/** The transport used for the named peer. */
export function wayTo(node: Node, name: string): string | undefined {
  return node.peers().find((peer) => peer.name === name)?.transport
}

export function reachability(node: Node): Node['reachability'] {
  return node.reachability
}

let sending = false

/**
 * Sends numbers sequentially until `enough` is called. Resolves with the acknowledged count and the transports used.
 */
export async function count(node: Node, to: string): Promise<{ sent: number; ways: string[] }> {
  const agent = await node.agent('counter')
  const ways = new Set<string>()
  let sent = 0
  for (sending = true; sending; sent++) {
    const receipts = await Promise.all([agent.send(to, 2 * sent), agent.send(to, 2 * sent + 1)])
    for (const { transport } of receipts) ways.add(transport)
  }
  return { sent: 2 * sent, ways: [...ways] }
}

export function enough(): void {
  sending = false
}
