import assert from 'node:assert/strict'
import pLimit from 'p-limit'
import { ALL, type GuessMesh, guessMesh, inEach, REPLAYED } from './kit.ts'

const connect = (kit: GuessMesh) => kit.io(kit.runs() === 1 ? 50 : 30_000)

/** The timer beats the large model, whose step still ends before that of the small one. */
const hedged =
  (kit: GuessMesh, fallback = 'small', before = () => kit.io(50)) =>
  async (ctx, { step }) => {
    const large = step('large', { ms: 4_000 })
    await before()
    const draft = (await Promise.race([large, kit.io(2_000)])) ?? (await step(fallback, { ms: 3_000 }))
    await ctx.waitFor('go')
    return draft
  }

describe('a replay that is 30 s slower', () => {
  inEach(REPLAYED, 'keeps a timer as the winner of a race', async (kit) => {
    await kit.start(hedged(kit, 'small', () => connect(kit)))
    await kit.pass(8_000)
    await kit.notify('go')
    assert.deepEqual(
      [await kit.result(), kit.calls, kit.eventsOf('job-replay-stalled')],
      ['small', ['large', 'small'], []]
    )
  })

  const races = {
    'Promise.race()': (kit, _, call) => Promise.race([call, kit.io(3_000)]),
    'ctx.race()': (kit, ctx, call) => ctx.race([call, kit.io(3_000)]),
    'p-timeout': (kit, _, call) => kit.within(call, 3_000)
  }
  const indirectRaces = {
    'a race, through then()': (kit, _, call) => Promise.race([call.then((text) => text), kit.io(3_000)]),
    'a race, through an async function': (kit, _, call) => Promise.race([(async () => await call)(), kit.io(3_000)]),
    'ctx.race(), through an async function': (kit, ctx, call) => ctx.race([(async () => await call)(), kit.io(3_000)])
  }
  async function raceBeside(kit: GuessMesh, race, sibling: () => Promise<void>) {
    await kit.start(async (ctx, { step }) => {
      const write = async () => (await race(kit, ctx, step('large', { ms: 1_000 }))) ?? step('small')
      const [draft] = await Promise.all([write(), sibling().then(() => step('log'))])
      await ctx.waitFor('go')
      return draft
    })
    await kit.pass(5_000)
    await kit.notify('go')
    return [await kit.result().catch(({ code }) => code), kit.calls]
  }
  for (const [name, race] of Object.entries(races)) {
    inEach(REPLAYED, `in a sibling branch keeps a step as the winner of ${name}`, async (kit) => {
      assert.deepEqual(await raceBeside(kit, race, () => connect(kit)), ['large', ['large', 'log']])
    })
  }
  for (const [name, race] of Object.entries(indirectRaces)) {
    inEach(REPLAYED, `in a sibling branch starts again to keep the winner of ${name}`, async (kit) => {
      const connectOnce = () => kit.io(kit.runs() === 2 ? 30_000 : 50)
      assert.deepEqual(await raceBeside(kit, race, connectOnce), ['large', ['large', 'log']])
    })
  }

  inEach(REPLAYED, 'in a sibling branch keeps a step as the winner of a race that began after its end', async (kit) => {
    const race = (kit, _, call) => kit.io(2_000).then(() => Promise.race([call, kit.io(100)]))
    assert.deepEqual(await raceBeside(kit, race, () => connect(kit)), ['large', ['large', 'log']])
  })

  inEach(REPLAYED, 'each time fails its job, and pays for no other winner', async (kit) => {
    const outcome = await raceBeside(kit, indirectRaces['a race, through then()'], () => connect(kit))
    assert.deepEqual(outcome, ['ERR_REPLAY_DIVERGED', ['large', 'log']])
  })

  for (const [slowRuns, expected] of [
    [[2, 3], 'large'],
    [[2, 3, 4], 'ERR_REPLAY_DIVERGED']
  ] as [number[], string][])
    inEach(REPLAYED, `in a sibling branch, ${slowRuns.length} times, lets no timer end the handler`, async (kit) => {
      await kit.start(
        async (ctx, { step }) => {
          const logged = kit.io(slowRuns.includes(kit.runs()) ? 30_000 : 50).then(() => step('log'))
          const draft = await Promise.race([step('large', { ms: 1_000 }).then(String), kit.io(3_000)])
          if (draft === undefined) return 'gave up'
          await Promise.all([logged, ctx.waitFor('go')])
          return draft
        },
        { maxRetries: 0 }
      )
      await kit.pass(5_000)
      await kit.notify('go')
      assert.equal(await kit.result().catch(({ code }) => code), expected)
    })

  inEach(REPLAYED, 'keeps the winner of two overlapping steps that connect first', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const ask = (name) => () => step(name, { ms: 1_000 })
      const draft = await Promise.race([connect(kit).then(ask('near')), kit.io(500).then(ask('far'))])
      await ctx.waitFor('go')
      return draft
    })
    await kit.pass(5_000)
    await kit.notify('go')
    assert.equal(await kit.result(), 'near')
  })

  inEach(REPLAYED, 'keeps the winner of two branches that connect first', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const draft = await Promise.race([connect(kit).then(() => step('near')), kit.io(500).then(() => step('far'))])
      await ctx.waitFor('go')
      return draft
    })
    await kit.pass(5_000)
    await kit.notify('go')
    assert.equal(await kit.result(), 'near')
  })

  inEach(ALL, 'undoes every step, in reverse order', async (kit) => {
    await kit.start(async (ctx) => {
      const approval = ctx.waitFor('go')
      for (const name of ['seat', 'room']) {
        await connect(kit)
        await ctx.step(name, () => name, { undo: (booked) => kit.pay(`release ${booked}`) })
      }
      await approval
    })
    await kit.pass(3_000)
    await kit.cancel()
    await assert.rejects(kit.result(), { code: 'ERR_ABORTED' })
    assert.deepEqual([(await kit.record()).undo!.state, kit.calls], ['succeeded', ['release room', 'release seat']])
  })
})

