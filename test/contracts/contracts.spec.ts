import assert from 'node:assert/strict'
import { toStandardJsonSchema } from '@valibot/to-json-schema'
import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import { defineAgent, defineTopic, type MeshError } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

const ORDERS = {
  zod: z.object({ items: z.array(z.object({ size: z.enum(['s', 'm']), count: z.number() })) }),
  valibot: toStandardJsonSchema(
    v.object({ items: v.array(v.object({ size: v.picklist(['s', 'm']), count: v.number() })) })
  ),
  arktype: type({ items: type({ size: "'s' | 'm'", count: 'number' }).array() })
}

describe('contracts', () => {
  for (const [vendor, input] of Object.entries(ORDERS)) {
    it(`validate requests, streams and messages with ${vendor}`, async () => {
      await using mesh = await createMesh({ nodes: 2, seed: 1 })
      const shop = defineAgent({
        name: 'shop',
        requests: { price: { input } },
        streams: { list: { input } },
        messages: { buy: { input } }
      })
      let runs = 0
      await mesh.nodes[0]!.agent(shop, {
        handle: {
          price: () => ++runs,
          *list({ data }) {
            runs++
            yield* data.items
          }
        },
        receive: { buy: () => runs++ }
      })
      const good = { items: [{ size: 's' as const, count: 2 }] }
      const bad = { items: [{ size: 'secret', count: 'secret' }] } as never
      const refusal = (error: MeshError): boolean => {
        assert.deepEqual([error.code, error.retryable], ['ERR_VALIDATION', false])
        assert.match(error.message, /\$\.items\[0\]\.size/)
        assert.doesNotMatch(JSON.stringify(error), /secret/)
        return true
      }
      for (const node of mesh.nodes) {
        runs = 0
        const client = (await node.agent('caller')).client(shop)
        // Enough failures to open a circuit breaker, if they counted.
        for (let i = 0; i < 30; i++) await assert.rejects(client.price(bad), refusal)
        await assert.rejects(client.list(bad)[Symbol.asyncIterator]().next(), refusal)
        await assert.rejects(client.buy(bad, { delivery: 'at-least-once' }), refusal)
        const attempts = []
        for await (const letter of node.deadLetters.list()) attempts.push(letter.attempts)
        assert.deepEqual(attempts, [1])
        assert.equal(await client.price(good), 1)
        const parts = []
        for await (const part of client.list(good)) parts.push(part)
        assert.deepEqual(parts, good.items)
        await client.buy(good, { delivery: 'at-least-once' })
        assert.equal(runs, 3)
      }
      const [found] = await mesh.nodes[1]!.discover({ type: 'price' })
      assert.deepEqual(found?.operations[0]?.input?.required, ['items'])
    })
  }

  it('transform the data once per attempt, also with an asynchronous validator', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 2 })
    const counter = defineAgent({
      name: 'counter',
      messages: { add: { input: z.number().transform(async (n) => n + 1) } }
    })
    const seen: number[] = []
    await mesh.nodes[0]!.agent(counter, {
      receive: {
        add: [
          ({ data }, { attempt }) => {
            seen.push(data)
            if (attempt === 1) throw new Error('again')
          },
          { delivery: 'exactly-once' }
        ]
      }
    })
    for (const node of mesh.nodes) {
      const client = (await node.agent('caller')).client(counter)
      await client.add(1, { delivery: 'at-least-once' })
      await assert.rejects(client.add('1' as never, { delivery: 'at-least-once' }), { code: 'ERR_VALIDATION' })
    }
    assert.deepEqual(seen, [2, 2, 2, 2])
  })

  it('keep the data out of the error for a union', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const agent = await mesh.nodes[0]!.agent('caller')
    for (const schema of [type({ a: /^x/ }).or({ b: 'number > 3' }), z.strictObject({ a: z.email() })]) {
      const publishing = agent.publish(defineTopic<unknown, unknown>({ name: 't', schema }), {
        a: 'secret',
        b: 1,
        secret: 1
      })
      await assert.rejects(
        publishing,
        (error: MeshError) => error.code === 'ERR_VALIDATION' && !/secret/.test(error.message)
      )
    }
  })

  it('name the key of an invalid definition or a missing handler', async () => {
    const cases = {
      request: { request: {} },
      tags: { tags: 'demo' },
      'requests.a.input': { requests: { a: { input: { name: z.string() } } } },
      'messages.a': { requests: { a: {} }, messages: { a: {} } },
      contract: { description: 'x'.repeat(600_000) }
    }
    for (const [key, fields] of Object.entries(cases)) {
      assert.throws(() => defineAgent({ name: 'a', ...fields } as never), { code: 'ERR_CONFIG', details: { key } })
    }
    await using mesh = await createMesh({ nodes: 1 })
    const contract = defineAgent({ name: 'a', requests: { b: { input: z.string() } } })
    await assert.rejects(mesh.nodes[0]!.agent(contract, { handle: { '*': () => 1 } } as never), {
      details: { key: 'handle.b' }
    })
    assert.deepEqual(mesh.nodes[0]!.agents(), [])
  })

  it('validate topics at both ends', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 3 })
    const orders = defineTopic({ name: 'orders.*', schema: z.object({ total: z.number().default(7) }) })
    const events = mesh.nodes[1]!.events()
    const shop = await mesh.nodes[0]!.agent('shop')
    const subscription = (await mesh.nodes[1]!.agent('audit')).subscribe(orders, { delivery: 'at-least-once' })
    await subscription.ready
    assert.throws(() => orders.at('other.eu'), { code: 'ERR_INVALID_TOPIC' })
    await assert.rejects(shop.publish(orders.at('orders.eu'), 1 as never), { code: 'ERR_VALIDATION' })
    await shop.publish('orders.eu', { total: 'x' })
    await shop.publish(orders.at('orders.eu'), {})
    assert.deepEqual((await subscription[Symbol.asyncIterator]().next()).value.data, { total: 7 })
    for await (const event of events)
      if (event.kind === 'invalid-publication') return assert.match(event.message, /\$\.total/)
    assert.fail('no event')
  })
})
