import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'
import { collect, jobsMesh, progressOf, REPLICATED } from '../kit.ts'
import { alwaysReplayed, hang } from '../replay/kit.ts'
import { bothWays, HOUR, waitsMesh } from './kit.ts'

const serve = async (node, work, replays: boolean) =>
  node.agent('worker', { receive: { work: replays ? await alwaysReplayed(node, work) : work } })

describe('ctx.sleep()', () => {
  for (const kind of ['receive', 'handle']) {
    it(`leaves its worker, keeps its deadline and continues its attempt (${kind})`, async () => {
      await using kit = await waitsMesh({}, kind)
      const attempts: number[] = []
      const start = kit.mesh.now
      await kit.start(async (ctx, { step }) => {
        attempts.push(ctx.attempt)
        ctx.progress('begun')
        await ctx.step('draft', () => ctx.progress('token'))
        await ctx.sleep('cool-off', 60_000)
        ctx.progress('woken')
        return step('send')
      })
      const { waitingFor, dueAt, attempts: shown } = await kit.parked()
      assert.deepEqual(waitingFor, { notifications: [], sleeps: ['cool-off'], until: dueAt })
      assert.equal(shown, 1)
      await kit.mesh.advance(30_000)
      await kit.deploy()
      assert.equal(await kit.result(), 'send')
      assert.equal(Math.round((kit.mesh.now - start) / 5_000), 12)
      const updates = await collect(kit.jobs.watch('worker', 'job'))
      assert.deepEqual(progressOf(updates), ['begun', 'token', 'woken'])
      assert.ok(updates.every((update) => update.kind === 'state' || update.attempt === 1))
      const { history, steps, unreachedSteps } = await kit.record()
      assert.deepEqual(attempts, [1, 1])
      assert.deepEqual(
        history!.map(({ attempt, outcome }) => [attempt, outcome]),
        [[1, 'succeeded']]
      )
      assert.deepEqual(
        steps!.map(({ name, attempt }) => `${name} ${attempt}`),
        ['draft 1', 'cool-off 1', 'send 1']
      )
      assert.equal(unreachedSteps, undefined)
    })
  }

  bothWays('frees its slot at once, and keeps its key', async ({ replays }) => {
    await using kit = await jobsMesh({ voters: 1 })
    const started: string[] = []
    const work = ({ data }, ctx) => started.push(data) && data === 'first' && ctx.sleep('nap', 20_000)
    await serve(kit.workers[0]!, work, replays)
    await kit.front.send('worker', 'first', { ...REPLICATED, key: 'k' })
    await kit.until(() => started.length === 1)
    const second = await kit.front.send('worker', 'second', { ...REPLICATED, key: 'k' })
    await kit.front.send('worker', 'other', REPLICATED)
    await kit.mesh.advance(300)
    assert.deepEqual(started, ['first', 'other'])
    await second.settled
    assert.deepEqual(started, ['first', 'other', ...(replays ? ['first'] : []), 'second'])
  })

  it('stays on its worker for a short time, and takes a date or a negative duration', async () => {
    await using kit = await waitsMesh()
    let runs = 0
    await kit.start(async (ctx) => {
      runs++
      await ctx.sleep('short', 500)
      await ctx.sleep('past', new Date(0))
      await ctx.sleep('negative', -5)
    })
    await kit.result()
    assert.equal(runs, 1)
  })

  bothWays('outlasts the default ttl, and not one that the job has set', async ({ replays }) => {
    await using kit = await jobsMesh({ voters: 1, limits: { durableTtl: 5_000 } })
    const work = (_, ctx) => ctx.sleep('nap', 15_000).then(() => 'awake')
    await serve(kit.workers[0]!, work, replays)
    await kit.front.send('worker', null, { ...REPLICATED, id: 'default' })
    await kit.front.send('worker', null, { ...REPLICATED, id: 'own', ttl: 5_000 })
    await assert.rejects(kit.jobs.result('worker', 'own'), { code: 'ERR_TTL' })
    assert.equal(await kit.jobs.result('worker', 'default'), 'awake')
  })

  bothWays('costs no retry, however often the job wakes', async (way) => {
    await using kit = await waitsMesh({ last: 1 }, 'receive', way)
    const handler = async (ctx, { step }) => {
      for (let i = 0; i < 12; i++) await ctx.sleep('poll', 3_000)
      return `${await step('last')} ${ctx.attempt}`
    }
    await kit.start(handler, { maxRetries: 1 })
    assert.equal(await kit.result(), 'last 2')
    assert.deepEqual(
      (await kit.record()).history!.map(({ attempt }) => attempt),
      [1, 2]
    )
  })

  bothWays("parks a job during the long delay of a step's own retry", async (way) => {
    await using kit = await waitsMesh({}, 'receive', way)
    let calls = 0
    const ask = () => {
      if (calls++ === 0) throw Object.assign(new Error('busy'), { status: 429, headers: { 'retry-after': '90' } })
      return calls
    }
    await kit.start((ctx) => ctx.step('ask', ask, { retries: 1 }))
    assert.deepEqual((await kit.parked()).waitingFor!.sleeps, ['ask'])
    assert.equal(await kit.result(), 2)
  })

  it('lets a stopping worker finish a paid step that contains a short sleep', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 2 })
    let paid = 0
    const work = (_, ctx) => ctx.step('outer', () => kit.mesh.sleep(++paid && 500).then(() => ctx.sleep('nap', 3_000)))
    await kit.workers[0]!.agent('worker', { receive: { work } })
    const { settled } = await kit.front.send('worker', null, REPLICATED)
    await kit.mesh.advance(2_000)
    await kit.workers[1]!.agent('worker', { receive: { work } })
    await kit.workers[0]!.stop()
    await settled
    assert.equal(paid, 1)
  })

  bothWays('repeats no progress if it is in the retry of an outer step', async (way) => {
    await using kit = await waitsMesh({ ask: 1 }, 'receive', way)
    const outer = async (ctx, step) => {
      await step('ask')
      ctx.progress('asked')
      await ctx.sleep('nap', 5_000)
    }
    await kit.start((ctx, { step }) => ctx.step('outer', () => outer(ctx, step), { retries: 1 }))
    await kit.result()
    assert.deepEqual(progressOf(await collect(kit.jobs.watch('worker', 'job'))), ['asked'])
  })

  it('keeps the progress of a step that a deployment has added before it', async () => {
    await using kit = await waitsMesh()
    const handlerWith = (names: string[]) => async (ctx) => {
      for (const name of names) await ctx.step(name, () => ctx.progress(name))
      await ctx.sleep('nap', 5_000)
    }
    await kit.start(handlerWith(['draft']))
    await kit.parked()
    await kit.deploy(handlerWith(['draft', 'polish']))
    assert.deepEqual(progressOf(await collect(kit.jobs.watch('worker', 'job'))), ['draft', 'polish'])
  })

  it('just sleeps outside a job, where waitFor() fails', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const nap = (_, ctx) => ctx.sleep('nap', 2_000).then(() => ctx.waitFor('go'))
    const agent = await mesh.nodes[0]!.agent('a', { handle: { nap } })
    const start = mesh.now
    await assert.rejects(agent.request('a', null, { type: 'nap' }), /ctx\.waitFor\(\) works only in a replicated job/)
    assert.ok(mesh.now - start >= 2_000)
  })

  it('rejects bad arguments', async () => {
    await using kit = await waitsMesh()
    await kit.start((ctx) => {
      const calls = [
        ...[[1_000], ['nap'], ['nap', '3d'], ['nap', Number.NaN], ['nap', 1.8e12], ['nap', new Date('x')]].map((args) =>
          ctx.sleep(...args)
        ),
        ...[[], [[]], ['*'], ['a', 1_000], ['a', { timeOut: 1 }], ['a', { timeout: '1h' }]].map((args) =>
          ctx.waitFor(...args)
        ),
        ctx.step('a', () => {}, { undo: 'release' })
      ]
      return Promise.all(calls.map((call) => call.catch(({ code }) => code)))
    })
    assert.deepEqual(await kit.result(), Array(13).fill('ERR_CONFIG'))
  })
})

