import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { jobsMesh, REPLICATED } from '../kit.ts'
import { ALL, type GuessMesh, guessMesh, inEach, KEPT } from './kit.ts'

/** A service that ignores aborts, and books one seat for each idempotency key. Its calls take these `durations`. */
function airline(kit: GuessMesh, ...durations: number[]) {
  const keys = new Set<string>()
  const seats = new Set<string>()
  const book = async ({ idempotencyKey }) => {
    await kit.pay('book', durations.shift())
    if (!keys.has(idempotencyKey)) seats.add(idempotencyKey)
    keys.add(idempotencyKey)
    return idempotencyKey
  }
  const undo = (seat) => kit.pay('release').then(() => seats.delete(seat))
  return {
    book: (ctx, options = {}) => ctx.step('book', book, { undo, ...options }),
    /** The seats that are held once every call has returned. */
    held: () => kit.mesh.advance(15_000).then(() => [...seats])
  }
}

describe('a step that succeeds after it was aborted', () => {
  const ends = {
    fails: (ctx) => ctx.term('no seat'),
    succeeds: () => 'by train',
    waits: (ctx) => ctx.waitFor('go')
  }
  for (const [name, end] of Object.entries(ends)) {
    inEach(ALL, `is undone once if it has timed out and its job ${name}`, async (kit) => {
      const { book, held } = airline(kit, 5_000)
      await kit.start((ctx) => book(ctx, { timeout: 1_000 }).catch(() => end(ctx)))
      await kit.pass(2_500)
      assert.deepEqual([await held(), kit.calls], [[], ['book', 'release']])
    })
  }

  const retries = {
    'its own retry': [{ retries: 1 }, {}],
    'an early retry of its job': [{}, {}],
    'a late retry of its job': [{}, { retryDelay: 10_000 }]
  }
  for (const [name, [stepOptions, jobOptions]] of Object.entries(retries)) {
    inEach(ALL, `leaves just the seat that ${name} returns`, async (kit) => {
      const { book, held } = airline(kit, 5_000, 500)
      await kit.start((ctx) => book(ctx, { timeout: 1_000, ...stepOptions }), jobOptions)
      await kit.pass(1_200)
      assert.deepEqual([await kit.result()], await held())
    })
  }

  inEach(ALL, 'is undone if each of its own retries times out too', async (kit) => {
    const { book, held } = airline(kit, 1_200, 5_000)
    await kit.start((ctx) => book(ctx, { timeout: 1_000, retries: 1 }).catch(() => ctx.term('no seat')))
    await kit.pass(1_100)
    await assert.rejects(kit.result(), /no seat/)
    assert.deepEqual(await held(), [])
  })

  it('is undone, and lets its job move, if its own retry times out during a deployment', async () => {
    await using kit = await guessMesh({ deploys: true })
    const { book, held } = airline(kit, 1_200, 1_200)
    await kit.start((ctx, { step, child }) =>
      Promise.all([
        book(ctx, { timeout: 1_000, retries: 1 }).catch(() => 'by train'),
        step('plan', { ms: 1_500 }).then(() => child('mail'))
      ])
    )
    await kit.pass(1_100)
    assert.deepEqual([await kit.result(10_000), await held()], [['by train', 'mail'], []])
  })

  const stops = {
    'a cancellation': (book) => book(),
    'a timeout': (book) => book({ timeout: 500 }).catch(() => {}),
    'a lost race': (book, ctx) => ctx.race([book(), ctx.sleep('deadline', 500)])
  }
  for (const [name, run] of Object.entries(stops)) {
    async function stopAfter(kit: GuessMesh, timeout?: number) {
      const { book } = airline(kit, 5_000)
      await kit.start((ctx) => run((options) => book(ctx, options), ctx))
      await kit.mesh.advance(1_000)
      await kit.cancel()
      await kit.mesh.advance(500)
      await kit.mesh.run(kit.mesh.nodes[1]!.stop({ timeout }))
    }

    it(`is undone before its worker has stopped, after ${name}`, async () => {
      await using kit = await guessMesh()
      await stopAfter(kit)
      assert.deepEqual(kit.calls, ['book', 'release'])
    })

    it(`is reported if it outlasts the drain, after ${name}`, async () => {
      await using kit = await guessMesh()
      await stopAfter(kit, 1_000)
      assert.match(kit.dropped(), /"book" was aborted.*may not be undone/)
    })
  }

  inEach(KEPT, 'is undone if it succeeds late and its own retry then fails', async (kit) => {
    const seats = new Set()
    const book = () =>
      kit.calls.length > 0
        ? Promise.reject(new Error('refused'))
        : kit.pay('book', 1_100).then((seat) => seats.add(seat) && seat)
    await kit.start(
      (ctx) => ctx.step('book', book, { timeout: 1_000, retries: 1, undo: (seat) => seats.delete(seat) }),
      { maxRetries: 0 }
    )
    await assert.rejects(kit.result(), /refused/)
    assert.equal(seats.size, 0)
  })

  inEach(KEPT, 'books again with a new key after its undo and retry()', async (kit) => {
    const { book, held } = airline(kit, 5_000, 500)
    await kit.start((ctx) => book(ctx, { timeout: 1_000 }), { maxRetries: 0, retryFor: 0 })
    await assert.rejects(kit.result())
    assert.deepEqual(await held(), [])
    await kit.jobs.retry('worker', 'job')
    assert.deepEqual([await kit.result()], await held())
  })

  inEach(KEPT, 'says how to book again after a cancellation and its undo', async (kit) => {
    const { book, held } = airline(kit, 5_000, 500)
    await kit.start((ctx) => book(ctx))
    await kit.mesh.advance(1_000)
    await kit.cancel()
    assert.deepEqual(await held(), [])
    assert.match(kit.dropped(), /was undone.*discardSteps/)
    await kit.jobs.retry('worker', 'job', { discardSteps: true })
    assert.deepEqual([await kit.result()], await held())
  })

  // A loser within an outer step is not aborted: the job waits for it and stores its value.
  const unnested = Object.fromEntries(Object.entries(KEPT).filter(([, { isNested }]) => !isNested))
  inEach(unnested, 'is undone if it has lost a race', async (kit) => {
    const { book, held } = airline(kit, 5_000)
    await kit.start((ctx) => ctx.race([book(ctx), ctx.sleep('deadline', 1_000)]))
    assert.deepEqual([await kit.result(), await held(), kit.calls], [undefined, [], ['book', 'release']])
  })

  inEach(KEPT, 'is undone if the step around it has timed out', async (kit) => {
    const { book, held } = airline(kit, 5_000)
    await kit.start((ctx) => ctx.step('trip', () => book(ctx), { timeout: 1_000 }).catch(() => ctx.term('no seat')))
    assert.deepEqual([await held(), kit.calls], [[], ['book', 'release']])
  })

  inEach(KEPT, "is undone if its job has failed at the handler's time limit", async (kit) => {
    const { book, held } = airline(kit, 5_000)
    await kit.start((ctx) => book(ctx), { maxRetries: 0 }, { maxDuration: 1_000 })
    assert.deepEqual([await held(), kit.calls], [[], ['book', 'release']])
  })

  inEach(KEPT, 'keeps no slot, and is undone in the asynchronous context of its caller', async (kit) => {
    const tenant = new AsyncLocalStorage()
    const undone: unknown[] = []
    const options = { timeout: 200, undo: () => undone.push(tenant.getStore()) }
    const { promise, resolve } = Promise.withResolvers<void>()
    await kit.start((ctx) =>
      tenant.run(kit.runs(), () => ctx.step('book', () => promise, options).catch(() => ctx.waitFor('go')))
    )
    await kit.submit('next')
    await kit.mesh.advance(3_000)
    assert.equal(kit.runs(), 2)
    resolve()
    await kit.mesh.advance(1_000)
    assert.deepEqual(undone, [1, 2])
  })

  inEach(KEPT, 'is reported if its undo fails', async (kit) => {
    kit.failures.release = 9
    const { book, held } = airline(kit, 5_000)
    await kit.start((ctx) => book(ctx, { timeout: 1_000 }).catch(() => {}))
    await held()
    assert.match(kit.dropped(), /book".*undo failed.*release is down/)
  })

  inEach(KEPT, 'holds up neither its job nor its key for good if it never settles [slow]', async (kit) => {
    await kit.start(
      (ctx) =>
        kit.runs() > 1 ||
        ctx.step('book', () => new Promise(() => {}), { timeout: 1_000, undo() {} }).catch(() => ctx.term('no seat')),
      { key: 'trip' }
    )
    await kit.submit('next', { key: 'trip' })
    await assert.rejects(kit.result(), /no seat/)
    assert.equal(await kit.jobs.result('worker', 'next', { timeout: 300_000 }), true)
  })

  const aborts = {
    restart: (ctx, write) => ctx.step('write', write),
    timeout: (ctx, write) => ctx.step('write', write, { timeout: 1_000 }).catch(() => {}),
    race: (ctx, write) => ctx.race([ctx.step('write', write), ctx.sleep('deadline', 1_000)])
  }
  for (const kind of ['receive', 'handle']) {
    for (const [name, run] of Object.entries(aborts)) {
      it(`is not overtaken by the next job of its key after a ${name} (${kind})`, async () => {
        await using kit = await jobsMesh({ voters: 1, workers: 2 })
        const written: number[] = []
        const work = ({ data }, ctx) => data && run(ctx, () => kit.mesh.sleep(data).then(() => written.push(data)))
        for (const node of kit.workers) await node.agent('worker', { [kind]: { work } })
        // With both workers in use, the next job goes to the idle one.
        for (let i = 0; i < 8; i++) await kit.front.send('worker', 0, { ...REPLICATED, key: `other-${i}` })
        await kit.mesh.advance(2_000)
        for (const ms of [8_000, 100]) {
          await kit.front.send('worker', ms, { ...REPLICATED, key: 'page', onKey: name === 'restart' ? name : 'queue' })
          await kit.mesh.advance(2_000)
        }
        await kit.until(() => written.length === 2)
        assert.deepEqual(written, [8_000, 100])
      })
    }
  }

  it('is not overtaken by the next job of its key while its worker stops', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 2 })
    const written: number[] = []
    const work = ({ data }, ctx) => aborts.race(ctx, () => kit.mesh.sleep(data).then(() => written.push(data)))
    await kit.workers[0].agent('worker', { receive: { work } })
    for (const ms of [8_000, 100]) await kit.front.send('worker', ms, { ...REPLICATED, key: 'page' })
    await kit.mesh.advance(2_000)
    await kit.workers[1].agent('worker', { receive: { work } })
    await kit.mesh.run(kit.workers[0].stop())
    await kit.until(() => written.length === 2)
    assert.deepEqual(written, [8_000, 100])
  })
})
