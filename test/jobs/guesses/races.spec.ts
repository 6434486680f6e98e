import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'
import { httpError } from '../retries/kit.ts'
import { ALL, type GuessMesh, guessMesh, inEach } from './kit.ts'

describe('ctx.race()', () => {
  const losers = {
    'a wait': (ctx) => ctx.waitFor('go'),
    'a wait with an async callback': (ctx) => ctx.waitFor('go').then(async ({ data }) => data),
    'the waits of an inner ctx.race()': (ctx) => ctx.race([ctx.waitFor('go'), ctx.waitFor('stop')]),
    'an inner ctx.race() with a callback': (ctx) => ctx.race([ctx.waitFor('go')]).then(({ data }) => data)
  }
  async function assertDropped(kit: GuessMesh, race) {
    await kit.start(async (ctx, { step }) => {
      const first = await race(ctx, step)
      await ctx.waitFor('next')
      return [first, (await ctx.waitFor('go', { timeout: 0 }))?.data]
    })
    await kit.pass(2_000)
    await kit.notify('go', 'late')
    await kit.pass(2_000)
    await kit.notify('next')
    assert.deepEqual(await kit.result(), ['quick', 'late'])
  }
  for (const [name, loser] of Object.entries(losers)) {
    inEach(ALL, `drops ${name}`, (kit) => assertDropped(kit, (ctx, step) => ctx.race([loser(ctx), step('quick')])))
    for (const native of ['race', 'any'])
      it(`drops ${name}, as Promise.${native}() does [slow]`, async () => {
        await using kit = await guessMesh({ deploys: true })
        await assertDropped(kit, (ctx, step) => Promise[native]([loser(ctx), step('quick')]))
      })
  }

  const deadlines = {
    'a sleep beside a stop button': (ctx) => [ctx.sleep('deadline', 5_000), ctx.waitFor('stop')],
    'the timeout of a wait': (ctx) => [ctx.waitFor('stop', { timeout: 5_000 })],
    'a sleep behind an unsaved step': (ctx, step) => step('log', { ms: 4_000 }) && [ctx.sleep('deadline', 5_000)]
  }
  for (const [name, rivals] of Object.entries(deadlines))
    for (const [ms, winner] of [
      [10_000, undefined],
      [4_500, 'ask']
    ] as const)
      it(`orders a step of ${ms} ms and ${name} by their times, while its worker is cut off`, async () => {
        await using kit = await guessMesh()
        await kit.start((ctx, { step }) => ctx.race([step('ask', { ms }), ...rivals(ctx, step)]))
        await kit.mesh.advance(3_000)
        kit.mesh.partition([0], [1])
        await kit.mesh.advance(20_000)
        kit.mesh.heal()
        assert.equal(await kit.result(), winner)
      })

  inEach(ALL, 'takes one notification in each round, the oldest first', async (kit) => {
    await kit.start(async (ctx) => {
      const next = async () => (await ctx.race([ctx.waitFor('a'), ctx.waitFor('b')])).data
      return [await next(), await next(), await next(), await next()]
    })
    await kit.parked()
    await Promise.all([kit.notify('b', 1), kit.notify('a', 2), kit.notify('b', 3)])
    await kit.pass(2_000)
    await kit.notify('a', 4)
    assert.deepEqual(await kit.result(), [1, 2, 3, 4])
  })

  inEach(ALL, 'lets a losing wait enter the next race', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const approval = ctx.waitFor('go')
      while (!(await ctx.race([approval, ctx.sleep('day', 5_000)]))) await step('remind')
      return (await approval).data
    })
    await kit.pass(12_000)
    await kit.notify('go', 'yes')
    assert.deepEqual([await kit.result(), kit.calls.length], ['yes', 2])
  })

  inEach(ALL, 'rejects with the first error, and lets a losing step finish', async (kit) => {
    kit.failures.quick = 1
    await kit.start(async (ctx, { step }) => {
      const slow = step('slow', { ms: 500 })
      const first = await ctx.race([ctx.waitFor('stop'), slow, step('quick')]).catch(({ message }) => message)
      await ctx.waitFor('go')
      return [first, await slow]
    })
    await kit.pass(3_000)
    assert.deepEqual((await kit.parked()).waitingFor!.notifications, ['go'])
    await kit.notify('go')
    assert.deepEqual(
      [await kit.result(), kit.calls],
      [
        ['quick is down', 'slow'],
        ['slow', 'quick']
      ]
    )
  })

  inEach(ALL, 'keeps a plain timer as the winner, although the losing step ended before the next call', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const draft = (await ctx.race([step('large', { ms: 2_000 }), kit.io(1_000)])) ?? 'template'
      await kit.io(2_000)
      const shown = await ctx.step('show', () => draft)
      await ctx.waitFor('go')
      return [shown, draft]
    })
    await kit.pass(6_000)
    await kit.notify('go')
    assert.deepEqual(await kit.result(), ['template', 'template'])
  })
})