describe('two timers that win their races in one iteration', () => {
  inEach(REPLAYED, 'both stay the winners', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const ask = async (item, ms) =>
        (await Promise.race([step(`large ${item}`, { ms: 1_000 }), kit.io(ms)])) ?? step(`small ${item}`, { ms: 2_000 })
      const drafts = await Promise.all([ask('a', 500), ask('b', kit.runs() === 1 ? 500 : 510)])
      await ctx.waitFor('go')
      return drafts
    })
    await kit.pass(8_000)
    await kit.notify('go')
    assert.deepEqual(await kit.result(), ['small a', 'small b'])
  })
})

describe('a step whose namesake fails after it has lost a race', () => {
  for (const [when, slowRun] of [
    ['after', 1],
    ['before', 2]
  ])
    inEach(REPLAYED, `runs once if only its first attempt began it ${when} that error`, async (kit) => {
      kit.failures.first = 1
      await kit.start(async (ctx, { step }) => {
        await Promise.race([step('first', { name: 'ask', ms: 500 }), step('cache')])
        if (kit.runs() === slowRun) await kit.io(1_000)
        await step('second', { name: 'ask', ms: 1_000 })
        await ctx.waitFor('go')
      })
      await kit.pass(5_000)
      await kit.notify('go')
      await kit.result()
      assert.deepEqual(kit.calls, ['first', 'cache', 'second'])
    })
})

