/** Compile-time tests of contracts. This code is never run. */

import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import {
  type Agent,
  type AgentClient,
  defineAgent,
  defineTopic,
  type Node,
  type Payload,
  type Receipt
} from '../../src/index.ts'

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
declare function exactly<Expected>(): <T>(value: T, ...mismatch: Same<T, Expected> extends true ? [] : [never]) => void
declare const node: Node
declare const caller: Agent

const contract = defineAgent({
  name: 'mixed',
  requests: { parse: { input: z.string().transform(Number), output: z.boolean() }, ping: {} },
  streams: { count: { input: v.object({ to: v.number() }), output: v.number() } },
  messages: { note: { input: type({ text: 'string' }) } }
})

await node.agent(contract, {
  handle: {
    parse: async ({ data }) => {
      exactly<number>()(data)
      return true
    },
    ping: () => {},
    async *count({ data }) {
      exactly<number>()(data.to)
      yield data.to
    }
  },
  receive: { note: [({ data }) => exactly<string>()(data.text), { concurrency: 2 }] }
})

const small = defineAgent({ name: 'small', requests: { get: { output: z.string() } } })
// @ts-expect-error The handler is missing.
await node.agent(small, { handle: {} })
// @ts-expect-error The reply has the wrong type.
await node.agent(small, { handle: { get: () => 1 } })

const client = caller.client(contract)
exactly<boolean>()(await client.parse('1'))
exactly<Receipt>()(await client.note({ text: 'a' }, { durable: true }))
for await (const part of client.count({ to: 3 })) exactly<number>()(part)
await client.ping()
// @ts-expect-error Clients pass the input type of a transform.
await client.parse(1)
// @ts-expect-error The data is required.
client.count()
// @ts-expect-error The field has the wrong type.
await client.note({ text: 1 })
// @ts-expect-error There is no such operation.
await client.other()

exactly<Receipt>()(await client.parse.submit('1', { id: 'a', rerun: true }))
exactly<boolean>()(await client.parse.result('a', { timeout: 1 }))
await client.ping.submit()
await client.note.submit({ text: 'a' })
await client.count.submit({ to: 3 })
exactly<Payload>()(await client.count.result('a'))
// @ts-expect-error The data has the wrong type.
await client.parse.submit(1)
// @ts-expect-error A job is always replicated.
await client.parse.submit('1', { durable: true })
const named = caller.client(defineAgent({ name: 'named', requests: { submit: {}, result: { output: z.number() } } }))
exactly<number>()(await named.result.result((await named.submit.submit()).id))
exactly<number>()(await named.result())
void ({ get: async () => 'a stub needs no job methods' } satisfies AgentClient<typeof small>)

exactly<string>()((await caller.request<string>('plain', 1)).data)

const topic = defineTopic({ name: 'totals', schema: z.string().transform(Number) })
await caller.publish(topic, '1')
// @ts-expect-error The data has the wrong type.
await caller.publish(topic, 1)
for await (const { data } of caller.subscribe(topic)) exactly<number>()(data)

await caller.subscribe(topic, ({ data }, ctx) => exactly<number>()(data) ?? ctx.postpone(ctx.attempt), { queue: 'q' })
  .ready
// @ts-expect-error The handler gets the validator's output.
caller.subscribe(topic, ({ data }) => data.length)
