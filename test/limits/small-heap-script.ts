/** The agents of a node with a small heap. */

import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import type { MeshError } from '../../protocols/errors.ts'
import { LoadShedder } from '../../src/agent/host/load-shedder.ts'
import { defineAgent, defineTopic, type Node, type NodeEvent } from '../../src/index.ts'

const item = z.object({ sku: z.string(), qty: z.number() })
const orders = z.object({ items: z.array(item) })

const SCHEMAS = {
  zod: orders,
  // Zod does not stop at a failed check, nor inside a record.
  zodChecks: z.object({ items: z.array(z.number().min(5)) }),
  zodRecord: z.record(z.string(), item),
  valibot: v.object({ items: v.array(v.object({ sku: v.string(), qty: v.number() })) }),
  arktype: type({ items: type({ sku: 'string', qty: 'number' }).array() })
}

const events: NodeEvent[] = []
const received: unknown[] = []
let gate = Promise.withResolvers<void>()
let waiting = 0

const sizeOf = (data: unknown): unknown => (Array.isArray(data) ? data.length : typeof data)

async function record<T>(items: AsyncIterable<T>, into: unknown[], select: (item: T) => unknown): Promise<void> {
  try {
    for await (const item of items) into.push(select(item))
  } catch (error) {
    const { code, details } = error as MeshError
    if (code !== 'ERR_GAP') throw error
    into.push(details?.['reason'])
    await record(items, into, select)
  }
}

export async function serve(node: Node): Promise<string> {
  // Decoding without a pause overloads a starved machine, and shedding is not the subject here.
  LoadShedder.prototype.refuses = () => undefined
  void record(node.events(), events, (event) => event)
  const agent = await node.agent('sink', {
    handle: {
      size: ({ data }) => sizeOf(data),
      echo: ({ data }) => data,
      hold: async ({ data }) => {
        waiting++
        await gate.promise
        waiting--
        return sizeOf(data)
      },
      async *count({ data }) {
        for await (const part of data as AsyncIterable<unknown>) yield sizeOf(part)
      }
    },
    receive: {
      note: ({ data }) => void received.push(sizeOf(data)),
      slow: async ({ data }) => {
        await gate.promise
        received.push(sizeOf(data))
      }
    }
  })
  const requests = Object.fromEntries(Object.entries(SCHEMAS).map(([name, input]) => [name, { input }]))
  const handle = Object.fromEntries(Object.keys(SCHEMAS).map((name) => [name, () => 'valid']))
  await node.agent(defineAgent({ name: 'orders', requests }), { handle })
  const subscriptions = [
    agent.subscribe('plain', { delivery: 'at-most-once' }),
    agent.subscribe('reliable', { delivery: 'at-least-once' }),
    agent.subscribe('queued', { queue: 'workers', delivery: 'at-least-once' }),
    agent.subscribe(defineTopic({ name: 'typed', schema: orders }))
  ]
  for (const subscription of subscriptions) void record(subscription, received, ({ data }) => sizeOf(data))
  void record(node.gossip.listen('rumour'), received, ({ message }) => sizeOf(message.data))
  await Promise.all(subscriptions.map(({ ready }) => ready))
  return node.endpoints[0]!
}

/** Returns the type of the reply's data, or of its first part. */
export async function ask(node: Node, target: string, type: string, isStream = false): Promise<unknown> {
  await using agent = await node.agent('asker')
  const options = { type, priority: 'critical', timeout: 60_000 } as const
  const replies = isStream
    ? await Array.fromAsync(agent.stream(target, {}, options))
    : [await agent.request(target, {}, options)]
  return typeof replies[0]?.data
}

export function takeReceived(): unknown[] {
  return received.splice(0)
}

export function eventsOf(_: Node, kind: string): string[] {
  return events.filter((event) => event.kind === kind).map((event) => JSON.stringify(event))
}

export function held(): number {
  return waiting
}

export function open(): void {
  gate.resolve()
}

export function close(): void {
  gate = Promise.withResolvers()
}