describe('a timeout around a helper that connects first', () => {
  const review =
    (kit: GuessMesh, slowRuns: number[]) =>
    async (ctx, { step }) => {
      const connected = kit.io(slowRuns.includes(kit.runs()) ? 30_000 : 10)
      const approval = await kit.within(
        connected.then(() => ctx.waitFor('approve')),
        2_000
      )
      const verdict = await step(approval ? 'publish' : 'archive')
      await ctx.waitFor('go')
      return verdict
    }
  for (const [slowRuns, expected] of [
    [[2, 3], 'publish'],
    [[2, 3, 4], 'ERR_REPLAY_DIVERGED']
  ] as [number[], string][])
    inEach(REPLAYED, `pays for no fallback if it expires in ${slowRuns.length} replays`, async (kit) => {
      await kit.start(review(kit, slowRuns))
      await kit.notify('approve')
      await kit.pass(5_000)
      await kit.notify('go')
      assert.deepEqual([await kit.result().catch(({ code }) => code), kit.calls], [expected, ['publish']])
    })

  inEach(REPLAYED, 'fails its job if the helper is a step and each replay is slow', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const large = connect(kit).then(() => step('large'))
      if ((await kit.within(large, 3_000)) === undefined) await step('small')
      await ctx.waitFor('go')
    })
    await kit.pass(8_000)
    await kit.notify('go')
    await assert.rejects(kit.result(), {
      code: 'ERR_REPLAY_DIVERGED',
      message: /so slow in reaching "(outer\/)?large"/
    })
    assert.deepEqual(kit.calls, ['large'])
  })

  it('is told from a step that a deployment has added after the connection', async () => {
    await using kit = await guessMesh()
    const version =
      (names: string[]) =>
      async (ctx, { step }) => {
        await kit.io(2_000)
        for (const name of names) await step(name)
        await ctx.waitFor('go')
      }
    await kit.start(version(['draft']))
    await kit.parked()
    await kit.deploy(version(['audit', 'draft']))
    await kit.notify('go')
    await kit.result()
    assert.deepEqual([kit.calls, kit.runs()], [['draft', 'audit'], 2])
  })
})

describe('a stored call that is queued at a limiter behind a later outcome', () => {
  it('does not make later races look like changed code', async () => {
    await using kit = await guessMesh({ deploys: true })
    await kit.start(async (ctx, { step }) => {
      const limit = pLimit(1)
      const read = (item, ms) => kit.io(ms).then(() => limit(() => step(item, { ms: 300 })))
      const [first, second] = kit.runs() === 1 ? [50, 1_000] : [1_000, 50]
      void step('watch', { ms: 2_000 })
      await Promise.all([read('a', first), read('b', second)])
      if (kit.runs() > 1) void step('log')
      const draft =
        (await Promise.race([step('large', { ms: 400 }), kit.io(100)])) ?? (await step('small', { ms: 900 }))
      await ctx.waitFor('go')
      return draft
    })
    await kit.pass(8_000)
    await kit.notify('go')
    assert.equal(await kit.result(), 'small')
  })
})

