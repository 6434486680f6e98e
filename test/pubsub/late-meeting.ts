import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { createNode, type Node } from '../../src/index.ts'
import { until } from '../kit/until.ts'
import { readAll } from './loops.ts'

const delivery = 'at-least-once'
/** The start may be early by the delay of a frame, which is long on a busy machine. */
const OLD_MS = 3_000

/** Subscribes and publishes on two unconnected nodes, joins them through a third, and checks the catch-up. */
export async function meetLate(publisher: Node, subscriber: Node): Promise<void> {
  const [shop, reader] = await Promise.all([publisher.agent('shop'), subscriber.agent('reader')])
  await shop.publish('orders', 'old')
  await setTimeout(OLD_MS)
  const kinds = [{ delivery }, { from: 'now' }, { queue: 'pool', delivery }] as const
  const subscriptions = kinds.map((kind) => reader.subscribe('orders', kind))
  await Promise.all(subscriptions.map(({ ready }) => ready))
  const seen = subscriptions.map(readAll)
  for (const n of [0, 1]) await shop.publish('orders', n)
  const bootstrap = [...publisher.multiaddrs, ...subscriber.multiaddrs].map(String)
  await using _bridge = await createNode({ listen: ['/ip4/127.0.0.1/tcp/0'], bootstrap })
  await until('every subscription has caught up', () => seen.every(({ data }) => data.includes(1)), 40_000)
  for (const one of seen) assert.deepEqual(one, { data: [0, 1], gaps: [] })
}
