import assert from 'node:assert/strict'
import * as v from 'valibot'
import { z } from 'zod'
import { type Agent, type Context, createNode, defineAgent, type Node, type NodeEvent } from '../../src/index.ts'
import { collect, progressOf } from '../jobs/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'

/** Each transform changes the type, so a value that is transformed twice or not at all shows. */
const SCHEMAS = {
  zod: { text: z.string(), length: z.string().transform((text) => text.length) },
  valibot: {
    text: v.string(),
    length: v.pipeAsync(
      v.string(),
      v.transformAsync(async (text) => text.length)
    )
  }
}

describe('the jobs of a contract', () => {
  const events: NodeEvent[] = []
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let voter: Node
  let web: Node
  let front: Agent

  before(async () => {
    folder = await temporaryFolder()
    voter = await createNode({ dataDir: folder.path, controlPlane: { expect: 1 } })
    web = await createNode({ bootstrap: voter.multiaddrs })
    front = await web.agent('front')
    void (async () => {
      for await (const event of web.events()) events.push(event)
    })()
  })

  after(async () => {
    await web.stop()
    await voter.stop()
    await folder[Symbol.asyncDispose]()
  })

  for (const [name, { text, length }] of Object.entries(SCHEMAS)) {
    it(`have validated progress, records and notifications with ${name}`, async () => {
      const contract = defineAgent({
        name,
        messages: { write: { input: text, output: text, progress: length, notifications: { approve: length } } }
      })
      await voter.agent(contract, {
        receive: {
          async write({ data }, ctx) {
            const untyped: Context = ctx
            ctx.progress('one')
            for (const value of [{ secret: 1 }, null]) untyped.progress(value)
            ctx.progress('three')
            return `${data} ${(await ctx.waitFor('approve')).name}`
          }
        }
      })
      const { write } = front.client(contract)
      const { id } = await write.submit('tea')

      await assert.rejects(write.notify(id, 'approve', 7 as never), {
        code: 'ERR_VALIDATION',
        message: 'Invalid data for "approve" at $ (expected string).'
      })
      for (const wrong of ['aprove', 'toString'])
        await assert.rejects(write.notify(id, wrong as 'approve', 'ops'), {
          code: 'ERR_CONFIG',
          message: 'name must be a notification of "write": one of "approve"'
        })
      assert.equal(await write.notify(id, 'approve', 'ops', { id: 'click' }), 'stored')
      assert.equal(await write.notify(id, 'approve', 'ops', { id: 'click' }), 'duplicate')
      assert.equal(await write.result(id), 'tea approve')

      const updates = await collect(write.watch(id))
      assert.deepEqual(
        updates.map((update) => [
          update.sequence,
          update.kind === 'state' ? update.job.progress : update.progress,
          update.skipped
        ]),
        [
          [1, 3, undefined],
          [4, 5, 2],
          [4, 5, undefined]
        ]
      )
      assert.deepEqual(progressOf(await collect(write.watch(id, { after: 3 }))), [5])
      const reported = () =>
        events.filter((event) => event.kind === 'invalid-progress').filter((event) => event.id === id)
      await until('the event', () => reported().length > 0)
      assert.deepEqual(
        reported().map(({ agent, message }) => [agent, message]),
        [[name, 'Invalid data for "progress of write" at $ (expected string).']]
      )

      const { data, progress, result, unreadNotifications } = (await write.get(id, { data: true }))!
      assert.deepEqual([data, progress, result, unreadNotifications], ['tea', 5, 'tea approve', undefined])
      assert.equal(await write.get('unknown'), undefined)
    })
  }

  it('leave out of a record the progress that its validator rejects or throws on', async () => {
    const progress = z.string().transform((text) => JSON.parse(text))
    const contract = defineAgent({ name: 'parser', requests: { parse: { progress }, other: {} } })
    await voter.agent(contract, { handle: { parse: ({ data }, ctx) => ctx.progress(data), other: () => {} } })
    const { parse, other } = front.client(contract)
    for (const data of ['[1]', '[secret', 7]) await parse.result((await parse.submit(data)).id)
    await other.submit()
    const records = await collect(parse.list())
    assert.deepEqual(
      records.map((job) => job.progress),
      [undefined, undefined, [1]]
    )
    assert.equal((await parse.get(records[1]!.id))!.progress, undefined)
    await until('the event', () =>
      events.some((event) => event.kind === 'invalid-progress' && /threw/.test(event.message))
    )
    assert.doesNotMatch(JSON.stringify(events), /secret/)
  })

  it('are not read as those of another operation', async () => {
    const contract = defineAgent({
      name: 'counter',
      requests: { other: {} },
      streams: { count: { output: v.number() } }
    })
    await voter.agent(contract, {
      handle: {
        other: () => {},
        *count() {
          yield* [1, 2]
        }
      }
    })
    const { count, other } = front.client(contract)
    const { id } = await count.submit()
    assert.deepEqual(progressOf(await collect(count.watch(id))), [1, 2])
    const wrongType = { code: 'ERR_NO_JOB', message: /has the type "count", not "other"/ }
    await assert.rejects(other.get(id), wrongType)
    await assert.rejects(other.watch(id)[Symbol.asyncIterator]().next(), wrongType)
    assert.deepEqual(await collect(other.list()), [])
    assert.equal(await count.notify(id, 'undeclared'), 'finished')
  })

  it('are children, which a later attempt finds with or without the contract', async () => {
    const reader = defineAgent({
      name: 'reader',
      requests: { read: { input: SCHEMAS.zod.length, output: z.number() } }
    })
    const both = defineAgent({ ...reader, messages: { forget: {} } })
    let reads = 0
    await voter.agent(reader, { handle: { read: ({ data }) => data + 0 * reads++ } })
    const sum = async (_: unknown, ctx: Context) => {
      const first = await (ctx.attempt === 1
        ? ctx.child('a', 'reader', 'tea', { type: 'read' })
        : ctx.child('a', reader, 'tea'))
      if (ctx.attempt === 1) return ctx.postpone(1)
      await assert.rejects(ctx.child('b', reader, 7 as never), { code: 'ERR_VALIDATION' })
      const unknownType = {
        code: 'ERR_CONFIG',
        message: 'type must be an operation of the contract "reader": one of "read", "forget"'
      }
      await assert.rejects(ctx.child('c', both, 'tea' as never), unknownType)
      await assert.rejects(ctx.child('c', both, 'tea', { type: 'raed' as 'read' }), unknownType)
      for (const agent of [undefined, { name: 'reader' }] as unknown[])
        await assert.rejects(ctx.child('c', agent as string, 'tea'), { code: 'ERR_CONFIG', details: { key: 'agent' } })
      return first + (await ctx.child('c', both, 'coffee', { type: 'read' }))
    }
    const output = z.number()
    const parent = defineAgent({
      name: 'parent',
      requests: { asked: { output } },
      messages: { told: { output }, once: { output } }
    })
    await web.agent(parent, {
      handle: { asked: sum },
      receive: { told: sum, once: [sum, { delivery: 'exactly-once' }] }
    })
    const { asked, told, once } = front.client(parent)
    const run = async (job: typeof told | typeof asked) => job.result((await job.submit(null, { maxRetries: 0 })).id)
    assert.deepEqual(await Promise.all([asked, told, once].map(run)), [9, 9, 9])
    assert.equal(reads, 6)
  })

  it('advertise neither their progress and notifications, nor the result of a message', async () => {
    const job = { output: z.string(), progress: z.string(), notifications: { approve: z.string() } }
    await voter.agent(defineAgent({ name: 'shown', messages: { job } }), { receive: { job: () => '' } })
    const [shown] = await voter.discover({ name: 'shown' })
    assert.deepEqual(JSON.parse(JSON.stringify(shown!.operations)), [{ type: 'job', kind: 'message' }])
  })

  it('name the key of an invalid definition', () => {
    const cases = [
      ['requests.a.progress', { requests: { a: { progress: { type: 'string' } } } }],
      ['streams.a.progress', { streams: { a: { progress: z.string() } } }],
      ['messages.a.notifications', { messages: { a: { notifications: ['approve'] } } }],
      ['messages.a.notifications', { messages: { a: { notifications: z.object({ approve: z.string() }) } } }],
      ['messages.a.notifications', { messages: { a: { notifications: v.object({ approve: v.string() }) } } }],
      ['streams.a.notifications.approve', { streams: { a: { notifications: { approve: { by: z.string() } } } } }],
      ['requests.a.notifications.*', { requests: { a: { notifications: { '*': z.string() } } } }]
    ] as const
    for (const [key, fields] of cases)
      assert.throws(() => defineAgent({ name: 'a', ...fields } as never), { code: 'ERR_CONFIG', details: { key } })
  })
})