describe('the replay for an undo', () => {
  for (const ms of [0, 30_000])
    inEach(ALL, `gives the handler its later values first, ${ms} ms apart`, async (kit) => {
      await kit.start(async (ctx, { step }) => {
        const paid: string[] = []
        const order = await ctx.step('order', () => 'order', { undo: () => kit.pay(`refund ${order}: ${paid}`) })
        for (const item of ['a', 'b']) {
          if (ms > 0 && kit.runs() > 1) await kit.io(ms)
          paid.push(await step(item))
        }
        await ctx.waitFor('go')
      })
      await kit.pass(3_000)
      await kit.cancel()
      await assert.rejects(kit.result(), { code: 'ERR_ABORTED' })
      assert.deepEqual([kit.calls, kit.eventsOf('job-replay-stalled')], [['a', 'b', 'refund order: a,b'], []])
    })

  it('gives up a later value that a deployment has renamed', async () => {
    await using kit = await guessMesh()
    const version =
      (name) =>
      async (ctx, { step }) => {
        await ctx.step('book', () => 'seat', { undo: () => kit.pay('release') })
        await step(name)
        await ctx.waitFor('go')
      }
    await kit.start(version('mail'))
    await kit.parked()
    await kit.deploy(version('notify'))
    await kit.cancel()
    await assert.rejects(kit.result(), { code: 'ERR_ABORTED' })
    assert.deepEqual(kit.calls, ['mail', 'release'])
    assert.partialDeepStrictEqual(kit.eventsOf('job-replay-stalled'), [{ step: 'mail' }])
  })

  it('reaches a nested step that is queued at a limiter behind a later outcome', async () => {
    await using kit = await guessMesh()
    await kit.start(async (ctx) => {
      const limit = pLimit(1)
      const book = (item) => limit(() => ctx.step(item, () => item, { undo: () => kit.pay(`release ${item}`) }))
      await Promise.all([
        ctx.step('trip', () => kit.io(50).then(() => book('seat'))),
        kit.io(kit.runs() === 1 ? 1_000 : 10).then(() => book('room'))
      ])
      await ctx.waitFor('go')
    })
    await kit.pass(3_000)
    await kit.cancel()
    await assert.rejects(kit.result(), { code: 'ERR_ABORTED' })
    assert.deepEqual([(await kit.record()).undo!.state, kit.calls], ['succeeded', ['release room', 'release seat']])
  })

  it('reaches a step that is queued at a limiter behind steps that never ran', async () => {
    await using kit = await guessMesh()
    await kit.start((ctx, { step }) => {
      const limit = pLimit(1)
      const read = (item) => kit.io(kit.runs() === 1 ? 30_000 : 10).then(() => limit(() => step(item)))
      const book = () => ctx.step('book', () => kit.pay('book'), { undo: () => kit.pay('release') })
      return Promise.allSettled([...['a', 'b', 'c'].map(read), kit.io(50).then(() => limit(book))])
    })
    await kit.pass(3_000)
    await kit.cancel()
    await assert.rejects(kit.result(), { code: 'ERR_ABORTED' })
    assert.deepEqual([(await kit.record()).undo!.state, kit.calls], ['succeeded', ['book', 'release']])
  })
})

describe('a replay that must open a connection which was cached at first', () => {
  const rivals = {
    'a deadline': [30_000, (ctx) => ctx.sleep('deadline', 2_000)],
    'a step': [30_000, (_, step) => step('far', { ms: 900 })],
    'another helper': [3_000, async (_, step) => await step('far', { ms: 900 })]
  } as const
  for (const [name, [ms, rival]] of Object.entries(rivals)) {
    inEach(REPLAYED, `keeps a helper as the winner against ${name}`, async (kit) => {
      await kit.start(async (ctx, { step }) => {
        const near = async () => {
          if (kit.runs() > 1) await kit.io(ms)
          return step('near', { ms: 100 })
        }
        const draft = await ctx.race([near(), rival(ctx, step)])
        await ctx.waitFor('go')
        return draft
      })
      await kit.pass(5_000)
      await kit.notify('go')
      assert.deepEqual([await kit.result(), kit.eventsOf('job-replay-stalled')], ['near', []])
    })
  }

  inEach(REPLAYED, 'keeps the first error of Promise.all()', async (kit) => {
    Object.assign(kit.failures, { near: 1, far: 1 })
    await kit.start(async (ctx, { step }) => {
      const ask = async (name, ms) => {
        if (ms > 0) await kit.io(ms)
        return step(name).catch(() => Promise.reject(name))
      }
      const failed = await Promise.all([ask('near', kit.runs() === 1 ? 0 : 30_000), ask('far', 40)]).catch(String)
      await kit.io(60)
      await ctx.waitFor('go')
      return failed
    })
    await kit.pass(5_000)
    await kit.notify('go')
    assert.equal(await kit.result(), 'near')
  })

  for (const [names, stalls] of [
    [['renamed', 'slow'], 0],
    [['slow'], 1]
  ] as const) {
    it(`is told from a deployment that leaves ${names.join(' and ')} of two parallel steps`, async () => {
      await using kit = await guessMesh({ replays: true })
      const version =
        (steps) =>
        async (ctx, { step }) => {
          const values = await Promise.all(steps.map((name) => step(name, { ms: name === 'slow' ? 500 : 10 })))
          for (const nap of ['first', 'second']) await ctx.sleep(nap, 20_000)
          return values
        }
      await kit.start(version(['quick', 'slow']))
      await kit.parked()
      await kit.deploy(version(names))
      assert.deepEqual([await kit.result(), kit.eventsOf('job-replay-stalled').length], [names, stalls])
    })
  }
})

