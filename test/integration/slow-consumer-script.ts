import type { Node } from '../../src/index.ts'
import type { Subscription } from '../../src/pubsub/common/types.ts'

/** Messages per batch, chosen to keep the publisher busy. */
const TOGETHER = 16
const PADDING = 'x'.repeat(16_000)

/** Publishes at least `least` messages of 16 KB at full speed for `ms`. Resolves with the count. */
export async function flood(node: Node, ms: number, least: number): Promise<number> {
  const agent = await node.agent('source')
  const end = Date.now() + ms
  let count = 0
  while (Date.now() < end || count < least) {
    const batch = Array.from({ length: TOGETHER }, () => agent.publish('ticks', { number: count++, PADDING }))
    await Promise.all(batch)
    await new Promise(setImmediate)
  }
  await agent.publish('ticks', { number: count++, PADDING }, { durable: true })
  return count
}

let lagging: Subscription | undefined

/** Opens a durable and an at-most-once subscription, and never reads them. */
export async function ignore(node: Node): Promise<void> {
  const agent = await node.agent('sloth')
  lagging = agent.subscribe('ticks', { durable: true, name: 'lagging' })
  const dropping = agent.subscribe('ticks', { delivery: 'at-most-once' })
  await Promise.all([lagging.ready, dropping.ready])
}

/** Reads the backlog up to number `last`. Returns the count. */
export async function wake(_node: Node, last: number): Promise<number> {
  let read = 0
  for await (const { data } of lagging!) {
    const { number } = data as { number: number }
    if (number !== read++) throw new Error(`${number} in place of ${read - 1}`)
    if (number === last) break
  }
  return read
}

/** The resident memory of this process, in bytes. */
export function memory(): number {
  return process.memoryUsage().rss
}
