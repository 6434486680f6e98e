import assert from 'node:assert/strict'
import { collect, jobsMesh, REPLICATED } from './kit.ts'

const untilAborted = (signal: AbortSignal) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))

for (const kind of ['receive', 'handle'] as const) {
  const serve = (node, handler, options = {}) => node.agent('worker', { [kind]: { work: [handler, options] } })

  describe(`steps in a ${kind} handler`, () => {
    it('run once across attempts and workers, and a step that throws repeats with its key', async () => {
      await using kit = await jobsMesh({ workers: 2 })
      const { mesh, front, jobs } = kit
      const calls: [string, string][] = []
      const seen: unknown[] = []
      const handler = async (_, ctx) => {
        const paid = (name, value) =>
          ctx.step(name, ({ idempotencyKey }) => calls.push([name, idempotencyKey]) && value())
        const values = [
          await paid('plan', () => ({ at: new Date(5), error: new Error('kept') })),
          await paid('none', () => {})
        ]
        for (const turn of [1, 2]) values.push(await paid('turn', () => Uint8Array.of(turn)))
        seen.push(values)
        return paid('last', () => (ctx.attempt < 3 ? Promise.reject(new Error('outage')) : 'done'))
      }
      for (const node of mesh.nodes.slice(4)) await serve(node, handler)
      const { id } = await front.send('worker', 1, REPLICATED)
      assert.equal(await jobs.result('worker', id), 'done')
      assert.deepEqual(
        calls.map(([name]) => name),
        ['plan', 'none', 'turn', 'turn', 'last', 'last', 'last']
      )
      assert.equal(new Set(calls.map(([, key]) => key)).size, 5)
      assert.match(calls[0]![1], /^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-a[0-9a-f]{3}-[0-9a-f]{12}$/)
      assert.deepEqual(seen.slice(1), [seen[0], seen[0]])
      const { steps } = (await jobs.get('worker', id, { steps: true }))!
      assert.deepEqual(
        steps!.map(({ name, attempt }) => `${name} ${attempt}`),
        ['plan 1', 'none 1', 'turn 1', 'turn#2 1', 'last 3']
      )
    })

    it('finish on a stopping worker, and the job moves at no charge', async () => {
      await using kit = await jobsMesh({ workers: 3 })
      const { mesh, front, jobs, until, events } = kit
      const calls: number[] = []
      const errors: string[] = []
      const handler = async (_, ctx) => {
        for (let i = 0; i < 4; i++) {
          // The fallback must not become the job's result.
          const paid = ctx.step('outer', () => ctx.step('call', () => calls.push(i) && mesh.sleep(2_000)))
          if (await paid.catch(({ code }) => errors.push(code))) return 'fallback'
        }
        return 'done'
      }
      const first = await serve(mesh.nodes[4], handler)
      const { id } = await front.send('worker', 1, { ...REPLICATED, maxRetries: 0 })
      await until(() => calls.length === 1)
      await first.close()
      await serve(mesh.nodes[5], handler)
      await until(() => calls.length === 3)
      const since = mesh.now
      await mesh.nodes[5]!.stop()
      assert.ok(mesh.now - since < 3_000 && calls.length === 3)
      await serve(mesh.nodes[6], handler)
      assert.equal(await jobs.result('worker', id), 'done')
      assert.deepEqual(calls, [0, 1, 2, 3])
      assert.deepEqual(errors, [])
      const { history } = (await jobs.get('worker', id))!
      assert.deepEqual(
        history!.map(({ outcome }) => outcome),
        ['interrupted', 'interrupted', 'succeeded']
      )
      assert.ok(!events.some((event) => event.kind === 'handler-failed'))
    })

    it('that run beside one that fails or postpones are stored, and a postponing one is not', async () => {
      await using kit = await jobsMesh()
      const { mesh, front, jobs } = kit
      const calls: string[] = []
      await serve(mesh.nodes[4], async (_, ctx) => {
        const slow = (name) => ctx.step(name, () => calls.push(name) && mesh.sleep(500).then(() => name))
        return [
          await Promise.all([slow('a'), ctx.step('fails', () => assert.ok(ctx.attempt > 1) ?? 'b')]),
          await Promise.all([slow('c'), ctx.step('limited', () => (ctx.attempt === 2 ? ctx.postpone(100) : 'd'))])
        ]
      })
      const { id } = await front.send('worker', 1, { ...REPLICATED, maxRetries: 1 })
      assert.deepEqual((await jobs.result('worker', id)).flat(), ['a', 'b', 'c', 'd'])
      assert.deepEqual(calls, ['a', 'c'])
    })

    it('let parents give up their slots to their children, beyond maxDuration', async () => {
      await using kit = await jobsMesh({ voters: 1 })
      const { mesh, front, jobs, events } = kit
      let [running, most, leaves] = [0, 0, 0]
      const paid = async () => {
        most = Math.max(most, ++running)
        await mesh.sleep(300)
        running--
      }
      const handler = async ({ data: depth }, ctx) => {
        if (depth === 0) return paid().then(() => ++leaves && 1)
        const halves = await Promise.all([0, 1].map(() => ctx.child('half', 'worker', depth - 1, { type: 'work' })))
        await ctx.step('sum', paid)
        return halves[0] + halves[1]
      }
      await serve(kit.workers[0], handler, { concurrency: 1, maxDuration: 1_000 })
      const ids = ['a', 'b']
      for (const id of ids) await front.send('worker', 2, { ...REPLICATED, id, maxRetries: 0 })
      assert.deepEqual(await Promise.all(ids.map((id) => jobs.result('worker', id))), [4, 4])
      assert.deepEqual([most, leaves], [1, 8])
      assert.ok(!events.some((event) => event.kind === 'send-cycle'))
    })

    it('are aborted by a cancellation, which reaches all unfinished descendants', async () => {
      await using kit = await jobsMesh({ voters: 1 })
      const { front, jobs, until } = kit
      const signals: AbortSignal[] = []
      await serve(kit.workers[0], async ({ data: depth }, ctx) => {
        if (depth === 0) return ctx.step('call', ({ signal }) => signals.push(signal) && untilAborted(signal))
        void ctx.child('absent', 'nobody', 1)
        return ctx.child('next', 'worker', depth - 1, { type: 'work' })
      })
      const { id } = await front.send('worker', 2, REPLICATED)
      await until(() => signals.length === 1)
      // The leader hears of a start a moment after it.
      while ((await collect(jobs.list({ state: 'running' }))).length < 3) await kit.mesh.advance(5)
      assert.equal(await jobs.cancel('worker', id), true)
      const records = await collect(jobs.list())
      assert.deepEqual(
        records.map(({ state }) => state),
        Array(5).fill('cancelled')
      )
      await until(() => signals[0]!.aborted, 2_000)
      const { history } = (await jobs.get('worker', records.find(({ agent }) => agent === 'worker')!.id))!
      assert.deepEqual(
        history!.map(({ outcome }) => outcome),
        ['cancelled']
      )
    })

    it('just call their functions outside a replicated job', async () => {
      await using kit = await jobsMesh({ voters: 1 })
      const { front } = kit
      const value = () => 'not encodable'
      const seen: unknown[] = []
      await kit.workers[0]!.agent('reader', { handle: { read: ({ data }) => data + 1 } })
      await serve(kit.workers[0], async (_, ctx) => {
        seen.push(await ctx.step('a', () => value), await ctx.child('b', 'reader', 1, { type: 'read' }))
      })
      if (kind === 'handle') await front.request('worker', 1, { type: 'work' })
      else await front.send('worker', 1, { type: 'work', delivery: 'at-least-once' })
      assert.deepEqual(seen, [value, 2])
    })
  })
}

