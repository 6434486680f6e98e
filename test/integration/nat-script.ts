/** Host script for nodes behind NAT. */
import { setTimeout as sleep } from 'node:timers/promises'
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

export async function ready(node: Node): Promise<void> {
  await node.agent(`ping-${node.name}`, { handle: { ping: () => 'pong' } })
  await node.ready()
}

export async function ping(node: Node, name: string): Promise<unknown> {
  await using agent = await node.agent(`caller-${node.name}`)
  return (await agent.request(`ping-${name}`, null, { type: 'ping' })).data
}

/** The kinds of the open connections with a peer. */
export function connections(node: Node, peer: string): string {
  const open = node.libp2p.getConnections().filter(({ remotePeer }) => remotePeer.toString() === peer)
  return [...new Set(open.map(({ direct }) => (direct ? 'direct' : 'relayed')))].join()
}

export async function serveNumbers(node: Node): Promise<void> {
  await node.agent('numbers', {
    receive: { put: ({ data }) => void received.push(data) },
    handle: {
      async *all() {
        for (let i = 0; ; i++) yield await sleep(5, i)
      }
    }
  })
}

/** Reads one stream until `enough` is called, and sends each part back without waiting. Resolves with their count. */
export async function echoNumbers(node: Node): Promise<number> {
  const agent = await node.agent('reader')
  const sends: Promise<unknown>[] = []
  sending = true
  for await (const { data } of agent.stream('numbers', null, { type: 'all' })) {
    sends.push(agent.send('numbers', data, { type: 'put' }))
    if (!sending) break
  }
  return (await Promise.all(sends)).length
}
