import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

const range = (count: number) => [...Array(count).keys()]

async function setUp(coordinated: boolean) {
  const nodes = range(3).map(() => ({ logger: false }))
  const mesh = await createMesh({ nodes, disks: true, controlPlane: { voters: [0] } })
  const t = { mesh, runs: 0, [Symbol.asyncDispose]: () => mesh.stop() }
  const count = async ({ data: ms }, ctx) => {
    t.runs++
    const total = ((await ctx.state.get('total')) ?? 0) + 1
    await mesh.sleep(ms)
    await ctx.commit([{ type: 'put', key: 'total', value: total }])
    return total
  }
  const handle = {
    count,
    async *stream(message, ctx) {
      yield await count(message, ctx)
    },
    async *late(message, ctx) {
      yield 'started'
      yield await count(message, ctx)
    },
    async upload({ data }, ctx) {
      return count({ data: (await Array.fromAsync(data))[0] }, ctx)
    },
    async twice(message, ctx) {
      await ctx.commit([{ type: 'put', key: 'other', value: 1 }])
      return count(message, ctx)
    },
    catching: (message, ctx) => count(message, ctx).catch(({ code }) => code)
  }
  const options = { handle, receive: { tell: [count, { concurrency: 8 }] }, ...(coordinated && { coordinated }) }
  const counter = await mesh.nodes[1]!.agent('counter', options)
  if (coordinated) await mesh.nodes[2]!.agent('counter', options)
  const client = await mesh.nodes[0]!.agent('client')
  const ask = async (type: string, data: unknown) =>
    (await client.request('counter', data, { type, timeout: 60_000 })).data
  return Object.assign(t, { client, ask, total: () => counter.state.get('total') })
}

for (const [name, coordinated] of Object.entries({ local: false, coordinated: true })) {
  describe(`a handler whose commit to ${name} state conflicts`, () => {
    it('answers each of 100 concurrent requests, in at most two runs each', async () => {
      await using t = await setUp(coordinated)
      const replies = await t.mesh.run(Promise.all(range(100).map(() => t.ask('count', 2))))
      assert.deepEqual(
        replies.toSorted((a, b) => a - b),
        range(100).map((i) => i + 1)
      )
      assert.ok(t.runs <= 200, `${t.runs} runs`)
    })

    it('is not starved by a steady flow of quicker handlers', async () => {
      await using t = await setUp(coordinated)
      const calls = [t.ask('count', 500)]
      for (const _ of range(40)) {
        calls.push(t.ask('count', 0))
        await t.mesh.advance(100)
      }
      const [slow] = await t.mesh.run(Promise.all(calls))
      assert.ok(slow <= 40, 'the slow request has waited for the flow to end')
      assert.equal(await t.total(), 41)
    })

    it('does not time out behind the locks of a slower handler', async () => {
      await using t = await setUp(coordinated)
      const slow = t.ask('count', 8_000)
      await t.mesh.advance(1_000)
      await t.ask('count', 0)
      await t.mesh.advance(8_000)
      assert.equal((await t.client.request('counter', 0, { type: 'count' })).data, 2)
      assert.equal(await t.mesh.run(slow), 3)
    })

    it('runs again for a message, a job and a generator that has not yielded', async () => {
      await using t = await setUp(coordinated)
      const calls = range(10).flatMap(() => [
        t.client.send('counter', 5, { type: 'tell', maxRetries: 0 }),
        t.client
          .send('counter', 5, { type: 'count', durable: 'replicated', maxRetries: 0 })
          .then(({ id }) => t.mesh.nodes[0]!.jobs.result('counter', id)),
        Array.fromAsync(t.client.stream('counter', 5, { type: 'stream' }))
      ])
      await t.mesh.run(Promise.all(calls))
      assert.equal(await t.total(), 30)
    })

    it('does not run again if that would repeat a part or a commit, or if it catches the error', async () => {
      await using t = await setUp(coordinated)
      const calls = [
        Array.fromAsync(t.client.stream('counter', 6_000, { type: 'late' })),
        t.ask('upload', ReadableStream.from([6_000])),
        t.ask('twice', 6_000),
        t.ask('catching', 6_000)
      ].map((call) => call.catch(({ code }) => code))
      await t.mesh.advance(3_000)
      await t.ask('count', 0)
      assert.deepEqual(await t.mesh.run(Promise.all(calls)), Array(4).fill('ERR_CONFLICT'))
      assert.deepEqual([t.runs, await t.total()], [5, 1])
    })
  })
}