describe('steps', () => {
  const serve = (node, work, options = {}) => node.agent('worker', { handle: { work: [work, options] } })

  it('of parallel branches with equal names get their own values in a retry', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    let calls = 0
    await serve(mesh.nodes[4], async (_, ctx) => {
      const branch = async (ms) => {
        const paid = (name, wait) => ctx.step(name, () => ++calls && mesh.sleep(wait).then(() => `${name} ${ms}`))
        return [await paid('read', ms), await paid('check', 400 - ms), await paid('write', 1)]
      }
      const values = await Promise.all([300, 100, 200, 100].map(branch))
      assert.ok(ctx.attempt > 1)
      return values
    })
    const { id } = await front.send('worker', 1, REPLICATED)
    const expected = [300, 100, 200, 100].map((ms) => [`read ${ms}`, `check ${ms}`, `write ${ms}`])
    assert.deepEqual([await jobs.result('worker', id), calls], [expected, 12])
  })

  it('of a loop that catches an error never get the values of other turns', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { front, jobs } = kit
    await serve(kit.workers[0], async ({ data: repeats }, ctx) => {
      let isDown = ctx.attempt === 1
      const model = (question) => (isDown && !(isDown = false) ? Promise.reject(new Error('429')) : question)
      const answers: string[] = []
      for (const question of ['a', 'b', 'c']) {
        const ask = () => ctx.step('ask', () => model(question))
        answers.push(await ask().catch(repeats ? ask : () => 'skipped'))
      }
      return ctx.attempt === 1 ? ctx.postpone(1) : answers
    })
    for (const repeats of [true, false])
      assert.deepEqual(await jobs.result('worker', (await front.send('worker', repeats, REPLICATED)).id), [
        repeats ? 'a' : 'skipped',
        'b',
        'c'
      ])
  })

  it('are reported once if timing decides their numbers, and not otherwise', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { mesh, front, events } = kit
    await serve(kit.workers[0], ({ data: isOrdered }, ctx) => {
      const branch = async (ms) => {
        await (isOrdered ? ctx.step('fetch', () => mesh.sleep(ms)) : mesh.sleep(ms))
        await ctx.step('write', () => mesh.sleep(500))
      }
      return Promise.all([100, 200, 300].map(branch))
    })
    for (const isOrdered of [true, false, false]) {
      await (await front.send('worker', isOrdered, REPLICATED)).settled
      const steps = events.flatMap((event) => (event.kind === 'job-step-ambiguous' ? event.step : []))
      assert.deepEqual(steps, isOrdered ? [] : ['write#2'])
    }
  })

  it('that lose a race do not hold up the result', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { front, jobs } = kit
    let loser: AbortSignal | undefined
    await serve(kit.workers[0], (_, ctx) =>
      Promise.race([ctx.step('hangs', ({ signal }) => new Promise(() => (loser = signal))), ctx.step('wins', () => 1)])
    )
    const { id } = await front.send('worker', 1, REPLICATED)
    assert.deepEqual([await jobs.result('worker', id, { timeout: 1_000 }), loser?.aborted], [1, true])
  })

  it('with work of their own finish their nested steps in a drain, also beyond the ttl', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 2 })
    const { mesh, front, jobs, until } = kit
    const calls: string[] = []
    const paid = (name) => calls.push(name) && mesh.sleep(2_000)
    const work = async (_, ctx) => {
      for (const turn of [1, 2])
        await ctx.step('turn', async () => {
          await paid(`model ${turn}`)
          await ctx.step('tool', () => paid(`tool ${turn}`))
        })
    }
    await serve(kit.workers[0], work)
    const { id } = await front.send('worker', 1, { ...REPLICATED, ttl: 1_000 })
    await until(() => calls.length === 1)
    await kit.workers[0]!.stop()
    assert.deepEqual(calls, ['model 1', 'tool 1'])
    await mesh.advance(5_000)
    await serve(kit.workers[1], work)
    await jobs.result('worker', id)
    assert.deepEqual(calls, ['model 1', 'tool 1', 'model 2', 'tool 2'])
  })

  it('that outlast a drain are reported', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { front, until } = kit
    const events = collect(kit.workers[0]!.events())
    let calls = 0
    await serve(kit.workers[0], (_, ctx) => ctx.step('slow', ({ signal }) => ++calls && untilAborted(signal)))
    await front.send('worker', 1, REPLICATED)
    await until(() => calls === 1)
    await kit.workers[0]!.stop({ timeout: 2_000 })
    assert.match((await events).find((event) => event.kind === 'job-result-dropped')!.message, /step "slow"/)
  })

  it('are numbered within their outer step, which a retry does not enter', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { front, jobs } = kit
    await serve(kit.workers[0], async (_, ctx) => {
      const values = [await ctx.step('outer', () => ctx.step('x', () => 'inner')), await ctx.step('x', () => 'own')]
      assert.ok(ctx.attempt > 1)
      return values
    })
    const { id } = await front.send('worker', 1, REPLICATED)
    assert.deepEqual(await jobs.result('worker', id), ['inner', 'own'])
  })

  it('are not repeated when a conflict reruns a coordinated handler', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    let [calls, runs] = [0, 0]
    const work = async (_, ctx) => {
      runs++
      const total = (await ctx.state.get('total')) ?? 0
      await ctx.commit([{ type: 'put', key: 'total', value: total + (await ctx.step('call', () => ++calls && 1)) }])
    }
    const agent = await mesh.nodes[4]!.agent('worker', {
      coordinated: true,
      receive: { work: [work, { concurrency: 4 }] }
    })
    const receipts = await Promise.all([1, 2, 3, 4].map((n) => front.send('worker', n, REPLICATED)))
    for (const { id } of receipts) await jobs.result('worker', id)
    assert.deepEqual([await agent.state.get('total'), calls, runs > 4], [4, 4, true])
  })

  it('of a superseded attempt are not stored [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const gates = [Promise.withResolvers(), Promise.withResolvers()]
    const outcomes: unknown[] = []
    const signals: AbortSignal[] = []
    let calls = 0
    const handler = (index) => async (_, ctx) => {
      signals[index] = ctx.signal
      const value = ctx.step('call', () => ++calls && (index === 0 ? gates[0]!.promise : 'second'))
      outcomes[index] = await value.catch(({ code }) => code)
      return gates[1]!.promise
    }
    await serve(mesh.nodes[4], handler(0))
    const { id } = await front.send('worker', 1, REPLICATED)
    await until(() => calls === 1)
    await serve(mesh.nodes[5], handler(1))
    mesh.partition([4], [0, 1, 2, 3, 5])
    await until(() => outcomes[1])
    gates[0]!.resolve('first')
    mesh.heal()
    await until(() => signals[0]!.aborted)
    await mesh.advance(1_000)
    assert.deepEqual([...outcomes], [undefined, 'second'])
    assert.deepEqual(
      (await jobs.get('worker', id, { steps: true }))!.steps!.map(({ attempt }) => attempt),
      [2]
    )
    gates[1]!.resolve(undefined)
  })

  it('and waits for children outlast more crashes than limits.maxCrashes [slow]', async () => {
    await using kit = await jobsMesh({ workers: 9 })
    const { mesh, front, jobs, until } = kit
    const keys: string[] = []
    let runs = 0
    const handler = async (_, ctx) => {
      runs++
      for (let i = 0; i < 5; i++)
        await ctx.step('call', ({ idempotencyKey }) => keys.push(idempotencyKey) && mesh.sleep(1_000))
      return ctx.child('read', 'reader', ctx.attempt)
    }
    const { id } = await front.send('worker', 1, REPLICATED)
    for (let index = 4; index < 12; index++) {
      await serve(mesh.nodes[index], handler)
      await until(() => runs === index - 3)
      await mesh.advance(index < 8 ? 1_500 : 4_000)
      mesh.crash(index)
    }
    await serve(mesh.nodes[12], handler)
    await until(() => runs === 9)
    await mesh.nodes[12]!.agent('reader', { receive: ({ data }) => data })
    assert.equal(await jobs.result('worker', id), 5)
    assert.deepEqual([keys.length, new Set(keys).size], [9, 5])
  })

  it('whose values cannot be stored fail the job without a retry', async () => {
    await using kit = await jobsMesh({ voters: 1, limits: { messageBytes: 100_000 } })
    const { front, jobs } = kit
    await serve(kit.workers[0], ({ data }, ctx) =>
      ctx.step('call', () => (data ? new Uint8Array(100_001) : { reply: () => {} }))
    )
    for (const [data, code] of [
      [true, 'ERR_MESSAGE_TOO_LARGE'],
      [false, 'ERR_UNREPRESENTABLE']
    ] as const) {
      const { id } = await front.send('worker', data, REPLICATED)
      await assert.rejects(jobs.result('worker', id), { code, message: /step "call"/ })
      assert.equal((await jobs.get('worker', id))!.attempts, 1)
    }
  })

  it('end at the limit of their job, and large ones are loaded again [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    let calls = 0
    await serve(mesh.nodes[4], async (_, ctx) => {
      for (let i = 0; ; i++) {
        assert.equal((await ctx.step('page', () => ++calls && new Uint8Array(10 * 2 ** 20).fill(i))).at(-1), i)
        assert.ok(ctx.attempt > 1 || i < 3)
      }
    })
    const { id } = await front.send('worker', 1, REPLICATED)
    await assert.rejects(jobs.result('worker', id), {
      code: 'ERR_MESSAGE_TOO_LARGE',
      message: /"page#7".*limit of 64/
    })
    assert.equal(calls, 7)
  })

  it('refuse bad arguments', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { front, jobs } = kit
    await serve(kit.workers[0], (_, ctx) => {
      const calls = [
        ctx.step('', () => 1),
        ctx.step('a', Promise.resolve()),
        ctx.child('b', 'reader', 1, { id: 'own' }),
        ctx.child('c', 'worker', 1, { key: 'ada' }),
        ctx.child('d', 'reader', 1, { typo: 1 })
      ]
      return Promise.all(calls.map((call) => call.catch(({ code }) => code)))
    })
    const { id } = await front.send('worker', 1, { ...REPLICATED, key: 'ada' })
    assert.deepEqual(await jobs.result('worker', id), Array(5).fill('ERR_CONFIG'))
  })
})