describe('the signal of a wait', () => {
  for (const cause of ['a step', 'a plain timer', 'an earlier abort']) {
    inEach(ALL, `drops it after ${cause}`, async (kit) => {
      await kit.start(async (ctx, { step }) => {
        const controller = new AbortController()
        const { signal } = controller
        const abort = () => controller.abort('enough')
        if (cause === 'an earlier abort') abort()
        else void (cause === 'a step' ? step('work', { ms: 500 }) : kit.io(3_000)).then(abort)
        const waits = await Promise.allSettled([ctx.waitFor('go', { signal }), ctx.sleep('nap', 15_000, { signal })])
        await step('remind')
        await ctx.waitFor('next')
        return [...waits.map(({ reason }) => reason), (await ctx.waitFor('go', { timeout: 0 }))?.data]
      })
      await kit.until(() => kit.calls.includes('remind'))
      await kit.notify('go', 'late')
      await kit.pass(20_000)
      await kit.notify('next')
      assert.deepEqual(await kit.result(), ['enough', 'enough', 'late'])
    })
  }

  inEach(ALL, 'does not take back a notification if it aborts sooner in a replay', async (kit) => {
    await kit.start(async (ctx) => {
      const { data } = await ctx.waitFor('go', {
        signal: kit.runs() > 1 ? AbortSignal.abort() : new AbortController().signal
      })
      await ctx.waitFor('next')
      return data
    })
    await kit.notify('go', 'yes')
    await kit.pass(2_000)
    await kit.notify('next')
    assert.equal(await kit.result(), 'yes')
  })

  inEach(ALL, 'keeps it dropped if the abort does not happen again in a replay', async (kit) => {
    await kit.start(async (ctx) => {
      const connection = new AbortController()
      if (kit.runs() === 1) void kit.io(500).then(() => connection.abort('closed'))
      const answer = await ctx.waitFor('go', { signal: connection.signal }).then(
        ({ data }) => data,
        (reason) => reason
      )
      const shown = await ctx.step('show', () => answer)
      await ctx.waitFor('next')
      return [shown, answer]
    })
    await kit.pass(3_000)
    for (const name of ['go', 'next']) await kit.notify(name, 'late')
    assert.deepEqual(await kit.result(), ['closed', 'closed'])
  })

  inEach(ALL, 'does not show a move to the handler if it follows ctx.signal', async (kit) => {
    const caught: unknown[] = []
    await kit.start((ctx) =>
      Promise.all(
        [ctx.signal, AbortSignal.any([ctx.signal])].map((signal) =>
          ctx.sleep('nap', 5_000, { signal }).catch((error) => caught.push(error))
        )
      )
    )
    await kit.pass(2_000)
    await kit.result()
    assert.deepEqual(caught, [])
  })
})

describe('outside a job', () => {
  for (const kind of ['receive', 'handle']) {
    it(`ctx.race() and the signal of a sleep work too (${kind})`, async () => {
      await using mesh = await createMesh({ nodes: 1 })
      const { promise, resolve } = Promise.withResolvers()
      const work = async (_, ctx) => {
        const controller = new AbortController()
        const sleep = () => ctx.sleep('long', 600_000, { signal: controller.signal }).catch((reason) => reason)
        const long = sleep()
        const winner = await ctx.race([long, ctx.sleep('short', 100).then(() => 'short')])
        controller.abort('enough')
        const unsupported = await ctx.race([ctx.waitFor('go')]).catch(({ code }) => code)
        resolve([winner, await long, await sleep(), unsupported, await ctx.race([ctx.step('ask', () => 1)])])
      }
      const agent = await mesh.nodes[0]!.agent('a', { [kind]: { work } })
      await agent[kind === 'handle' ? 'request' : 'send']('a', null, { type: 'work' })
      assert.deepEqual(await mesh.run(promise), ['short', 'enough', 'enough', 'ERR_UNSUPPORTED', 1])
    })
  }
})

