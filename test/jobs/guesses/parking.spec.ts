import assert from 'node:assert/strict'
import { numbers } from '../../kit/numbers.ts'
import { collect } from '../kit.ts'
import { ALL, guessMesh, inEach, KEPT } from './kit.ts'

/** Awaits the wait inside an async function, so the worker takes the handler for blocked. */
const blocked = async (ctx) => await ctx.waitFor('go')

describe('a handler that goes on after its job has parked', () => {
  for (const call of ['step', 'child']) {
    inEach(ALL, `reaches a ${call} behind plain I/O, twice`, async (kit) => {
      await kit.start(
        async (ctx, calls) => {
          const ask = async () => {
            for (const name of ['ask', 'remind']) await kit.io(4_000).then(() => calls[call](name))
          }
          return (await Promise.all([ctx.waitFor('go'), ask()]))[0].data
        },
        { maxRetries: 0 }
      )
      await kit.pass(2_000)
      await kit.until(() => kit.calls.includes('remind'))
      await kit.notify('go', 'yes')
      assert.deepEqual([await kit.result(), kit.calls], ['yes', ['ask', 'remind']])
    })
  }

  inEach(ALL, 'begins another wait', async (kit) => {
    await kit.start((ctx) => Promise.race([blocked(ctx), kit.io(4_000).then(() => ctx.waitFor('stop'))]))
    await kit.pass(2_000)
    await kit.notify('stop')
    assert.equal((await kit.result()).name, 'stop')
  })

  inEach(ALL, 'awaits a wait that it began earlier', async (kit) => {
    await kit.start((ctx) => {
      const stop = ctx.waitFor('stop')
      return Promise.race([blocked(ctx), kit.io(4_000).then(() => stop)])
    })
    await kit.pass(2_000)
    await kit.notify('stop')
    assert.equal((await kit.result()).name, 'stop')
  })

  inEach(ALL, 'returns', async (kit) => {
    await kit.start((ctx) => Promise.race([blocked(ctx), kit.io(4_000).then(() => 'expired')]))
    await kit.pass(2_000)
    assert.equal(await kit.result(), 'expired')
  })

  inEach(ALL, 'throws', async (kit) => {
    const connect = () => kit.io(4_000).then(() => Promise.reject(new Error('no connection')))
    await kit.start((ctx) => Promise.all([ctx.waitFor('go'), connect()]), { maxRetries: 1 })
    await kit.pass(2_000)
    await assert.rejects(kit.result(), /no connection/)
  })

  inEach(ALL, 'calls ctx.term() in one branch', async (kit) => {
    await kit.start((ctx) => Promise.all([ctx.waitFor('go'), kit.io(4_000).then(() => ctx.term('no such user'))]))
    await kit.pass(2_000)
    await assert.rejects(kit.result(), /no such user/)
  })

  inEach(ALL, 'commits', async (kit) => {
    await kit.start(
      (ctx) => {
        const save = async () => {
          await kit.io(4_000)
          await ctx.commit([{ type: 'put', key: 'draft', value: 'saved' }])
          return ctx.state.get('draft')
        }
        return Promise.race([blocked(ctx), save()])
      },
      { maxRetries: 0 }
    )
    await kit.pass(2_000)
    assert.equal(await kit.result(), 'saved')
  })

  for (const where of ['in a step', 'outside steps'])
    inEach(
      { ...ALL, 'discarded, exactly-once [slow]': { replays: true, delivery: 'exactly-once' } },
      `reports progress ${where} before its wait ends`,
      async (kit) => {
        const show = (ctx) =>
          where === 'in a step' ? ctx.step('show', () => ctx.progress('link')) : ctx.progress('link')
        await kit.start((ctx) => Promise.all([ctx.waitFor('go'), kit.io(4_000).then(() => show(ctx))]))
        await kit.pass(2_000)
        const seen = async () => {
          for await (const update of kit.jobs.watch('worker', 'job')) if (update.kind === 'progress') return
        }
        await kit.mesh.run(seen())
        await kit.notify('go')
        assert.deepEqual(await kit.progress(), ['link'])
      }
    )

  inEach(ALL, 'does not repeat progress beside its wait', async (kit) => {
    await kit.start((ctx) => Promise.all([ctx.waitFor('go'), kit.io(50).then(() => ctx.progress('link'))]))
    for (let i = 0; i < 3; i++) await kit.pass(3_000)
    await kit.mesh.advance(3_000)
    assert.deepEqual((await kit.record()).progress, 'link')
    await kit.cancel()
    assert.deepEqual(await kit.progress(), ['link'])
  })

  inEach(ALL, 'repeats the progress of a stored step once, if its retry parks before that step', async (kit) => {
    await kit.start(async (ctx) => {
      const write = () => ctx.step('write', () => ctx.progress('text'))
      if (ctx.attempt === 1) await write().then(() => Promise.reject(new Error('once')))
      await Promise.all([ctx.waitFor('go'), kit.io(10_000).then(write)])
    })
    await kit.pass(5_000)
    await kit.pass(20_000)
    await kit.notify('go')
    await kit.result()
    assert.deepEqual(await kit.progress(), ['text', 'text'])
  })

  inEach(ALL, 'shows the progress of a step that first runs in the replay after a wait for a quota', async (kit) => {
    await kit.jobs.limit({ resource: 'tokens' }, { rate: 10, per: 20_000 })
    await kit.start(async (ctx) => {
      const ask = () => ctx.step('ask', () => {}, { uses: { tokens: 10 } })
      const write = () => ctx.step('write', () => ctx.progress('text'))
      await Promise.all([kit.io(500).then(ask).then(ask), kit.io(kit.runs() === 1 ? 30_000 : 1).then(write)])
    })
    await kit.pass(5_000)
    await kit.result()
    assert.deepEqual(await kit.progress(), ['text'])
  })

  inEach(KEPT, 'loses and repeats none of a stream of progress', async (kit) => {
    await kit.start((ctx) => {
      const stream = async () => {
        for (const n of numbers(30)) await kit.io(n % 2 === 0 ? 990 + n : 1).then(() => ctx.progress(n))
      }
      return Promise.race([blocked(ctx), stream()])
    })
    assert.deepEqual([await kit.progress(), kit.runs()], [numbers(30), 1])
  })

  it('yields from a generator', async () => {
    await using kit = await guessMesh({ kind: 'handle' })
    await kit.start(async function* (ctx) {
      const approval = blocked(ctx)
      for (const n of numbers(3)) yield await kit.io(3_000).then(() => n)
      yield (await approval).name
    })
    await kit.mesh.advance(12_000)
    await kit.notify('go')
    assert.deepEqual(await kit.progress(), [0, 1, 2, 'go'])
  })

  inEach(ALL, 'makes no call while its agent is paused', async (kit) => {
    await kit.start((ctx, { step }) => Promise.race([blocked(ctx), kit.io(4_000).then(() => step('ask'))]))
    await kit.parked()
    await kit.jobs.pause('worker')
    await kit.pass(10_000)
    assert.deepEqual(kit.calls, [])
    await kit.jobs.resume('worker')
    assert.deepEqual([await kit.result(), kit.calls], ['ask', ['ask']])
  })

  inEach(KEPT, 'pays once although its worker is cut off meanwhile', async (kit) => {
    await kit.start((ctx, { step }) => Promise.race([blocked(ctx), kit.io(4_000).then(() => step('ask'))]))
    await kit.parked()
    kit.mesh.partition([0], [1])
    await kit.mesh.advance(30_000)
    kit.mesh.heal()
    assert.deepEqual([await kit.result(), kit.calls], ['ask', ['ask']])
  })

  it('continues on another worker if its own has crashed', async () => {
    await using kit = await guessMesh({ deploys: true })
    const work = (ctx) => Promise.race([blocked(ctx), kit.io(10_000).then(() => 'expired')])
    await kit.start(work, { maxRetries: 0 })
    await kit.parked()
    kit.mesh.crash(1)
    await kit.mesh.nodes[2]!.agent('worker', { receive: { work: (_, ctx) => work(ctx) } })
    assert.equal(await kit.result(), 'expired')
  })

  inEach(ALL, 'pays for nothing once its job is cancelled', async (kit) => {
    await kit.start((ctx, { step }) => Promise.all([ctx.waitFor('go'), kit.io(8_000).then(() => step('ask'))]))
    await kit.pass(2_000)
    await kit.cancel()
    await kit.mesh.advance(15_000)
    assert.deepEqual([(await kit.record()).state, kit.calls], ['cancelled', []])
  })

  inEach(KEPT, 'is reported if it does so after more than a minute', async (kit) => {
    await kit.start((ctx) => Promise.race([blocked(ctx), kit.io(70_000).then(() => 'expired')]))
    assert.equal(await kit.result(), 'expired')
    assert.partialDeepStrictEqual(kit.eventsOf('job-parking-unsafe'), [
      { agent: 'worker', id: 'job', reason: 'long-timer' }
    ])
  })

  inEach(KEPT, 'finishes although it was discarded for listening to ctx.signal [slow]', async (kit) => {
    let aborts = 0
    await kit.start((ctx, { step }) => {
      ctx.signal.addEventListener('abort', () => aborts++)
      return Promise.race([blocked(ctx), kit.io(70_000).then(() => step('ask'))])
    })
    await kit.mesh.advance(65_000)
    assert.equal(aborts, 1)
    assert.deepEqual([await kit.result(), kit.calls, kit.runs()], ['ask', ['ask'], 2])
  })

  inEach(ALL, 'finishes I/O that obeys ctx.signal [slow]', async (kit) => {
    await kit.start(
      (ctx, { step }) => {
        const download = new Promise((resolve, reject) => {
          ctx.signal.addEventListener('abort', () => reject(ctx.signal.reason))
          void kit.io(70_000).then(resolve)
        })
        return Promise.race([blocked(ctx), download.catch(() => 'nothing').then((text) => step(text ?? 'page'))])
      },
      { maxRetries: 0 }
    )
    await kit.pass(2_000)
    assert.deepEqual([await kit.result(), kit.calls], ['page', ['page']])
  })

  it('finishes although more jobs have parked than the worker keeps [slow]', async () => {
    await using kit = await guessMesh()
    const count = 4_500
    const connected = Promise.withResolvers<void>()
    let paid = 0
    await kit.deploy(
      (ctx) =>
        Promise.race([
          blocked(ctx),
          connected.promise.then(() => kit.io(3_000)).then(() => ctx.step('ask', () => paid++))
        ]),
      { concurrency: 256 }
    )
    for (let n = 0; n < count; n += 500) {
      await Promise.all(numbers(500).map((i) => kit.submit(`job-${n + i}`)))
      await kit.mesh.advance(2_000)
    }
    await kit.until(async () => (await kit.jobs.counts())[0]!.scheduled === count)
    connected.resolve()
    await kit.until(async () => (await kit.jobs.counts())[0]!.succeeded === count)
    assert.equal(paid, count)
    assert.ok(kit.runs() > count, 'no handler was discarded')
  })
})