describe('two errors that a limiter reverses in a replay', () => {
  /** In the given runs, the later error takes the permit that the earlier one needs. */
  async function reverse(kit: GuessMesh, runs: number[], decide) {
    Object.assign(kit.failures, { near: 1, far: 1 })
    await kit.start(async (ctx, { step }) => {
      const limit = pLimit(1)
      const ask = async (name, ms) => {
        if (ms > 0) await kit.io(ms)
        return limit(() => step(name)).catch(() => Promise.reject(name))
      }
      const draft = await decide([ask('near', runs.includes(kit.runs()) ? 20 : 0), ask('far', 0)], step)
      if (draft !== 'gave up') await ctx.waitFor('go')
      return draft
    })
    await kit.pass(5_000)
    await kit.notify('go')
    await kit.mesh.advance(60_000 * runs.length)
    return kit.result().catch(({ code }) => code)
  }
  const fallBack = (asked, step) => Promise.all(asked).catch((name) => step(`replace ${name}`))
  const giveUp = (asked, step) =>
    Promise.all(asked).catch((name) => (name === 'far' ? 'gave up' : step('replace near')))
  const CALLS = ['far', 'near', 'replace near']

  inEach(REPLAYED, 'get their first order in a later replay', async (kit) => {
    assert.equal(await reverse(kit, [2, 3], fallBack), 'replace near')
    assert.deepEqual([kit.calls.toSorted(), kit.eventsOf('job-replay-stalled')], [CALLS, []])
  })

  for (const [path, decide] of Object.entries({ 'another step': fallBack, 'a return': giveUp }))
    inEach(REPLAYED, `fail the job until its retry if they lead to ${path} three times`, async (kit) => {
      assert.equal(await reverse(kit, [2, 3, 4, 5], decide), 'ERR_REPLAY_DIVERGED')
      await kit.mesh.run(kit.jobs.retry('worker', 'job'))
      assert.deepEqual([await kit.result(), kit.calls.toSorted()], ['replace near', CALLS])
    })

  inEach(REPLAYED, 'only delay a handler that awaits both', async (kit) => {
    const collect = (asked, step) => Promise.allSettled(asked).then(() => step('report'))
    assert.equal(await reverse(kit, [2, 3, 4, 5], collect), 'report')
    assert.equal(kit.runs(), 4)
  })
})

describe('job-replay-changed', () => {
  async function skipped(kit: GuessMesh, write) {
    await kit.start(async (ctx, { step }) => {
      if ((await write(step, ctx)) !== 'gave up') await ctx.waitFor('go')
    })
    await kit.pass(8_000)
    await kit.notify('go')
    await kit.result()
    return kit.eventsOf('job-replay-changed').map(({ id, step }) => `${id} ${step.replace('outer/', '')}`)
  }

  const fallbacks = {
    'a constant': () => 'template',
    'a return': () => 'gave up'
  }
  for (const [name, fallback] of Object.entries(fallbacks)) {
    inEach(REPLAYED, `reports a timer that now beats a connection, and leads to ${name}`, async (kit) => {
      const write = async (step) =>
        (await kit.within(
          connect(kit).then(() => step('large')),
          3_000
        )) ?? fallback()
      assert.equal((await skipped(kit, write))[0], 'job large')
    })
  }

  inEach(REPLAYED, 'reports a connection that now beats its timer', async (kit) => {
    const write = (step) =>
      kit.within(
        kit.io(kit.runs() === 1 ? 600_000 : 5).then(() => step('large')),
        80
      )
    assert.equal((await skipped(kit, write))[0], 'job wait for go')
  })

  inEach(REPLAYED, 'is not raised after a retry has repaired one item of a batch', async (kit) => {
    kit.failures.b = 1
    const write = async (step) => {
      const errors: unknown[] = []
      for (const item of ['a', 'b', 'c']) await step(item).catch((error) => errors.push(error))
      if (errors.length > 0) throw new AggregateError(errors)
    }
    assert.deepEqual(await skipped(kit, write), [])
  })

  inEach(REPLAYED, 'is not raised by a replay that is only slower', async (kit) => {
    const write = async (step, ctx) => {
      await connect(kit)
      await Promise.all([
        step('slow', { ms: 900 }),
        ctx.step('both', () => step('a')),
        connect(kit).then(() => step('b'))
      ])
      await ctx.race([ctx.sleep('deadline', 3_000), connect(kit).then(() => step('large'))])
    }
    assert.deepEqual(await skipped(kit, write), [])
  })
})

