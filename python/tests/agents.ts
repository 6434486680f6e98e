/** The TypeScript agents that the Python tests call. */

import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Node } from '../../src/index.ts'

export default async function (node: Node): Promise<void> {
  /** How often a handler has run, or a publication has arrived, with each text as its data. */
  const counts = new Map<unknown, number>()
  const count = (data: unknown): number => counts.set(data, (counts.get(data) ?? 0) + 1).get(data)!
  const agent = await node.agent('typescript', {
    handle: {
      echo: (message) => message.data,
      count: (message) => count(message.data),
      counted: (message) => counts.get(message.data) ?? 0,
      fail: (message) => {
        throw Object.assign(new RangeError(`failure ${count(message.data)}`), { code: 'E_RANGE' })
      },
      hang: (_, ctx) => once(ctx.signal, 'abort')
    },
    receive: {
      tally: (message) => void count(message.data),
      slow: () => sleep(2_000),
      /** Reports each value of its data, and waits for the notification `next` in place of a null. */
      script: async (message, ctx) => {
        const notifications: unknown[] = []
        for (const value of message.data as unknown[]) {
          if (value === null) notifications.push((await ctx.waitFor('next')).data)
          else await ctx.step('report', () => ctx.progress(value))
        }
        return notifications
      }
    }
  })
  agent.handle('parts', async function* (message, ctx) {
    for (const part of message.data as string[]) {
      if (part === 'fail') throw new RangeError('no more parts')
      if (part.startsWith('hang')) await once(ctx.signal, 'abort').then(() => count(part))
      yield part
    }
  })
  await agent.subscribe('python.>', (message) => void count(message.data))
}
