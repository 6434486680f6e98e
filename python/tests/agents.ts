/** The TypeScript agents that the Python tests call. */

import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { defineAgent, type Node } from '../../src/index.ts'

const EXOTIC = {
  values: [new Date(0), -(2n ** 70n), Number.NaN, -0, undefined, Uint8Array.of(1, 2), { $set: 1 }, { $ref: 1 }],
  containers: [
    new Map([[1, new Set([2n])]]),
    Float32Array.of(1.5, Infinity),
    BigInt64Array.of(-1n),
    new ArrayBuffer(2)
  ],
  absent: undefined
}

const SHOP = defineAgent({
  name: 'shop',
  description: 'Sells tea.',
  tags: ['retail'],
  requests: { price: { description: 'Quotes a price.', input: { type: 'string' }, output: { type: 'number' } } },
  messages: { restock: {} }
})

export default async function (node: Node): Promise<void> {
  /** How often a handler has run, or a publication has arrived, with each text as its data. */
  const counts = new Map<unknown, number>()
  const count = (data: unknown): number => counts.set(data, (counts.get(data) ?? 0) + 1).get(data)!
  /** The trace context of the last message with each text as its data. */
  const traces = new Map<unknown, unknown>()
  const agent = await node.agent('typescript', {
    handle: {
      echo: (message) => message.data,
      count: (message) => count(message.data),
      counted: (message) => counts.get(message.data) ?? 0,
      fail: (message) => {
        throw Object.assign(new RangeError(`failure ${count(message.data)}`), { code: 'E_RANGE' })
      },
      hang: (_, ctx) => once(ctx.signal, 'abort'),
      trace: (message) => void traces.set(message.data, message.trace),
      traced: (message) => traces.get(message.data) ?? null,
      /** Publishes values that JSON cannot express, and also returns them. */
      exotic: async (message): Promise<unknown> => {
        await agent.publish(message.data as string, EXOTIC)
        return EXOTIC
      }
    },
    receive: {
      tally: (message) => void count(message.data),
      note: (message) => void traces.set(message.data, message.trace),
      parent: (_, ctx) => ctx.child('child', 'typescript', 1, { type: 'echo' }),
      /** Runs the child that its data describes. */
      relay: (message, ctx) => {
        const [to, type, data] = message.data as string[]
        return ctx.child('relay', to!, data, { type: type! })
      },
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
  await node.agent(SHOP, { handle: { price: () => 3 }, receive: { restock: () => {} } })
  await agent.subscribe('traced', (message) => void traces.set(message.data, message.trace)).ready
  await agent.subscribe('python.>', (message) => void count(message.data))
}
