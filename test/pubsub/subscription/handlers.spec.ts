import assert from 'node:assert/strict'
import { z } from 'zod'
import {
  type Context,
  defineTopic,
  type Message,
  type Receiver,
  type SubscribeHandlerOptions
} from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'
import { collect } from '../../kit/record.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'
import { NAMED, REPLICATED, range, SHARED, sorted, topicsMesh } from '../replicated/kit.ts'

type Kit = Awaited<ReturnType<typeof topicsMesh>>

const KINDS = {
  live: [{}, {}],
  replayed: [{ from: 'start' }, {}],
  durable: [{ durable: true, name: 'audit' }, {}],
  'queue group': [{ queue: 'workers' }, {}],
  'live, replicated': [{}, REPLICATED],
  'named, replicated': [NAMED, REPLICATED],
  'queue group, replicated': [SHARED, REPLICATED]
} as const

function fail(): never {
  throw new Error('the model is down')
}

/** `done` has the data of the runs that returned. */
async function handle(kit: Kit, i: number, options: SubscribeHandlerOptions, handler: Receiver = () => {}) {
  const agent = await kit.mesh.nodes[i]!.agent('reader')
  const runs: [data: number, attempt: number][] = []
  const done: number[] = []
  const run = async (message: Message<number>, ctx: Context): Promise<void> => {
    const { data } = message
    runs.push([data, ctx.attempt])
    await handler(message, ctx)
    done.push(data)
  }
  const subscription = agent.subscribe('orders.eu', run, options)
  await subscription.ready
  const attempts = (wanted: number): number[] => runs.flatMap(([data, attempt]) => (data === wanted ? attempt : []))
  return { agent, subscription, runs, done, attempts }
}

function send(kit: Kit, values: number[], options: object): Promise<unknown> {
  return Promise.all(values.map((value) => kit.shop.publish('orders.eu', value, options)))
}