describe('a retry that has made no progress', () => {
  it('keeps an earlier race while two failing calls take turns in ending its attempts', async () => {
    await using kit = await guessMesh()
    Object.assign(kit.failures, { mail: 3, log: 3 })
    await kit.start(
      async (_, { step, child }) => {
        const draft = (await kit.within(step('large', { ms: 300 }), 100)) ?? (await step('small', { ms: 500 }))
        const [sent] = await Promise.allSettled([
          Promise.race([child('mail', { ms: 100 }), child('log', { ms: 300 })]),
          kit.io(kit.runs() === 3 ? 0 : 1_000).then(() => step('save'))
        ])
        if (sent.status === 'rejected') throw new AggregateError([sent.reason])
        return draft
      },
      { maxRetries: 10 }
    )
    assert.equal(await kit.result(), 'small')
  })

  it('runs a failed call again before it reopens an earlier race', async () => {
    await using kit = await guessMesh()
    Object.assign(kit.failures, { mail: 1, log: 1 })
    await kit.start(async (_, { step }) => {
      const draft = (await kit.within(step('large', { ms: 300 }), 100)) ?? (await step('small', { ms: 500 }))
      const sent = await step('mail').catch(() => undefined)
      await step('save')
      await step('log').catch(() => {})
      if (sent === undefined) throw new Error('not sent')
      return draft
    })
    assert.equal(await kit.result(), 'small')
  })
})

describe('changed code beside a stored race', () => {
  async function change(kit: GuessMesh, handler) {
    await kit.start(hedged(kit))
    await kit.parked()
    await kit.deploy(handler)
    await kit.notify('go')
    return kit.result()
  }

  it('runs a renamed step again', async () => {
    await using kit = await guessMesh()
    assert.deepEqual([await change(kit, hedged(kit, 'mini')), kit.calls], ['mini', ['large', 'small', 'mini']])
    assert.deepEqual((await kit.record()).unreachedSteps, ['small'])
  })

  for (const names of [['review', 'audit', 'log'], ['audit', 'review'], ['renamed']]) {
    it(`keeps a deadline that has lost from beating the steps ${names.join(', ')}`, async () => {
      await using kit = await guessMesh()
      const version =
        (steps: string[]) =>
        async (ctx, { step }) => {
          const review = async () => {
            for (const name of steps) await step(name, { ms: 300 })
            return 'publish'
          }
          const verdict = await step((await ctx.race([review(), ctx.sleep('deadline', 2_000)])) ?? 'archive')
          await ctx.waitFor('go')
          return verdict
        }
      await kit.start(version(['review']))
      await kit.pass(5_000)
      await kit.deploy(version(names))
      await kit.pass(5_000)
      await kit.deploy()
      await kit.notify('go')
      assert.deepEqual([await kit.result(), kit.calls.includes('archive')], ['publish', false])
      assert.deepEqual(kit.eventsOf('job-replay-stalled'), [])
    })
  }

  it('still stops a long step after the later wait was removed', async () => {
    await using kit = await guessMesh()
    await kit.start((ctx) => ctx.race([ctx.waitFor('stop'), ctx.waitFor('go')]))
    await kit.parked()
    await kit.deploy((ctx, { step }) => ctx.race([ctx.waitFor('stop'), step('ask', { ms: 100_000 })]))
    await kit.notify('stop')
    assert.partialDeepStrictEqual(await kit.result(), { name: 'stop' })
    assert.partialDeepStrictEqual(kit.eventsOf('job-replay-stalled'), [{ step: 'wait for go' }])
  })

  it('runs a step that is added before the race, and keeps the winner', async () => {
    await using kit = await guessMesh()
    const handler = (ctx, calls) => calls.step('audit').then(() => hedged(kit)(ctx, calls))
    assert.deepEqual([await change(kit, handler), kit.calls], ['small', ['large', 'small', 'audit']])
  })

  it('goes on without a removed step after a minute, and reports that', async () => {
    await using kit = await guessMesh()
    const start = kit.mesh.now
    assert.equal(await change(kit, (ctx, { step }) => step('large').finally(() => ctx.waitFor('go'))), 'large')
    assert.ok(kit.mesh.now - start > 60_000)
    assert.partialDeepStrictEqual(kit.eventsOf('job-replay-stalled'), [{ agent: 'worker', id: 'job', step: 'small' }])
  })
})