describe('a wait that is open during a retry delay', () => {
  const busy = (kit, seconds: number) => async () => {
    await kit.pay('ask', 300)
    if (kit.calls.length === 1) throw httpError(429, { 'retry-after': String(seconds) })
    return 'answer'
  }

  for (const owner of ['Promise', 'ctx']) {
    for (const winner of ['stop', 'deadline']) {
      inEach(ALL, `wins ${owner}.race() as a ${winner}, without another call`, async (kit) => {
        await kit.start((ctx) =>
          (owner === 'ctx' ? ctx : Promise).race([
            ctx.step('ask', busy(kit, 600)),
            ctx.waitFor('stop').then(({ name }) => name),
            ctx.sleep('deadline', 10_000).then(() => 'deadline')
          ])
        )
        await kit.pass(3_000)
        if (winner === 'stop') await kit.notify('stop')
        assert.deepEqual([await kit.result(30_000), kit.calls], [winner, ['ask']])
      })
    }
  }

  inEach(ALL, "wins during the delay of the step's own retry", async (kit) => {
    await kit.start((ctx) => ctx.race([ctx.step('ask', busy(kit, 600), { retries: 1 }), ctx.waitFor('stop')]))
    await kit.pass(3_000)
    await kit.notify('stop')
    assert.deepEqual([(await kit.result(30_000)).name, kit.calls], ['stop', ['ask']])
  })

  inEach(ALL, 'wins if the job was stopped just before its step failed again', async (kit) => {
    const ask = () => kit.pay('ask', 300).then(() => Promise.reject(httpError(429, { 'retry-after': '20' })))
    await kit.start(async (ctx, { step }) => step((await ctx.race([ctx.step('ask', ask), ctx.waitFor('stop')])).name))
    await kit.pass(3_000)
    await kit.until(() => kit.calls.length === 2)
    await kit.mesh.advance(290)
    await kit.notify('stop')
    assert.deepEqual([await kit.result(10_000), kit.calls], ['stop', ['ask', 'ask', 'stop']])
  })

  inEach(ALL, 'wins although the error came from plain code', async (kit) => {
    const connect = () => kit.io(300).then(() => Promise.reject(httpError(429, { 'retry-after': '600' })))
    await kit.start((ctx) => ctx.race([connect(), ctx.waitFor('stop')]))
    await kit.pass(3_000)
    await kit.notify('stop')
    assert.equal((await kit.result(30_000)).name, 'stop')
  })

  for (const source of ['a step', 'plain code'])
    it(`wins although ${source} failed before a slow link had told the leader's time`, async () => {
      await using kit = await guessMesh()
      const connect = () => kit.io(100).then(() => Promise.reject(httpError(429, { 'retry-after': '600' })))
      kit.mesh.setLink(1, { latency: [200, 200] })
      await kit.start(async (ctx, { step }) => {
        await step('prepare')
        return ctx.race([
          source === 'a step' ? ctx.step('ask', connect) : connect(),
          ctx.sleep('deadline', 10_000).then(() => 'deadline')
        ])
      })
      await kit.pass(5_000)
      kit.mesh.setLink(1, {})
      assert.equal(await kit.result(30_000), 'deadline')
    })

  inEach(ALL, 'lets a chat go on to its next turn', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const first = await ctx.race([ctx.step('ask', busy(kit, 20)), ctx.waitFor('stop').then(() => 'stopped')])
      return [first, await step((await ctx.waitFor('message')).data)]
    })
    await kit.pass(3_000)
    await kit.notify('stop')
    await kit.pass(30_000)
    await kit.notify('message', 'next')
    assert.deepEqual(await kit.result(), ['stopped', 'next'])
  })

  inEach(ALL, 'does not shorten the delay if the handler still needs the step', async (kit) => {
    await kit.start(async (ctx) => (await Promise.all([ctx.step('ask', busy(kit, 20)), ctx.waitFor('go')]))[0])
    await kit.pass(3_000)
    await kit.notify('go')
    await kit.pass(5_000)
    await kit.mesh.advance(5_000)
    assert.equal(kit.calls.length, 1)
    assert.deepEqual([await kit.result(), kit.calls.length], ['answer', 2])
  })
})
