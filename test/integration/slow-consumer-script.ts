import type { MeshError } from '../../protocols/errors.ts'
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

/** Opens both kinds of subscription that apply no backpressure, and never reads them. */
export async function ignore(node: Node): Promise<void> {
  const agent = await node.agent('sloth')
  lagging = agent.subscribe('ticks', { durable: true, name: 'lagging' })
  const dropping = agent.subscribe('ticks')
  await Promise.all([lagging.ready, dropping.ready])
}

/** Reads the retained messages up to number `last`. Returns the counts of read and missing messages. */
export async function wake(_node: Node, last: number): Promise<{ read: number; missing: number }> {
  let read = 0
  let missing = 0
  for (let at = -1; at < last; ) {
    try {
      for await (const { data } of lagging!) {
        const { number } = data as { number: number }
        if (number <= at) throw new Error(`${number} after ${at}`)
        at = number
        read++
        if (at === last) break
      }
    } catch (error) {
      const { code, details } = error as MeshError
      if (code !== 'ERR_GAP') throw error
      missing += details!.messages as number
    }
  }
  return { read, missing }
}

/** The resident memory of this process, in bytes. */
export function memory(): number {
  return process.memoryUsage().rss
}