describe('children that share a name', () => {
  const PEOPLE = ['a', 'b', 'c', 'd']

  for (const end of ['postpones', 'throws']) {
    inEach(ALL, `keep their results if one branch has caught an error and the handler ${end}`, async (kit) => {
      let rounds = 0
      kit.failures['find b'] = 9
      await kit.start(async (ctx, { child }) => {
        const write = async (person) => {
          await child(`find ${person}`, { name: 'find', ms: 300 }).catch(() => {})
          return child(person, { name: 'greet' })
        }
        const letters = await Promise.all(PEOPLE.map(write))
        if (rounds++ > 0) return letters
        if (end === 'throws') throw new Error('no connection')
        return ctx.postpone(1_000)
      })
      await kit.pass(200)
      assert.deepEqual([await kit.result(), kit.calls.filter((item) => PEOPLE.includes(item)).sort()], [PEOPLE, PEOPLE])
      assert.deepEqual(kit.eventsOf('job-child-mismatch'), [])
    })
  }

  for (const [begun, ms] of [
    ['one has', 1_500],
    ['all have', 8_000]
  ] as const) {
    inEach(REPLAYED, `keep their results if ${begun} begun and a replay reverses their order`, async (kit) => {
      await kit.start(async (ctx, { child }) => {
        const greet = (person, n) =>
          kit.io(1_000 * (kit.runs() === 1 ? n + 1 : 4 - n)).then(() => child(person, { name: 'greet', ms: 2_000 }))
        return (await Promise.all([Promise.all(PEOPLE.map(greet)), ctx.waitFor('go')]))[0]
      })
      await kit.pass(ms)
      await kit.notify('go')
      assert.deepEqual([await kit.result(), kit.calls.toSorted()], [PEOPLE, PEOPLE])
    })
  }

  inEach(REPLAYED, 'keep their results if each attempt begins another one without any delay', async (kit) => {
    await kit.start(async (ctx, { child }) => {
      const greet = async (person) => {
        if (person === (kit.runs() === 1 ? 'b' : 'a')) await kit.io(5_000)
        return child(person, { name: 'greet' })
      }
      return (await Promise.all([greet('a'), greet('b'), ctx.sleep('nap', 8_000)])).slice(0, 2)
    })
    await kit.pass(2_000)
    assert.deepEqual(
      [await kit.result(), kit.calls],
      [
        ['a', 'b'],
        ['a', 'b']
      ]
    )
  })

  for (const option of ['tenant', 'key'])
    inEach(
      REPLAYED,
      `keep their results if only their ${option} differs, and a replay reverses their order`,
      async (kit) => {
        let reports = 0
        await kit.mesh.nodes[0]!.agent('reporter', { receive: { report: () => ++reports } })
        await kit.start(async (ctx) => {
          const report = async (team, n) => {
            await kit.io(kit.runs() === 1 ? 500 * n + 1 : 1_000 - 500 * n)
            return ctx.child('report', 'reporter', 'May', { type: 'report', [option]: team })
          }
          const results = await Promise.all(['red', 'blue'].map(report))
          await ctx.waitFor('go')
          return results
        })
        await kit.pass(5_000)
        await kit.notify('go')
        assert.deepEqual([await kit.result(), reports], [[1, 2], 2])
      }
    )

  it('keep their results if the worker crashes as the first one starts, and a replay reverses their order', async () => {
    await using kit = await guessMesh()
    const work = async (_, ctx) => {
      const child = (name, item) => ctx.child(name, 'service', { item }, { type: 'pay' })
      await child('plan', 'plan')
      // A report is in flight on a slow link, so the child's start could overtake the next report.
      kit.mesh.setLink(1, { latency: [200, 200] })
      ctx.progress('planned')
      await kit.io(50)
      const greet = async (item) => {
        if (item === (ctx.attempt === 1 ? 'b' : 'a')) await kit.io(5_000)
        return child('greet', item)
      }
      return Promise.all([greet('a'), greet('b')])
    }
    const host = (node) => node.agent('worker', { receive: { work } })
    await host(kit.mesh.nodes[1])
    await kit.submit('job')
    await kit.until(() => kit.calls.includes('a'))
    await host(await kit.mesh.restart(1))
    assert.deepEqual(await kit.result(), ['a', 'b'])
    assert.deepEqual(kit.calls, ['plan', 'a', 'b'])
  })

  it('get their data as it was at the call', async () => {
    await using kit = await guessMesh()
    const data = {}
    await kit.start((ctx) =>
      Promise.all(PEOPLE.map((item) => ctx.child('greet', 'service', Object.assign(data, { item }), { type: 'pay' })))
    )
    assert.deepEqual(await kit.result(), PEOPLE)
  })

  inEach(REPLAYED, 'stay separate jobs if their data is equal', async (kit) => {
    await kit.start(async (ctx, { child }) => {
      await Promise.all([child('sample'), child('sample')])
      await ctx.sleep('nap', 5_000)
      await child('sample')
    })
    await kit.pass(2_000)
    await kit.result()
    assert.equal(kit.calls.length, 3)
  })
})

