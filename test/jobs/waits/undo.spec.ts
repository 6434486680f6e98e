import assert from 'node:assert/strict'
import { jobsMesh, REPLICATED } from '../kit.ts'
import { hang } from '../replay/kit.ts'
import { HOUR, waitsMesh } from './kit.ts'

/** A step that pays for `item`, and whose undo pays for `-item`. */
function booking(kit, ctx, item: string, undoMs = 0) {
  return ctx.step(item, () => kit.pay(item), { undo: (value) => kit.pay(`-${value}`, undoMs) })
}

describe('the undo of a step', () => {
  for (const kind of ['receive', 'handle']) {
    it(`runs in reverse order once the job has failed for good (${kind})`, async () => {
      await using kit = await waitsMesh({ charge: 9 }, kind)
      const handler = async (ctx, { step }) => {
        await booking(kit, ctx, 'seat')
        await booking(kit, ctx, 'hotel', 500)
        await step('charge')
      }
      await kit.start(handler, { maxRetries: 1 })
      await kit.until(() => kit.calls.includes('-hotel'))
      const during = await kit.record()
      assert.deepEqual(during.undo, { state: 'running', outcome: 'failed', failures: [] })
      assert.deepEqual(
        [during.error!.message, await kit.cancel(), await kit.notify('go')],
        ['charge is down', false, 'finished']
      )
      assert.equal((await kit.failure()).message, 'charge is down')
      assert.deepEqual(kit.calls, ['seat', 'hotel', 'charge', 'charge', '-hotel', '-seat'])
      const { state, undo, history, steps } = await kit.record()
      assert.deepEqual([state, undo!.state], ['failed', 'succeeded'])
      assert.deepEqual(
        history!.map(({ outcome }) => outcome),
        ['failed', 'failed', 'undone']
      )
      assert.deepEqual(steps!.map(({ name }) => name).slice(-2), ['hotel (undo)', 'seat (undo)'])
      assert.equal(kit.eventsOf('job-failed').length, 1)
    })
  }

  it('does not run if a retry succeeds', async () => {
    await using kit = await waitsMesh({ charge: 1 })
    await kit.start((ctx, { step }) => booking(kit, ctx, 'seat').then(() => step('charge')))
    await kit.result()
    assert.deepEqual([kit.calls, (await kit.record()).undo], [['seat', 'charge', 'charge'], undefined])
  })

  it('runs when a step outlasts the cancellation, while other jobs delay the reports of its worker', async () => {
    await using kit = await waitsMesh()
    const flood = Promise.withResolvers<void>()
    let waiting = 0
    const work = () => {
      waiting++
      return flood.promise.then(() => new Uint8Array(300_000))
    }
    const busy = await kit.mesh.nodes[1]!.agent('busy', { receive: { work: [work, { concurrency: 8 }] } })
    for (let i = 0; i < 8; i++) await busy.send('busy', null, { type: 'work', durable: 'replicated' })
    await kit.start(async (ctx) => {
      await booking(kit, ctx, 'seat')
      const late = ({ signal }) => kit.pay('hotel').then(() => hang(signal).catch(() => {}))
      await ctx.step('hotel', late, { undo: () => kit.pay('-hotel') })
    })
    await kit.until(() => waiting === 8 && kit.calls.includes('hotel'))
    flood.resolve()
    await kit.cancel()
    await kit.mesh.advance(60_000)
    assert.deepEqual([(await kit.record()).state, kit.calls], ['cancelled', ['seat', 'hotel', '-hotel', '-seat']])
  })

  const places = {
    waits: (ctx) => ctx.waitFor('approve'),
    sleeps: (ctx) => ctx.sleep('nap', HOUR),
    'runs a step': (ctx) => ctx.step('work', ({ signal }) => hang(signal))
  }
  for (const [place, stay] of Object.entries(places)) {
    it(`runs when a job is cancelled that ${place}`, async () => {
      await using kit = await waitsMesh()
      await kit.start((ctx, { step }) =>
        booking(kit, ctx, 'seat')
          .then(() => stay(ctx))
          .finally(() => step('after'))
      )
      await kit.mesh.advance(5_000)
      assert.equal(await kit.cancel(), true)
      assert.equal((await kit.failure()).code, 'ERR_ABORTED')
      assert.deepEqual(kit.calls, ['seat', '-seat'])
      assert.deepEqual((await kit.record()).undo, { state: 'succeeded', outcome: 'cancelled', failures: [] })
    })
  }

  for (const [event, calls] of [
    ['cancelled', ['seat', '-seat']],
    ['moved', ['seat', 'seat']]
  ] as const) {
    it(`is called by its worker if the step returns after a job has ended, and not if it goes on (${event})`, async () => {
      await using kit = await waitsMesh()
      const handler = (ctx) =>
        ctx.step('seat', () => kit.pay('seat', kit.calls.length === 0 ? 8_000 : 0), {
          undo: (seat) => kit.pay(`-${seat}`)
        })
      await kit.start(handler, {}, { maxDuration: 2_000, concurrency: 2 })
      await kit.until(() => kit.calls.length === 1)
      if (event === 'cancelled') await kit.cancel()
      await kit.mesh.advance(10_000)
      assert.deepEqual(kit.calls, calls)
    })
  }

  it('runs when the ttl of a waiting job ends', async () => {
    await using kit = await waitsMesh()
    await kit.start((ctx) => booking(kit, ctx, 'seat').then(() => ctx.waitFor('approve')), { ttl: 10_000 })
    assert.equal((await kit.failure()).code, 'ERR_TTL')
    assert.deepEqual(kit.calls, ['seat', '-seat'])
  })

  it('is retried, and then given up for the next one', async () => {
    await using kit = await waitsMesh({ '-car': 1, '-hotel': 9 })
    const handler = async (ctx) => {
      for (const item of ['seat', 'hotel', 'car']) await booking(kit, ctx, item)
      ctx.term('sold out')
    }
    await kit.start(handler)
    assert.equal((await kit.failure()).message, 'sold out')
    assert.deepEqual(kit.calls.slice(3), ['-car', '-car', ...Array(4).fill('-hotel'), '-seat'])
    const { state, failures } = (await kit.record()).undo!
    assert.deepEqual(
      [state, failures.map(({ step, error }) => [step, error.message])],
      ['failed', [['hotel (undo)', '-hotel is down']]]
    )
    assert.deepEqual(
      kit.eventsOf('job-undo-failed').map(({ step }) => step),
      ['hotel (undo)']
    )
  })

  it('is given up at once by ctx.term()', async () => {
    await using kit = await waitsMesh()
    await kit.start(async (ctx) => {
      await booking(kit, ctx, 'seat')
      await ctx.step('hotel', () => {}, { undo: () => kit.pay('-hotel').then(() => ctx.term('too late')) })
      ctx.term('sold out')
    })
    assert.equal((await kit.failure()).message, 'sold out')
    assert.deepEqual(kit.calls, ['seat', '-hotel', '-seat'])
    const [{ step, error }] = (await kit.record()).undo!.failures
    assert.deepEqual([step, error.message], ['hotel (undo)', 'too late'])
  })

  it('may need a permit that the replayed handler takes, and leaves none taken', async () => {
    await using kit = await waitsMesh()
    let permit: Promise<unknown> = Promise.resolve()
    const limit = (work) => {
      const result = permit.then(work)
      permit = result.catch(() => {})
      return result
    }
    await kit.start(async (ctx) => {
      await limit(() => ctx.step('seat', () => kit.pay('seat'), { undo: () => limit(() => kit.pay('-seat')) }))
      await limit(() => ctx.step('work', ({ signal }) => hang(signal)))
    })
    await kit.mesh.advance(1_000)
    await kit.cancel()
    await kit.failure()
    await kit.mesh.run(limit(() => kit.pay('next')))
    assert.deepEqual(kit.calls, ['seat', '-seat', 'next'])
  })

  it("keeps its handler's slot, also for a generator", async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const running = { now: 0, most: 0, done: 0 }
    const undo = async () => {
      running.most = Math.max(running.most, ++running.now)
      await kit.mesh.sleep(500)
      running.now--
      running.done++
    }
    async function* work(_, ctx) {
      yield 'reserving'
      await ctx.step('seat', () => {}, { undo })
      await ctx.waitFor('approve')
    }
    await kit.workers[0]!.agent('worker', { handle: { work: [work, { concurrency: 2 }] } })
    for (let i = 0; i < 6; i++) await kit.front.send('worker', null, REPLICATED)
    await kit.mesh.advance(3_000)
    assert.equal(await kit.jobs.cancelAll({ waitingFor: 'approve' }), 6)
    await kit.until(async () => (await kit.jobs.counts())[0]!.cancelled === 6)
    assert.deepEqual(running, { now: 0, most: 2, done: 6 })
  })

  it('covers a step on a path that a retry has left', async () => {
    await using kit = await waitsMesh({ primary: 1 })
    await kit.start(async (ctx, { step }) => {
      await step('primary').catch(async (error) => {
        await booking(kit, ctx, 'hold')
        throw error
      })
      await booking(kit, ctx, 'seat')
      ctx.term('no')
    })
    await kit.failure()
    assert.deepEqual(kit.calls, ['primary', 'hold', 'primary', 'seat', '-seat', '-hold'])
  })

  it('waits for a parallel branch in slow plain code, although the other has failed', async () => {
    await using kit = await waitsMesh({ charge: 9 })
    const handler = (ctx, { step }) =>
      Promise.all([step('charge', { ms: 40_000 }), kit.mesh.sleep(30_000).then(() => booking(kit, ctx, 'seat'))])
    await kit.start(handler, { maxRetries: 0 })
    await kit.failure()
    assert.deepEqual(kit.calls, ['charge', 'seat', '-seat'])
  })

  it("waits out a transient error of the handler's own code", async () => {
    await using kit = await waitsMesh()
    let downUntil = 0
    await kit.start(async (ctx) => {
      if (kit.mesh.now < downUntil) throw Object.assign(new Error('no database'), { code: 'ECONNREFUSED' })
      await booking(kit, ctx, 'seat')
      await ctx.waitFor('approve')
    })
    await kit.parked()
    downUntil = kit.mesh.now + 90_000
    await kit.cancel()
    await kit.failure()
    assert.deepEqual(kit.calls, ['seat', '-seat'])
  })

  it('runs exactly once, however close to the cancellation the step returns', async () => {
    await using kit = await jobsMesh()
    const undone: number[] = []
    const work = async ({ data }, ctx) => {
      const reserve = () => {
        void kit.mesh.sleep(100).then(() => kit.jobs.cancel('worker', `j${data}`))
        return kit.mesh.sleep(90 + data).then(() => data)
      }
      await ctx.step('seat', reserve, { undo: (value) => undone.push(value) })
      await ctx.waitFor('approve')
    }
    await kit.mesh.nodes[4]!.agent('worker', { receive: { work } })
    for (let i = 0; i < 40; i++) {
      await kit.front.send('worker', i, { ...REPLICATED, id: `j${i}` })
      await kit.mesh.advance(400)
    }
    assert.deepEqual(undone, [...Array(40).keys()])
  })

  it("is repeated by retry() before a cancelled child, and not during that child's undo", async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const effects: string[] = []
    const book = (ctx, item, ms) =>
      ctx.step(item, () => kit.mesh.sleep(1_000).then(() => effects.push(item)), { undo: () => kit.mesh.sleep(ms) })
    const receive = {
      work: (_, ctx) => book(ctx, 'reserve', 0).then(() => ctx.child('ship', 'worker', null, { type: 'ship' })),
      ship: (_, ctx) => effects.push('child') && book(ctx, 'label', 3_000).then(() => ctx.sleep('pickup', 10_000))
    }
    await kit.workers[0]!.agent('worker', { receive })
    await kit.front.send('worker', null, { ...REPLICATED, id: 'job' })
    await kit.mesh.advance(5_000)
    await kit.jobs.cancel('worker', 'job')
    await kit.mesh.advance(1_000)
    await assert.rejects(kit.jobs.retry('worker', 'job'), { code: 'ERR_CONFLICT' })
    await kit.mesh.advance(3_000)
    effects.length = 0
    assert.equal(await kit.jobs.retryAll({ state: 'cancelled' }), 1)
    await kit.jobs.result('worker', 'job')
    assert.deepEqual(effects.slice(0, 3), ['reserve', 'child', 'label'])
  })

  for (const end of ['failed', 'cancelled'])
    it(`makes retry() replace a ${end} child whose data has changed, and continue one whose data has not`, async () => {
      await using kit = await jobsMesh({ voters: 1 })
      const effects: string[] = []
      let seats = 0
      const receive = {
        work: async (_, ctx) => {
          const seat = await ctx.step('reserve', () => ++seats, { undo() {} })
          const mail = (name, data) => ctx.child(name, 'worker', data, { type: 'mail' })
          const mails = [mail('ticket', `seat ${seat}`), mail('terms', 'terms')]
          await Promise.allSettled(mails)
          return Promise.all(mails)
        },
        mail: async ({ data }, ctx) => {
          await ctx.step('draft', () => effects.push(data), { uses: { tokens: 1 } })
          if (seats > 1) return data
          if (data !== 'terms') void ctx.child('print', 'printer', data)
          await ctx.sleep('post', end === 'failed' ? 100 : HOUR)
          ctx.term('The mailbox is full.')
        }
      }
      await kit.workers[0]!.agent('worker', { receive })
      await kit.front.send('worker', null, { ...REPLICATED, id: 'job' })
      await kit.mesh.advance(2_000)
      if (end === 'cancelled') await kit.jobs.cancel('worker', 'job')
      await assert.rejects(kit.jobs.result('worker', 'job'))
      await kit.jobs.retry('worker', 'job')
      assert.deepEqual(await kit.jobs.result('worker', 'job'), ['seat 2', 'terms'])
      assert.deepEqual(effects.sort(), ['seat 1', 'seat 2', 'terms'])
      assert.deepEqual((await kit.jobs.get('worker', 'job'))!.totalUsage, { tokens: 3 })
      assert.equal((await kit.jobs.counts()).find(({ agent }) => agent === 'printer')!.cancelled, 1)
    })

  it('is not spent on a broken worker after the job has failed on the healthy one', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 2 })
    const undone: number[] = []
    const handler = (isBroken) => async (_, ctx) => {
      const undo = (seat) => (isBroken ? Promise.reject(new Error('broken')) : undone.push(seat))
      await ctx.step('seat', () => 7, { undo })
      await ctx.waitFor('go')
      if (!isBroken) throw new Error('rejected')
    }
    await kit.workers[0]!.agent('worker', { receive: { work: handler(false) } })
    for (let i = 0; i < 8; i++) await kit.front.send('worker', null, { ...REPLICATED, id: `j${i}` })
    await kit.mesh.advance(3_000)
    await kit.workers[1]!.agent('worker', { receive: { work: handler(true) } })
    for (let i = 0; i < 8; i++) await kit.jobs.notify('worker', `j${i}`, 'go')
    await kit.mesh.advance(1_000)
    for (let i = 0; i < 8; i++) await kit.front.send('worker', null, { ...REPLICATED, id: `c${i}` })
    await kit.mesh.advance(3_000)
    assert.equal(await kit.jobs.cancelAll({ idPrefix: 'c' }), 8)
    await kit.until(async () => (await kit.jobs.counts())[0]!.cancelled === 8)
    assert.deepEqual(
      kit.events.filter(({ kind }) => kind === 'job-undo-failed'),
      []
    )
    assert.ok(undone.length >= 8)
  })

  it("does not replay the error of a race's loser that was waiting for its own retry", async () => {
    await using kit = await waitsMesh({ ask: 9 })
    await kit.start(async (ctx) => {
      await Promise.race([ctx.step('ask', () => kit.pay('ask'), { retries: 8 }), ctx.sleep('deadline', 500)])
      await booking(kit, ctx, 'seat')
      ctx.term('no')
    })
    await kit.failure()
    assert.deepEqual(kit.calls, ['ask', 'seat', '-seat'])
  })

  it('outlasts an outage', async () => {
    await using kit = await waitsMesh()
    const end = kit.mesh.now + 60_000
    const undo = () => {
      if (kit.mesh.now < end) throw Object.assign(new Error('down'), { status: 503 })
    }
    await kit.start((ctx) => ctx.step('seat', () => 1, { undo }).then(() => ctx.term('no')))
    await kit.failure()
    assert.equal((await kit.record()).undo!.state, 'succeeded')
  })

  it('repeats nothing after a deployment', async () => {
    await using kit = await waitsMesh()
    await kit.start(async (ctx) => {
      for (const item of ['seat', 'hotel']) await booking(kit, ctx, item, 500)
      ctx.term('no')
    })
    await kit.deployDuring('-hotel')
    await kit.failure()
    assert.deepEqual(kit.calls, ['seat', 'hotel', '-hotel', '-seat'])
  })

  it('makes retry() run the step again, with a new key and its nested and outer steps', async () => {
    await using kit = await waitsMesh({ charge: 2 })
    const keys: string[] = []
    const handler = async (ctx, { step }) => {
      await step('plan')
      const reserve = ({ idempotencyKey }) => keys.push(idempotencyKey) && step('seat')
      const undo = (seat, { idempotencyKey }) => keys.push(idempotencyKey) && step(`-${seat}`)
      await ctx.step('trip', () => ctx.step('reserve', reserve, { undo }))
      return step('charge')
    }
    await kit.start(handler, { maxRetries: 0 })
    for (let i = 0; i < 2; i++) {
      await kit.failure()
      assert.equal(await kit.jobs.retry('worker', 'job'), true)
    }
    assert.equal(await kit.result(), 'charge')
    assert.deepEqual(kit.calls, ['plan', 'seat', 'charge', '-seat', 'seat', 'charge', '-seat', 'seat', 'charge'])
    assert.equal(new Set(keys).size, 5)
    const { undo, unreachedSteps } = await kit.record()
    assert.deepEqual([undo, unreachedSteps], [undefined, undefined])
  })

  it('numbers parallel calls as before while it replays an outer step for its nested undo', async () => {
    await using kit = await waitsMesh()
    const undone: string[] = []
    await kit.start(async (ctx) => {
      const book = (item, ms) =>
        ctx.step('call', () => kit.pay(item, ms), { undo: (own) => undone.push(`${item} ${own}`) })
      const nested = async () => [await book('a', 1), await book('b', 1), await book('c', 1)]
      await Promise.all([
        ctx.step('call', nested).then(() => book('seat', 1)),
        ctx.step('call', () => kit.pay('slow', 2_000)).then(() => book('room', 1))
      ])
      ctx.term('declined')
    })
    await kit.failure()
    assert.deepEqual(undone, ['room room', 'seat seat', 'c c', 'b b', 'a a'])
  })

  it('passes over a step that a deployment has added, without running it', async () => {
    await using kit = await waitsMesh()
    const handler =
      (isNew) =>
      async (ctx, { step }) => {
        if (isNew) await step('moderate')
        await booking(kit, ctx, 'seat')
        await ctx.waitFor('approve')
      }
    await kit.start(handler(false))
    await kit.parked()
    await kit.deploy(handler(true))
    await kit.cancel()
    await kit.failure()
    assert.deepEqual(kit.calls, ['seat', '-seat'])
  })

  it('reports a step that a deployment has renamed, and never goes past the wait', async () => {
    await using kit = await waitsMesh()
    const handler = (name) => async (ctx) => {
      await booking(kit, ctx, 'seat')
      await booking(kit, ctx, name)
      await ctx.sleep('nap', HOUR)
      await kit.pay('publish')
    }
    await kit.start(handler('hotel'), { maxRetries: 0 })
    await kit.parked()
    await kit.deploy(handler('room'))
    await kit.cancel()
    await kit.failure()
    assert.deepEqual(kit.calls, ['seat', 'hotel', '-seat'])
    assert.match((await kit.record()).undo!.failures[0]!.error.message, /"hotel" cannot be undone/)
  })

  it('finds a step that shares its name with the fallback for an error during a handover', async () => {
    await using kit = await waitsMesh({ flight: 1 })
    await kit.start(async (ctx, { step }) => {
      const travel = step('flight', { ms: 1_000 }).catch(() => step('train', { name: 'book' }))
      await step('search', { ms: 200 })
      await step('compare')
      await ctx.step('book', () => kit.pay('hotel'), { undo: () => kit.pay('-hotel') })
      await travel
      ctx.term('no')
    })
    await kit.deployDuring('search')
    await kit.failure()
    assert.deepEqual(kit.calls, ['flight', 'search', 'compare', 'hotel', 'train', '-hotel'])
  })

  it('does not change the state again while the handler is replayed', async () => {
    await using kit = await waitsMesh()
    const counts: number[] = []
    await kit.start(async (ctx) => {
      await ctx.commit([{ type: 'put', key: 'runs', value: ((await ctx.state.get('runs')) ?? 0) + 1 }])
      await ctx.step('seat', () => {}, { undo: async () => counts.push(await ctx.state.get('runs')) })
      ctx.term('no')
    })
    await kit.failure()
    assert.deepEqual(counts, [1])
  })

  it('covers cancelled descendants, keeps the key, and survives its worker and its leader', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const effects: string[] = []
    const work = async ({ data }, ctx) => {
      if (data === 'next') return effects.push(data)
      await ctx.step('book', () => data, { undo: (value) => effects.push(`-${value}`) })
      return data === 'parent' ? ctx.child('part', 'worker', 'child', { type: 'work' }) : hang(ctx.signal)
    }
    await kit.mesh.nodes[4]!.agent('worker', { receive: { work } })
    await kit.front.send('worker', 'parent', { ...REPLICATED, id: 'job', key: 'k' })
    const next = await kit.front.send('worker', 'next', { ...REPLICATED, key: 'k' })
    await kit.mesh.advance(3_000)
    await kit.mesh.crash(4)
    await kit.jobs.cancel('worker', 'job')
    await kit.mesh.crash(await kit.leader())
    await kit.mesh.nodes[5]!.agent('worker', { receive: { work } })
    await next.settled
    await kit.until(async () => (await kit.jobs.counts())[0]!.cancelled === 2)
    assert.deepEqual(effects.toSorted(), ['-child', '-parent', 'next'])
    assert.ok(effects.indexOf('-parent') < effects.indexOf('next'))
  })
})