describe('children', () => {
  it('are stored even if their parent does not await them, and differ between parents with one id', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    for (const name of ['one', 'two']) {
      await mesh.nodes[4]!.agent(name, { receive: (_, ctx) => void ctx.child('notify', 'mailer', name) })
      await (await front.send(name, 1, { ...REPLICATED, id: 'order-7' })).settled
    }
    const children = await collect(jobs.list({ agent: 'mailer' }))
    assert.deepEqual(
      children.map(({ id, state }) => [id.split('@')[0], state]),
      Array(2).fill(['order-7/notify', 'waiting'])
    )
  })

  it('start behind more parents than a sender has in flight or a worker keeps [slow]', async function () {
    this.timeout(300_000)
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    let runs = 0
    const work = ({ data }, ctx) => ++runs && data && ctx.child('leaf', 'worker', 0, { type: 'work' })
    await Promise.all(Array.from({ length: 4_200 }, () => front.send('worker', 1, { ...REPLICATED, maxRetries: 0 })))
    await mesh.nodes[4]!.agent('worker', { handle: { work } })
    await until(async () => (await jobs.counts())[0]!.succeeded === 8_400)
    assert.ok(runs > 8_400 && runs < 8_800, `${runs} runs`)
  })

  it('with large results reach a retry in their first order, so the steps after them keep their values', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const read = ({ data }) => mesh.sleep(data).then(() => new Uint8Array(100_000 + data))
    await mesh.nodes[3]!.agent('reader', { handle: { '*': read } })
    const work = async (_, ctx) => {
      const measure = async (ms) => {
        const text = await ctx.child('read', 'reader', ms)
        return ctx.step('measure', () => text.length)
      }
      const lengths = await Promise.all([300, 200, 100].map(measure))
      assert.ok(ctx.attempt > 1)
      return lengths
    }
    await mesh.nodes[4]!.agent('worker', { receive: { work } })
    const { id } = await front.send('worker', 1, REPLICATED)
    assert.deepEqual(await jobs.result('worker', id), [100_300, 100_200, 100_100])
  })

  it('fail their parent once with their own error, unless it wraps that', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { front, jobs } = kit
    await kit.workers[0]!.agent('reader', {
      receive: () => Promise.reject(Object.assign(new Error('down'), { code: 'E_MODEL' }))
    })
    const work = ({ data: wraps }, ctx) =>
      ctx
        .child('read', 'reader', 1, { maxRetries: 0 })
        .catch((error) => Promise.reject(wraps ? new Error('own') : error))
    await kit.workers[0]!.agent('worker', { receive: { work } })
    for (const [wraps, error, attempts] of [
      [false, { code: 'E_MODEL', message: 'down' }, 1],
      [true, { message: 'own' }, 2]
    ] as const) {
      const { id } = await front.send('worker', wraps, { ...REPLICATED, maxRetries: 1 })
      await assert.rejects(jobs.result('worker', id), error)
      assert.deepEqual(
        (await jobs.get('worker', id))!.history!.map(({ outcome }) => outcome),
        Array(attempts).fill('failed')
      )
    }
  })

  it('cannot take the key of a job that awaits them', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { front, jobs } = kit
    const work = ({ data }, ctx) =>
      ctx.child('next', 'worker', 'ada', { type: 'work', key: data }).catch(({ code }) => code)
    await kit.workers[0]!.agent('worker', { receive: { work } })
    const { id } = await front.send('worker', 'grace', { ...REPLICATED, key: 'ada' })
    assert.equal(await jobs.result('worker', id), 'ERR_CONFIG')
    assert.equal((await collect(jobs.list())).length, 2)
  })

  it('are cancelled with their parent by cancelAll(), which then pays for no fallback', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until, leader } = kit
    let calls = 0
    const work = ({ data: length }, ctx) =>
      Promise.all(
        Array.from({ length }, () => ctx.child('read', 'reader', 1).catch(() => ctx.step('fallback', () => calls++)))
      )
    await mesh.nodes[4]!.agent('worker', { receive: { work } })
    for (const children of [2, 520]) await front.send('worker', children, REPLICATED)
    await until(async () => (await jobs.counts())[0]!.waiting === 522)
    // A new leader can tell the workers only in its answer to their next report.
    mesh.crash(await leader())
    assert.equal(await jobs.cancelAll({}), 524)
    await mesh.advance(3_000)
    assert.deepEqual([calls, (await jobs.counts()).map(({ cancelled }) => cancelled)], [0, [522, 2]])
  })

  it('that have succeeded are purged only with a parent that has failed', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { front, jobs } = kit
    await kit.workers[0]!.agent('reader', { receive: () => 'text' })
    await kit.workers[0]!.agent('worker', {
      receive: (_, ctx) => ctx.child('read', 'reader', 1).then(() => ctx.term())
    })
    await assert.rejects((await front.send('worker', 1, REPLICATED)).settled)
    assert.equal(await jobs.purge({}, { dryRun: true }), 2)
    await assert.rejects(jobs.purge({ since: 60_000 }), { code: 'ERR_CONFIG' })
    assert.deepEqual([await jobs.purge({ state: 'succeeded' }), await jobs.purge({})], [0, 2])
  })

  it('are found again by a parent that has moved, also with a large result', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const gate = Promise.withResolvers()
    const read: number[] = []
    const reader = async ({ data }) => {
      read.push(data)
      if (data === 0) await gate.promise
      return new Uint8Array(data)
    }
    await mesh.nodes[3]!.agent('reader', { handle: { '*': reader } })
    const work = async (_, ctx) => {
      const parts = await Promise.all([0, 10, 100_000].map((size) => ctx.child('read', 'reader', size)))
      return parts.map(({ length }) => length)
    }
    await mesh.nodes[4]!.agent('worker', { receive: { work } })
    const { id } = await front.send('worker', 1, { ...REPLICATED, maxRetries: 0 })
    await until(() => read.length === 3)
    const since = mesh.now
    await mesh.nodes[4]!.stop()
    assert.ok(mesh.now - since < 1_000)
    gate.resolve(undefined)
    await mesh.nodes[5]!.agent('worker', { receive: { work } })
    assert.deepEqual([await jobs.result('worker', id), read.length], [[0, 10, 100_000], 3])
  })
})