describe('a subscription with a handler', () => {
  for (const [kind, [options, publishing]] of Object.entries(KINDS)) {
    const isQueue = 'queue' in options

    it(`retries a bad message, keeps its dead letter and replays it to this reader only: ${kind}`, async () => {
      const voters = publishing === REPLICATED ? 3 : 1
      const [publisher, subscriber, bystander] = [voters, voters + 1, voters + 2]
      const keeper = isQueue && publishing !== REPLICATED ? publisher : subscriber
      await using kit = await topicsMesh({ voters, others: 2 })
      let isFixed = false
      const reader = await handle(kit, subscriber, options, ({ data }) => {
        if (data === 1 && !isFixed) fail()
      })
      const other = await handle(kit, bystander, {})
      await send(kit, range(0, 4), publishing)
      await kit.until(() => kit.kinds('dead-letter').length > 0)
      assert.deepEqual(sorted(reader.done), [0, 2, 3])
      assert.deepEqual(reader.attempts(1), [1, 2, 3, 4])
      assert.deepEqual(
        kit.kinds('handler-failed').map(({ topic }) => topic),
        new Array(4).fill('orders.eu')
      )

      await kit.mesh.advance(5_000)
      const { deadLetters } = kit.mesh.nodes[keeper]!
      const [letter, ...more] = await collect(deadLetters.list({ agent: isQueue ? 'workers' : 'reader' }))
      assert.deepEqual([letter!.data, letter!.code, letter!.attempts, more], [1, 'ERR_MAX_RETRIES', 4, []])
      assert.equal((letter!.queue ?? letter!.subscription)!.topic, 'orders.eu')
      if (!isQueue) assert.match(letter!.reason, /the model is down/)
      isFixed = true
      await deadLetters.replay(letter!.id)
      await kit.until(() => reader.done.includes(1))
      await kit.mesh.advance(5_000)
      assert.deepEqual([sorted(reader.done), other.done], [range(0, 4), range(0, 4)])
      assert.deepEqual(await collect(deadLetters.list()), [])
      assert.equal(kit.kinds('dead-letter').length, 1)
    })

    it(`holds its backlog while every message fails: ${kind}`, async () => {
      await using kit = await topicsMesh({ voters: 1 })
      const end = kit.mesh.now + 120_000
      const reader = await handle(kit, 2, { ...options, concurrency: 4 }, ({ data }) => {
        if (data > 0 && kit.mesh.now < end) fail()
      })
      await send(kit, range(0, 100), publishing)
      await kit.mesh.advance(120_000)
      assert.ok(reader.runs.length < 150, `${reader.runs.length} calls`)
      await kit.until(() => reader.done.length === 100)
      assert.deepEqual([sorted(reader.done), kit.kinds('dead-letter')], [range(0, 100), []])
      const released = kit.kinds('subscription-failing').map((event) => event.released)
      assert.deepEqual(released, isQueue ? [] : [false, true])
    })

    it(`postpones, terminates and times out single messages: ${kind}`, async () => {
      await using kit = await topicsMesh({ voters: 1 })
      const times: number[] = []
      const reader = await handle(kit, 2, { ...options, maxDuration: 1_000 }, async ({ data }, ctx) => {
        if (data === 0 && times.push(kit.mesh.now) <= 5) ctx.postpone(2_000)
        if (data === 1) ctx.term('no such customer')
        if (data === 2 && ctx.attempt === 1) await new Promise(() => {})
      })
      await send(kit, range(0, 4), publishing)
      await kit.until(() => times.length === 6)
      assert.ok(times[5]! - times[0]! >= 10_000)
      assert.deepEqual(range(0, 4).map(reader.attempts), [range(1, 7), [1], [1, 2], [1]])
      const letters = await collect(kit.mesh.nodes[2]!.deadLetters.list())
      assert.deepEqual(
        letters.map(({ data, code, reason }) => [data, code, reason]),
        [[1, 'ERR_TERMINATED', 'no such customer']]
      )
      assert.equal(kit.kinds('handler-stuck').length, 1)
    })

    it(`drains its handlers at a stop, and can be ended from one: ${kind}`, async () => {
      await using kit = await topicsMesh({ voters: 1, others: 3 })
      const slow = await handle(kit, 2, { ...options, concurrency: 3 }, () => kit.mesh.sleep(8_000))
      await send(kit, range(0, 10), publishing)
      await kit.until(() => slow.runs.length === 3)
      await kit.mesh.nodes[2]!.stop({ timeout: 40_000 })
      // Nothing would deliver the backlog of a live or replayed subscription again.
      const handled = kind.startsWith('live') || kind === 'replayed' ? 10 : 3
      assert.deepEqual([slow.runs.length, slow.done.length], [handled, handled])

      for (const [i, end] of [
        [3, 'unsubscribe'],
        [4, 'agent']
      ] as const) {
        const reader = await handle(kit, i, options, async () => {
          await kit.mesh.sleep(500)
          await (end === 'agent' ? reader.agent.close() : reader.subscription.unsubscribe())
        })
        await send(kit, [10, 11], publishing)
        await kit.mesh.advance(3_000)
        assert.deepEqual([reader.runs.length, reader.done.length], [1, 1])
      }
      assert.deepEqual(kit.kinds('subscription-failed'), [])
    })
  }

  it('keeps the letter of a replicated publication when its process is gone', async () => {
    for (const options of [NAMED, SHARED]) {
      await using kit = await topicsMesh({ voters: 1, others: 2 })
      await handle(kit, 2, options, (_, ctx) => ctx.term())
      await kit.publish([7])
      await kit.until(() => kit.kinds('dead-letter').length > 0)
      await kit.mesh.advance(1_000)
      kit.mesh.crash(2)
      const { deadLetters } = kit.mesh.nodes[3]!
      const [letter] = await collect(deadLetters.list())
      await deadLetters.replay(letter!.id)
      const next = await handle(kit, 3, options)
      await kit.mesh.advance(20_000)
      assert.deepEqual(next.done, [7])
    }
  })

  it('replays to one of two handlers of a pattern, and keeps the letter without one', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const healthy = await handle(kit, 2, {})
    const broken = await handle(kit, 2, {}, (_, ctx) => ctx.term())
    const { deadLetters } = kit.mesh.nodes[2]!
    const replay = async () => deadLetters.replay((await collect(deadLetters.list()))[0]!.id)
    await send(kit, [1], {})
    await kit.until(() => kit.kinds('dead-letter').length > 0)
    await assert.rejects(replay(), { code: 'ERR_MAX_RETRIES' })
    await broken.subscription.close()
    await assert.rejects(replay(), { code: 'ERR_NO_RESPONDERS' })
    const fixed = await handle(kit, 2, {})
    await replay()
    assert.deepEqual([healthy.done, fixed.done, await collect(deadLetters.list())], [[1], [1], []])
  })

  it('stores no position beyond an unfinished message', async () => {
    for (const options of [NAMED, { durable: true, name: 'audit' }]) {
      await using kit = await topicsMesh({ voters: 1 })
      const first = await handle(kit, 2, { ...options, concurrency: 4 }, ({ data }, ctx) => {
        if (data === 5) ctx.postpone(60_000)
        return data === 3 && new Promise(() => {})
      })
      await send(kit, range(0, 10), { durable: options.durable })
      await kit.until(() => first.runs.length === 10)
      await kit.mesh.advance(1_000)
      await kit.mesh.restart(2)
      const second = await handle(kit, 2, options)
      await kit.mesh.advance(20_000)
      assert.deepEqual(second.done, [3, 5])
    }
  })

  it('keeps the order of each key across retries, while other keys go on', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const reader = await handle(kit, 2, { ...NAMED, concurrency: 8 }, async ({ data }, ctx) => {
      await kit.mesh.sleep(20 - data)
      if (data === 2 && ctx.attempt < 4) fail()
    })
    await Promise.all(range(0, 12).map((n) => kit.shop.publish('orders.eu', n, { ...REPLICATED, key: `${n % 2}` })))
    await kit.until(() => reader.done.length === 12)
    assert.deepEqual(
      reader.done.filter((n) => n !== 0),
      [1, 3, 5, 7, 9, 11, 2, 4, 6, 8, 10]
    )
  })

  it('raises an event and keeps a dead letter for a gap, and continues', async () => {
    await using kit = await topicsMesh({ voters: 1, limits: { topicRetention: 5_000 } })
    await (await handle(kit, 2, NAMED)).subscription.close()
    await kit.publish([0, 1])
    await kit.mesh.advance(10_000)
    const reader = await handle(kit, 2, NAMED)
    await kit.publish([2])
    await kit.until(() => reader.done.length === 1)
    assert.deepEqual(
      kit.kinds('subscription-gap').map(({ details }) => details['reason']),
      ['evicted']
    )
    await kit.mesh.advance(1_000)
    const { deadLetters } = kit.mesh.nodes[2]!
    const [letter, ...more] = await collect(deadLetters.list())
    assert.deepEqual([letter?.code, letter?.data.reason, more], ['ERR_GAP', 'evicted', []])
    await assert.rejects(deadLetters.replay(letter!.id), { code: 'ERR_GAP' })
  })

  it('stands by again after another process has taken its position', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const first = await handle(kit, 4, NAMED)
    const second = await handle(kit, 5, NAMED)
    kit.mesh.partition([4], [0, 1, 2, 3, 5])
    await kit.mesh.advance(20_000)
    kit.mesh.heal()
    await kit.until(() => kit.kinds('subscription-failed').length > 0)
    await second.subscription.close()
    await kit.publish([1])
    await kit.until(() => first.done.length === 1)
    assert.deepEqual(
      kit.kinds('subscription-failed').map(({ code, closed }) => [code, closed]),
      [['ERR_FENCED', false]]
    )
  })

  it('holds a bounded number of messages, and slows its publisher once the log is full', async () => {
    await using mesh = await createMesh({ nodes: [{ limits: { retention: { messages: 100 } } }] })
    const agent = await mesh.nodes[0]!.agent('shop')
    const limits = { highWatermark: 20, lowWatermark: 5 }
    let [most, handled] = [0, 0]
    const subscription = agent.subscribe('orders', () => mesh.sleep(100).then(() => handled++), limits)
    await subscription.ready
    for (const n of range(0, 300)) {
      await agent.publish('orders', n)
      most = Math.max(most, subscription.stats().queued)
    }
    // The backlog is in the queue and in 4/5 of the log.
    assert.ok(most <= 21 && handled >= 300 - 21 - 80, `${most} queued, ${handled} handled`)
  })

  it('leaves the backlog to its group while it postpones everything, and obeys the delay of `nak`', async () => {
    await using kit = await topicsMesh({ voters: 1, others: 2 })
    const limited = await handle(kit, 2, { queue: 'workers' }, (_, ctx) => ctx.postpone(600_000))
    await send(kit, range(0, 2_000), {})
    await kit.mesh.advance(5_000)
    assert.ok(limited.runs.length <= 512, `${limited.runs.length} runs`)
    await limited.subscription.close()
    const other = await handle(kit, 3, { queue: 'workers' }, ({ data }, ctx) => data === 1_999 && ctx.nak(30_000))
    await kit.mesh.advance(20_000)
    assert.deepEqual(sorted(other.done), range(0, 2_000))
    await kit.mesh.advance(20_000)
    assert.deepEqual(other.attempts(1_999), [1, 2])
  })

  it('commits state, and closes gracefully when its signal aborts', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const abort = new AbortController()
    const reader = await handle(kit, 2, { ...NAMED, signal: abort.signal }, async ({ data }, ctx) => {
      if (data === 2) abort.abort()
      await kit.mesh.sleep(1_000)
      await ctx.commit([{ type: 'put', key: 'last', value: data }])
    })
    await kit.publish([1, 2, 3])
    await kit.mesh.advance(5_000)
    const next = await handle(kit, 2, NAMED)
    await kit.mesh.advance(1_000)
    assert.deepEqual([reader.done, next.done, await reader.agent.state.get('last')], [[1, 2], [3], 2])
  })

  it('does not retry at most once, and reports what a live subscription drops', async () => {
    await using kit = await topicsMesh({ voters: 1, others: 2 })
    const once = await handle(kit, 2, { overflow: 'drop-oldest' }, fail)
    const live = await handle(kit, 3, {}, (_, ctx) => ctx.postpone(60_000))
    await send(kit, [1], {})
    await kit.mesh.advance(5_000)
    await assert.rejects(live.subscription.close(), { code: 'ERR_ABANDONED', details: { publications: 1 } })
    await kit.mesh.advance(100)
    assert.deepEqual([once.runs, kit.kinds('dead-letter')], [[[1, 1]], []])
    assert.deepEqual(
      kit.kinds('dropped').map(({ code, count }) => [code, count]),
      [
        ['ERR_HANDLER', 1],
        ['ERR_ABORTED', 1]
      ]
    )
  })

  it('validates a typed topic for each attempt, and keeps invalid data as a dead letter', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [shop, reader] = await Promise.all([mesh.nodes[0]!.agent('shop'), mesh.nodes[1]!.agent('reader')])
    const topic = defineTopic({ name: 'totals', schema: z.string().transform(Number) })
    const got: number[] = []
    await reader.subscribe(topic, ({ data }) => got.push(data) === 1 && fail()).ready
    await shop.publish('totals', false, { encrypt: true })
    await shop.publish(topic, '7', { encrypt: true })
    await mesh.advance(5_000)
    const letters = await collect(mesh.nodes[1]!.deadLetters.list())
    assert.deepEqual([got, letters.map(({ code }) => code)], [[7, 7], ['ERR_VALIDATION']])
  })

  it('refuses bad arguments at once', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const agent = await mesh.nodes[0]!.agent('reader')
    const subscribe = agent.subscribe.bind(agent) as (...given: unknown[]) => unknown
    const refused = (message: RegExp, ...given: unknown[]) =>
      assert.throws(() => subscribe('news', ...given), { code: 'ERR_CONFIG', message })
    refused(/handler function/, {}, fail)
    refused(/handler function/, undefined, {})
    refused(/options/, fail, 4)
    refused(/concurrency/, fail, { concurrency: 0 })
    refused(/maxDuration/, fail, { maxDuration: -1 })
    refused(/concurency/, fail, { concurency: 2 })
    refused(/delivery/, fail, { delivery: 'exactly-once' })
    assert.throws(() => subscribe('a..b', fail), { code: 'ERR_INVALID_TOPIC' })
  })

  for (const { seeds, label } of seedTiers(range(1, 9), 2)) {
    for (const options of [NAMED, SHARED, { queue: 'workers' }]) {
      it(`survives a deployment, a crash and a broken worker: ${JSON.stringify(options)} ${label}`, async () => {
        for (const seed of seeds) {
          await using kit = await topicsMesh({ others: 'queue' in options ? 5 : 4, seed })
          const { mesh } = kit
          const work: Receiver = async ({ data }, ctx) => {
            await mesh.sleep(50 + ((data * seed * 37) % 400))
            if (data === 13 || (data % 17 === seed && ctx.attempt === 1)) fail()
          }
          const start = (i: number) => handle(kit, i, { ...options, concurrency: 4 }, work)
          const readers = [await start(4)]
          if ('queue' in options) await handle(kit, 8, options, fail)
          for (const i of [5, 6, 7]) {
            await send(kit, range((i - 5) * 50, (i - 4) * 50), 'durable' in options ? REPLICATED : {})
            await mesh.advance(300 * seed)
            readers.push(await start(i))
            if (i === 7) mesh.crash(6)
            else await mesh.nodes[i - 1]!.stop()
          }
          const good = range(0, 150).filter((n) => n !== 13)
          const done = () => sorted([...new Set(readers.flatMap((reader) => reader.done))])
          await kit.until(() => kit.kinds('dead-letter').length > 0 && done().length === good.length, 600_000)
          assert.deepEqual(done(), good)
          await mesh.advance(1_000)
          const letters = await collect(mesh.nodes[3]!.deadLetters.list())
          assert.deepEqual(new Set(letters.map(({ data }) => data)), new Set([13]), `seed ${seed}`)
          assert.equal(
            new Set([...readers[0]!.done, ...readers[1]!.done]).size,
            readers[0]!.done.length + readers[1]!.done.length
          )
        }
      })
    }
  }
})
