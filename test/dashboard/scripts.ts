/** What the nodes of the browser test do. */

import { z } from 'zod'
import { openControlSocket } from '../../src/cli/serve.ts'
import { type Agent, defineAgent, type Node } from '../../src/index.ts'

let sender: Agent
let isBroken = true
const shipped: unknown[] = []

export async function serveCommands(node: Node, dataDir: string): Promise<void> {
  ;(await openControlSocket(dataDir)).answer(node)
}

export async function front(node: Node): Promise<void> {
  sender = await node.agent('shop')
  const pipeline = await node.pipeline('intake', { stages: [{ name: 'count', agent: 'stock' }] })
  await pipeline.send('book')
}

export async function middle(node: Node, description: string): Promise<void> {
  const requests = { order: { description, input: z.object({ item: z.string() }) } }
  const clerk = await node.agent(defineAgent({ name: 'clerk', description, requests }), {
    handle: {
      order: async ({ data }): Promise<unknown> => (await clerk.request('stock', data, { type: 'count' })).data
    }
  })
  // It never reads, so its lag grows.
  await clerk.subscribe('news.>').ready
}

export async function back(node: Node, markup: string): Promise<void> {
  await node.agent('stock', { handle: { count: ({ data }) => ({ ...Object(data), left: 2n ** 64n }) } })
  await node.agent('shipping', {
    receive: ({ data }) => {
      if (isBroken) throw new Error(markup)
      shipped.push(data)
    }
  })
}

export async function joinGroup(node: Node, voters: string[]): Promise<void> {
  await (await node.consensus('config', { voters })).propose(node.name, 1)
}

export async function ship(_: Node, parcel: string): Promise<void> {
  await sender.send('shipping', parcel, { maxRetries: 0 }).catch(() => {})
}

export async function publish(_: Node, data: string): Promise<void> {
  await sender.publish('news.today', data)
}

export function repair(): void {
  isBroken = false
}

export function parcels(): unknown[] {
  return shipped
}