describe('a parked handler that is blocked', () => {
  inEach(KEPT, 'continues without a replay, a warning or a time limit', async (kit) => {
    await kit.start(
      async (ctx, { step }) => {
        for (const _ of numbers(3)) await step((await ctx.waitFor('message')).data)
        return [ctx.attempt, ctx.signal.aborted]
      },
      {},
      { maxDuration: 3_000 }
    )
    for (const text of ['a', 'b', 'c']) {
      await kit.mesh.advance(text === 'b' ? 65_000 : 5_000)
      await kit.parked()
      await kit.notify('message', text)
    }
    assert.deepEqual([await kit.result(), kit.calls, kit.runs()], [[1, false], ['a', 'b', 'c'], 1])
    assert.deepEqual(kit.eventsOf('job-parking-unsafe'), [])
  })

  inEach(KEPT, 'has its time limit again after the wait', async (kit) => {
    await kit.start(
      (ctx) => ctx.sleep('nap', 5_000).then(() => kit.io(20_000)),
      { maxRetries: 0 },
      { maxDuration: 3_000 }
    )
    await assert.rejects(kit.result())
    assert.equal((await kit.record()).state, 'failed')
  })

  inEach(KEPT, "counts towards the handler's concurrency again after the wait", async (kit) => {
    let [running, most] = [0, 0]
    await kit.deploy(
      async (ctx) => {
        await ctx.sleep('nap', 5_000)
        most = Math.max(most, ++running)
        await kit.io(300)
        running--
      },
      { concurrency: 2 }
    )
    await Promise.all(numbers(8).map(async (n) => (await kit.submit(`job-${n}`)).settled))
    assert.equal(most, 2)
  })

  inEach(KEPT, 'commits at no cost of a retry if the state that it read before the wait has changed', async (kit) => {
    await kit.deploy(async (ctx) => {
      await ctx.state.get('count')
      await ctx.waitFor('go')
      const value = ((await ctx.state.get('count')) ?? 0) + 1
      await ctx.commit([{ type: 'put', key: 'count', value }])
      return value
    })
    for (const id of ['1', '2']) await kit.submit(id, { maxRetries: 0 })
    await kit.mesh.advance(3_000)
    for (const id of ['1', '2']) {
      await kit.jobs.notify('worker', id, 'go')
      assert.equal(await kit.jobs.result('worker', id), Number(id))
    }
  })

  inEach(KEPT, 'does not continue a job that was cancelled and then started afresh', async (kit) => {
    await kit.start(async (ctx) => [await ctx.step('draft', kit.runs), (await ctx.waitFor('go')).data])
    await kit.parked()
    await kit.cancel()
    await kit.jobs.retry('worker', 'job', { discardSteps: true })
    await kit.parked()
    await kit.notify('go', 'yes')
    assert.deepEqual(await kit.result(), [2, 'yes'])
  })

  it('is found by each of its many waits, and woken by the last', async () => {
    await using kit = await guessMesh()
    const names = numbers(100).map((n) => `reviewer ${n}`)
    await kit.start((ctx) =>
      ctx.race(names.flatMap((name) => [ctx.waitFor(name), ctx.sleep(`remind ${name}`, 600_000)]))
    )
    assert.deepEqual((await kit.parked()).waitingFor!.notifications, names)
    for (const [waitingFor, count] of [
      ['reviewer 99', 1],
      ['remind reviewer 99', 1],
      ['reviewer 100', 0]
    ] as const)
      assert.equal((await collect(kit.jobs.list({ waitingFor }))).length, count)
    await kit.notify('reviewer 99')
    assert.equal((await kit.result()).name, 'reviewer 99')
  })
})