describe('job-step-ambiguous', () => {
  const rivals = {
    'parallel waits with one name that begin after plain I/O': [1, (_, wait) => wait],
    'no wait that follows the loser of a race': [0, (ctx, wait) => ctx.race([wait, ctx.sleep('nap', 10)])]
  } as const
  for (const [name, [count, use]] of Object.entries(rivals))
    it(`reports ${name}`, async () => {
      await using kit = await guessMesh()
      await kit.start((ctx) =>
        Promise.all([100, 500].map((ms) => kit.io(ms).then(() => use(ctx, ctx.waitFor('answer')))))
      )
      await kit.mesh.advance(2_000)
      assert.equal(kit.eventsOf('job-step-ambiguous').length, count)
    })
})

describe('an outer step that repeats a failed one, and postpones its job', () => {
  it('continues without running the failed one again', async () => {
    await using kit = await guessMesh()
    kit.failures['try 0'] = 1
    await kit.start(async (ctx, { step }) => {
      for (let n = 0; ; n++) {
        const write = async () => {
          const draft = await step(`try ${n}`)
          return kit.runs() === 1 ? ctx.postpone(1_000) : draft
        }
        const [outcome] = await Promise.allSettled([ctx.step('write', write)])
        if (outcome.status === 'fulfilled' || n === 1) return outcome.value
      }
    })
    assert.deepEqual([await kit.result(), kit.calls], ['try 1', ['try 0', 'try 1']])
  })
})

describe('a step that fails again during a handover', () => {
  it('runs once more after the handler has postponed its job', async () => {
    await using kit = await guessMesh()
    kit.failures.ask = 2
    await kit.start(async (ctx, { step }) => {
      const other = kit.runs() > 1 && step('search', { ms: 200 }).then(() => step('read'))
      const [asked] = await Promise.allSettled([step('ask', { ms: 3_000 }), other])
      return asked.status === 'rejected' ? ctx.postpone(10_000) : asked.value
    })
    await kit.deployDuring('search')
    assert.equal(await kit.result(), 'ask')
  })
})