describe('ctx.waitFor()', () => {
  bothWays('shows what it waits for, and resumes with the notification', async (way) => {
    await using kit = await waitsMesh({}, 'receive', way)
    await kit.start((ctx) => ctx.waitFor(['approve', 'reject']))
    const { waitingFor, dueAt } = await kit.parked()
    assert.deepEqual(
      [waitingFor, dueAt],
      [{ notifications: ['approve', 'reject'], sleeps: [], until: undefined }, undefined]
    )
    const count = async (waitingFor) => (await collect(kit.jobs.list({ waitingFor }))).length
    assert.deepEqual([await count('reject'), await count('*'), await count('other')], [1, 1, 0])
    assert.equal(await kit.notify('other'), 'stored')
    assert.equal((await kit.parked()).unreadNotifications, 1)
    assert.equal(await kit.notify('reject', { by: 'ann' }, { id: 'click' }), 'stored')
    assert.deepEqual(await kit.result(), { name: 'reject', data: { by: 'ann' } })
    assert.deepEqual(
      [await kit.notify('reject', 1, { id: 'click' }), await kit.notify('reject')],
      ['duplicate', 'finished']
    )
    assert.deepEqual(
      kit.eventsOf('job-notifications-unread').map(({ id, count }) => [id, count]),
      [['job', 1]]
    )
    assert.equal(await count('*'), 0)
  })

  it('loses no progress of its page if it succeeds with an unread notification', async () => {
    await using kit = await waitsMesh()
    await kit.start(async (ctx) => {
      await ctx.waitFor('go')
      ctx.progress('last')
    })
    await kit.notify('other')
    await kit.notify('go')
    await kit.result()
    await kit.mesh.advance(30_000)
    const updates = await collect(kit.jobs.watch('worker', 'job'))
    assert.deepEqual(
      updates.flatMap(({ progress }) => progress ?? []),
      ['last']
    )
  })

  bothWays('takes early notifications once and in order, across interruptions', async (way) => {
    await using kit = await waitsMesh({}, 'receive', way)
    const handler = async (ctx, { step }) => {
      const taken = [await ctx.waitFor('vote'), await step('a', { ms: 500 })]
      taken.push(...(await Promise.all([ctx.waitFor('vote'), ctx.waitFor('vote')])), await ctx.waitFor('vote'))
      return taken.map((one) => one.data ?? one)
    }
    await kit.start(handler, { delay: 1_000 })
    for (const vote of [1, 2, 2, 3]) await kit.notify('vote', vote, { id: `v${vote}` })
    await kit.deployDuring('a')
    await kit.parked()
    await kit.notify('vote', 4)
    assert.deepEqual(await kit.result(), [1, 'a', 2, 3, 4])
  })

  for (const [at, expected] of [
    [10_000, ['early', 'none']],
    [30_000, ['none', 'late']]
  ] as const) {
    it(`lets the log decide against its timeout while no worker runs (${expected})`, async () => {
      await using kit = await jobsMesh({ voters: 1 })
      const work = async (_, ctx) => {
        const first = await ctx.waitFor('go', { timeout: 20_000 })
        return [first, await ctx.waitFor('go', { timeout: 0 })].map((one) => one?.data ?? 'none')
      }
      const worker = await kit.workers[0]!.agent('worker', { receive: { work } })
      await kit.front.send('worker', null, { ...REPLICATED, id: 'job' })
      await kit.mesh.advance(300)
      await worker.close()
      await kit.mesh.advance(at)
      await kit.jobs.notify('worker', 'job', 'go', at < 20_000 ? 'early' : 'late')
      await kit.mesh.advance(40_000 - at)
      await kit.workers[0]!.agent('worker', { receive: { work } })
      assert.deepEqual(await kit.jobs.result('worker', 'job'), expected)
    })
  }

  bothWays('keeps its notifications and its deadline through a change of leader', async ({ replays }) => {
    await using kit = await jobsMesh()
    const work = async (_, ctx) => [await ctx.waitFor('go'), await ctx.waitFor('early')].map(({ data }) => data)
    await serve(kit.workers[0]!, work, replays)
    await kit.front.send('worker', null, { ...REPLICATED, id: 'job' })
    await kit.jobs.notify('worker', 'job', 'early', 1, { id: 'e' })
    await kit.mesh.advance(3_000)
    await kit.mesh.crash(await kit.leader())
    assert.equal(await kit.jobs.notify('worker', 'job', 'early', 1, { id: 'e' }), 'duplicate')
    await kit.jobs.notify('worker', 'job', 'go', 2)
    assert.deepEqual(await kit.jobs.result('worker', 'job'), [2, 1])
  })

  bothWays('misses no notification that arrives while the job leaves its worker', async ({ replays }) => {
    await using kit = await jobsMesh()
    const work = (_, ctx) => ctx.waitFor('go').then(({ data }) => data)
    // The jobs start together, so that their notifications surround the moment at which they park.
    const handler = replays ? await alwaysReplayed(kit.workers[0]!, work) : work
    await kit.workers[0]!.agent('worker', { receive: { work: [handler, { concurrency: 60 }] } })
    const results = Array.from({ length: 60 }, async (_, i) => {
      await kit.front.send('worker', null, { ...REPLICATED, id: `j${i}` })
      await kit.mesh.sleep(900 + 4 * i)
      await kit.jobs.notify('worker', `j${i}`, 'go', i)
      return kit.jobs.result('worker', `j${i}`, { timeout: 900 })
    })
    assert.deepEqual(await Promise.all(results), [...Array(60).keys()])
  })

  it('frees an exactly-once job from its worker', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const work = [(_, ctx) => ctx.waitFor('go').then(({ data }) => data), { delivery: 'exactly-once' }]
    await kit.mesh.nodes[4]!.agent('worker', { receive: { work } })
    await kit.front.send('worker', null, { ...REPLICATED, id: 'job', delivery: 'exactly-once' })
    await kit.mesh.advance(3_000)
    await kit.mesh.crash(4)
    await kit.mesh.nodes[5]!.agent('worker', { receive: { work } })
    await kit.jobs.notify('worker', 'job', 'go', 'yes')
    assert.equal(await kit.jobs.result('worker', 'job', { timeout: 20_000 }), 'yes')
  })

  for (const kind of ['receive', 'handle']) {
    it(`rejects if its job is cancelled while it is still on its worker (${kind})`, async () => {
      await using kit = await waitsMesh({}, kind)
      const codes: string[] = []
      await kit.start((ctx) => ctx.waitFor('go').catch(({ code }) => codes.push(code)))
      await kit.until(async () => (await kit.record()).waitingFor)
      await kit.cancel()
      await kit.mesh.advance(200)
      assert.deepEqual(codes, ['ERR_ABORTED'])
    })
  }

  it('refuses an unknown job, a bad name, large data and a full inbox', async () => {
    await using kit = await waitsMesh()
    await kit.start((ctx) => ctx.waitFor('go'), { delay: HOUR })
    await assert.rejects(kit.jobs.notify('worker', 'nobody', 'go'), { code: 'ERR_NO_JOB' })
    await assert.rejects(kit.notify(''), { code: 'ERR_CONFIG' })
    await assert.rejects(kit.notify('go', new Uint8Array(2 ** 20 + 1)), { code: 'ERR_MESSAGE_TOO_LARGE' })
    const sent = await Promise.allSettled(Array.from({ length: 1_002 }, (_, i) => kit.notify('go', i, { id: `${i}` })))
    assert.deepEqual(
      sent.flatMap((one) => one.reason?.code ?? []),
      ['ERR_QUEUE_FULL', 'ERR_QUEUE_FULL']
    )
    assert.equal(await kit.notify('go', 0, { id: '0' }), 'duplicate')
  })
})