describe('an outer step that leaves a wait open', () => {
  const settings = { discarded: { replays: true }, 'kept [slow]': {} }

  inEach(settings, 'does not park its job while its value is being saved', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      await ctx.step('review', async () => {
        await Promise.race([blocked(ctx), step('check', { ms: 200 })])
        // Saving now takes longer than an idle run waits before it parks.
        kit.mesh.setLink(1, { latency: [700, 700] })
      })
      ctx.progress('reviewed')
      await ctx.waitFor('publish')
    })
    await kit.mesh.advance(5_000)
    kit.mesh.setLink(1, {})
    await kit.notify('publish')
    await kit.result()
    assert.deepEqual(await kit.progress(), ['reviewed'])
  })
})

describe('an error beside an open wait, after the job has parked', () => {
  inEach(ALL, 'runs again, also if a later attempt asks for the retry', async (kit) => {
    kit.failures.ask = 1
    await kit.start(async (ctx, { step }) => {
      const work = async () => {
        await ctx.sleep('nap', 3_000)
        const answer = await step('ask').catch(() => {})
        await step('log', { ms: 500 })
        await step('check')
        return answer ?? Promise.reject(new Error('no answer'))
      }
      void ctx.waitFor('stop').then(() => {})
      return work()
    })
    await kit.until(() => kit.calls.includes('log'))
    await kit.deploy()
    assert.equal(await kit.result(), 'ask')
  })
})