describe('a race with a wait', () => {
  const losers = {
    directly: (ctx) => ctx.waitFor('go'),
    'with a callback': (ctx) => ctx.waitFor('go').then(({ data }) => data),
    'with finally()': (ctx) => ctx.waitFor('go', { timeout: HOUR }).finally(() => {})
  }
  for (const [how, loser] of Object.entries(losers)) {
    bothWays(`leaves the notification to the next wait if the wait has lost ${how}`, async (way) => {
      await using kit = await waitsMesh({}, 'receive', way)
      await kit.start(async (ctx, { step }) => {
        await Promise.race([loser(ctx), ctx.sleep('deadline', 5_000)])
        await step('remind', { ms: 2_000 })
        await ctx.sleep('pause', 5_000)
        return (await ctx.waitFor('go')).data
      })
      await kit.until(() => kit.calls.includes('remind'))
      await kit.notify('go', 'late')
      assert.equal(await kit.result(), 'late')
    })
  }

  bothWays('gives a notification to the latest wait if the loser is inside an async function', async (way) => {
    await using kit = await waitsMesh({}, 'receive', way)
    await kit.start(async (ctx, { step }) => {
      const ask = async () => (await ctx.waitFor('go')).data
      await Promise.race([ask(), step('quick')])
      return ask()
    })
    await kit.parked()
    await kit.notify('go', 'mine')
    assert.equal(await kit.result(), 'mine')
  })

  bothWays('keeps one wait through the rounds of a reminder loop', async (way) => {
    await using kit = await waitsMesh({}, 'receive', way)
    await kit.start(async (ctx, { step }) => {
      const approval = ctx.waitFor('go')
      while (!(await Promise.race([approval, ctx.sleep('day', 5_000)]))) await step('remind', { ms: 500 })
      return [(await approval).data, await ctx.waitFor('go', { timeout: 0 })]
    })
    await kit.until(() => kit.calls.length === 3)
    await kit.notify('go', 'yes')
    assert.deepEqual(await kit.result(), ['yes', undefined])
    assert.equal(kit.calls.length, 3)
  })

  it('is won by the earlier notification, and keeps the other', async () => {
    await using kit = await waitsMesh()
    const handler = async (ctx) => {
      const next = () => Promise.race([ctx.waitFor('approve'), ctx.waitFor('reject')])
      return [(await next()).name, (await next()).name]
    }
    await kit.start(handler, { delay: 1_000 })
    for (const name of ['reject', 'approve']) await kit.notify(name)
    assert.deepEqual(await kit.result(), ['reject', 'approve'])
  })

  bothWays('takes each notification once beside other work in Promise.all()', async (way) => {
    await using kit = await waitsMesh({}, 'receive', way)
    await kit.start(async (ctx, { step }) => {
      const round = () => Promise.all([ctx.waitFor('go'), step('a').then(() => step('b', { ms: 500 }))])
      return [(await round())[0].data, (await round())[0].data]
    })
    await kit.until(() => kit.calls.includes('b'))
    await kit.notify('go', 1)
    await kit.parked()
    await kit.notify('go', 2)
    assert.deepEqual(await kit.result(), [1, 2])
  })

  it('holds up neither the retry of its outer step, nor lets a deployment cut that step short', async () => {
    await using kit = await waitsMesh({ model: 1 })
    const outer = (ctx) => Promise.race([ctx.waitFor('a'), ctx.waitFor('b')]).then(() => kit.pay('model', 2_000))
    await kit.start((ctx) => ctx.step('outer', () => outer(ctx), { retries: 1 }))
    await kit.notify('a')
    await kit.until(() => kit.calls.length === 2)
    await kit.mesh.advance(500)
    await kit.deploy()
    assert.deepEqual([await kit.result(), kit.calls], ['model', ['model', 'model']])
  })

  it('reaches a running job at once', async () => {
    await using kit = await waitsMesh()
    await kit.start((ctx) => Promise.race([ctx.waitFor('stop'), ctx.step('work', ({ signal }) => hang(signal))]))
    await kit.until(async () => (await kit.record()).waitingFor)
    await kit.mesh.advance(2_100)
    assert.equal((await kit.record()).state, 'running')
    await kit.notify('stop')
    assert.equal((await kit.result(200)).name, 'stop')
  })

  bothWays('does not park a handler that has gone on with plain code, or races a plain timer', async (way) => {
    await using kit = await waitsMesh({}, 'receive', way)
    let runs = 0
    await kit.start(async (ctx, { step }) => {
      runs++
      await Promise.race([ctx.waitFor('a'), ctx.sleep('deadline', HOUR), step('quick')])
      await kit.mesh.sleep(5_000)
      await Promise.race([ctx.waitFor('b'), kit.mesh.sleep(5_000)])
      void ctx.waitFor('c').then(() => {})
      await kit.mesh.sleep(5_000)
    })
    await kit.result(30_000)
    assert.deepEqual([runs, kit.eventsOf('job-result-dropped')], [1, []])
  })

  for (const [ms, winner] of [
    [5_000, 'part'],
    [25_000, 'deadline']
  ] as const) {
    it(`is won by the ${winner} if both it and a child have ended while no worker ran`, async () => {
      await using kit = await waitsMesh()
      await kit.start((ctx, { child }) =>
        Promise.race([ctx.sleep('nap', 15_000).then(() => 'deadline'), child('part', { ms })])
      )
      await kit.until(() => kit.calls.length === 1)
      await kit.jobs.pause('worker')
      await kit.deploy()
      await kit.mesh.advance(30_000)
      await kit.jobs.resume('worker')
      assert.equal(await kit.result(), winner)
    })
  }
})
