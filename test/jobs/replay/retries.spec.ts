import assert from 'node:assert/strict'
import { hang, replayMesh } from './kit.ts'

const valuesOf = (outcomes) => outcomes.map(({ value }) => value ?? assert.fail('Some items have failed.'))

for (const kind of ['step', 'child']) {
  describe(`a failed ${kind} in a retry`, () => {
    /** The job fails once, and succeeds after one `retry()`. */
    const retried = async (failures, handler) => {
      await using kit = await replayMesh(failures)
      await kit.start((ctx, calls) => handler(calls[kind], ctx), { maxRetries: 0 })
      await assert.rejects(kit.result())
      await kit.mesh.advance(500)
      assert.ok(await kit.jobs.retry('worker', 'job'))
      const result = await kit.result()
      await kit.mesh.advance(500)
      return { result, calls: kit.calls, warnings: kit.eventsOf('job-step-retried') }
    }

    it('runs again if the handler wraps its error', async () => {
      await using kit = await replayMesh({ a: 2 })
      await kit.start((ctx, calls) =>
        calls[kind]('a').catch((cause) => Promise.reject(new Error('wrapped', ctx.attempt === 1 ? { cause } : {})))
      )
      assert.deepEqual([await kit.result(), kit.calls], ['a', ['a', 'a', 'a']])
    })

    it('runs again after a postponement, also if a step has logged the error', async () => {
      await using kit = await replayMesh({ a: 4 })
      await kit.start((ctx, calls) =>
        calls[kind]('a').catch(async () => {
          if (ctx.attempt > 1) await calls.step('log')
          ctx.postpone(10)
        })
      )
      assert.deepEqual([await kit.result(), kit.calls], ['a', ['a', 'a', 'log', 'a', 'a', 'a']])
    })

    it('runs again with all others that have failed at the same time', async () => {
      const items = Array.from({ length: 20 }, (_, i) => `item-${i}`)
      const failures = Object.fromEntries(items.map((item) => [item, 1]))
      const { result, calls } = await retried(failures, (call) =>
        Promise.all(items.map((item) => call(item, { ms: 50 })))
      )
      assert.deepEqual([result, calls.length], [items, 40])
    })

    it('runs again if it fails after its handler has', async () => {
      const { calls } = await retried({ a: 1, b: 1 }, (call) =>
        Promise.all([call('a', { ms: 10 }), call('b', { ms: 200 })])
      )
      assert.deepEqual(calls.toSorted(), ['a', 'a', 'b', 'b'])
    })

    it('runs again if it fails after its outer step has', async () => {
      const { calls } = await retried({ a: 1, b: 1 }, (call, ctx) =>
        ctx.step('outer', () => Promise.all([call('a', { ms: 10 }), call('b', { ms: 200 })]))
      )
      assert.deepEqual(calls.toSorted(), ['a', 'a', 'b', 'b'])
    })

    it('runs again if the handler collects errors and throws', async () => {
      const { result, calls } = await retried({ a: 1, c: 1 }, (call) =>
        Promise.allSettled(['a', 'b', 'c'].map((item) => call(item, { name: 'ask' }))).then(valuesOf)
      )
      assert.deepEqual([result.join(''), calls.toSorted().join('')], ['abc', 'aabcc'])
    })

    it('runs again with all others if the handler collects errors under a limiter', async () => {
      const { calls } = await retried({ a: 1, c: 1, e: 1 }, async (call) => {
        const items = ['a', 'b', 'c', 'd', 'e', 'f'].values()
        const lane = () => Array.fromAsync(items, (item) => Promise.allSettled([call(item, { ms: 50 })]))
        return valuesOf((await Promise.all([lane(), lane()])).flat(2))
      })
      assert.equal(calls.toSorted().join(''), 'aabccdeef')
    })

    it('stays failed after a postponement if an outer step holds it and its fallback', async () => {
      await using kit = await replayMesh({ a: 1 })
      await kit.start(async (ctx, calls) => {
        const text = await ctx.step('text', () => calls[kind]('a').catch(() => calls[kind]('b')))
        return ctx.attempt < 3 ? ctx.postpone(10) : text
      })
      assert.deepEqual([await kit.result(), kit.calls], ['b', ['a', 'b']])
    })

    it('runs again, and alone, if a slower branch has since made the same call', async () => {
      const { result, calls } = await retried({ 'sum 10': 1 }, (call) => {
        const branch = async (ms) =>
          (await call(`read ${ms}`, { name: 'read', ms })) && call(`sum ${ms}`, { name: 'sum' })
        return Promise.allSettled([10, 300].map(branch)).then(valuesOf)
      })
      assert.deepEqual(result, ['sum 10', 'sum 300'])
      assert.deepEqual(calls.slice(2), ['sum 10', 'sum 300', 'sum 10'])
    })

    it('stays failed after a fallback, however often a later call fails', async () => {
      await using kit = await replayMesh({ a: 1, mail: 5 })
      await kit.start(async (_, calls) => [
        await calls[kind]('a').catch(() => calls[kind]('b')),
        await calls.step('mail')
      ])
      await assert.rejects(kit.result(), /mail is down/)
      await kit.jobs.retry('worker', 'job')
      assert.deepEqual(await kit.result(), ['b', 'mail'])
      assert.deepEqual(kit.calls, ['a', 'b', ...Array(6).fill('mail')])
    })

    it('runs again if its fallback keeps failing', async () => {
      await using kit = await replayMesh({ a: 1, b: 99 })
      await kit.start((_, calls) => calls[kind]('a').catch(() => calls.step('b')))
      assert.deepEqual([await kit.result(), kit.calls], ['a', ['a', 'b', 'b', 'a']])
    })

    // A child is also recognised by its data.
    for (const names of kind === 'child' ? ['one name', 'numbered names'] : ['one name'])
      it(`stays failed once a loop with ${names} has repeated it with success`, async () => {
        await using kit = await replayMesh({ a: 2 })
        await kit.start(async (ctx, calls) => {
          const nameOf = (i) => (names === 'one name' ? 'pay' : `pay-${i}`)
          for (let i = 1; !(await calls[kind]('a', { name: nameOf(i) }).catch(() => false)); i++)
            await kit.mesh.sleep(10)
          if (ctx.attempt < 3) return ctx.postpone(10)
          assert.ok(ctx.attempt > 4)
        })
        await kit.result()
        assert.deepEqual(kit.calls, ['a', 'a', 'a'])
      })

    it('runs once for a loop that has used up its tries', async () => {
      const { calls } = await retried({ a: 3 }, (call) =>
        call('a', { name: 'first' })
          .catch(() => call('a', { name: 'second' }))
          .catch(() => call('a', { name: 'third' }))
      )
      assert.equal(calls.length, 4)
    })

    it('runs again after a clean-up, with a warning', async () => {
      const { calls, warnings } = await retried({ charge: 1 }, (call) =>
        call('charge').catch(async (error) => (await call('release')) && Promise.reject(error))
      )
      assert.deepEqual(calls, ['charge', 'release', 'charge'])
      assert.partialDeepStrictEqual(warnings, [{ id: 'job', step: 'charge', later: 'release' }])
    })
  })
}

describe('a retry', () => {
  it('warns of a hidden error also if the handler leaves a later step open in each attempt', async () => {
    await using kit = await replayMesh({ a: 1 })
    await kit.start(async (ctx, { step }) => {
      await step('a', { name: 'ask' }).catch(() => step('b', { name: 'ask' }))
      ctx.step('slow', () => kit.mesh.sleep(3_600_000)).catch(() => {})
      await step('clean up')
      throw new Error('The first try has failed.')
    })
    await assert.rejects(kit.result(600_000))
    assert.partialDeepStrictEqual(kit.eventsOf('job-step-ambiguous'), [{ step: 'ask' }])
  })

  it('warns if one name hides a failed item from it, and runs the item once the handler throws its error', async () => {
    await using kit = await replayMesh({ a: 1 })
    const collecting =
      (errorOf) =>
      async (_, { step }) => {
        const errors: unknown[] = []
        const values: unknown[] = []
        for (const item of ['a', 'b'])
          values.push(await step(item, { name: 'ask' }).catch((error) => errors.push(error)))
        if (errors.length > 0) throw errorOf(errors)
        return values
      }
    await kit.start(collecting(() => new Error('Some items have failed.')))
    await assert.rejects(kit.result())
    assert.partialDeepStrictEqual(kit.eventsOf('job-step-ambiguous'), [{ step: 'ask' }])
    await kit.deploy(collecting((errors) => new AggregateError(errors)))
    await kit.jobs.retry('worker', 'job')
    assert.deepEqual(await kit.result(), ['a', 'b'])
  })

  it('after the time limit does not replay the errors of a loop until that limit again', async () => {
    await using kit = await replayMesh({ a: 4 })
    const handler = async (ctx, { step }) => {
      while (!ctx.signal.aborted && !(await step('a').catch(() => false))) await kit.mesh.sleep(300)
    }
    await kit.start(handler, { maxRetries: 1 }, { maxDuration: 1_000 })
    await kit.result()
    assert.equal(kit.calls.length, 5)
  })

  it('that ends before it has replayed a loop does not forget the success of that loop', async () => {
    await using kit = await replayMesh({ a: 1, b: 2 })
    await kit.start((ctx, { step }) => {
      const loop = step('a').catch(() => kit.mesh.sleep(100).then(() => step('a')))
      return Promise.all([loop, step('b', { ms: ctx.attempt === 1 ? 500 : 10 })])
    })
    await kit.result()
    assert.deepEqual(kit.calls, ['a', 'b', 'a', 'b', 'b'])
  })

  it('runs each nested step that has failed, and warns of a nested clean-up', async () => {
    await using kit = await replayMesh({ a: 1, b: 1 })
    await kit.start((ctx, { step }) =>
      ctx
        .step('outer', () =>
          step('a')
            .finally(() => step('close'))
            .then(() => step('b'))
        )
        .catch(() => ctx.postpone(10))
    )
    assert.deepEqual([await kit.result(5_000), kit.calls], ['b', ['a', 'close', 'a', 'b', 'b']])
    assert.partialDeepStrictEqual(kit.eventsOf('job-step-retried'), [{ step: 'outer/a', later: 'outer/close' }])
  })

  it('after the time limit keeps a fallback', async () => {
    await using kit = await replayMesh({ a: 1 })
    const handler = async (ctx, { step }) => {
      const text = await step('a').catch(() => step('b'))
      return ctx.attempt < 4 ? hang(ctx.signal) : text
    }
    await kit.start(handler, {}, { maxDuration: 500 })
    assert.deepEqual([await kit.result(), kit.calls], ['b', ['a', 'b']])
  })

  it('waits two minutes for the running steps, and then aborts them', async () => {
    await using kit = await replayMesh()
    const since = kit.mesh.now
    await kit.start((ctx, { step }) => {
      const slow = step('slow', { ms: 100_000 })
      if (ctx.attempt > 1) return slow
      return Promise.race([ctx.step('hangs', ({ signal }) => hang(signal)), kit.mesh.sleep(5_000).then(assert.fail)])
    })
    assert.deepEqual([await kit.result(), kit.calls], ['slow', ['slow']])
    assert.equal(Math.round((kit.mesh.now - since) / 5_000), 25)
    assert.match(kit.eventsOf('job-result-dropped')[0].message, /"hangs"/)
  })
})

describe('a race against a timer in a retry', () => {
  /**
   * The step `a` fails beside a branch that has two races. A deployment interrupts that branch after `racesBefore` of them,
   * and the replay calls `a` after `delay` ms. The handler then throws the error of `a`.
   */
  async function winners(racesBefore: number, delay: number) {
    await using kit = await replayMesh({ a: 1 })
    const { mesh } = kit
    let runs = 0
    await kit.start(async (_, { step }) => {
      const run = ++runs
      const racing = async () => {
        await mesh.sleep(100)
        await step('b')
        const values: string[] = []
        for (const n of [0, 1]) {
          if (run === 1 && n === racesBefore) await mesh.sleep(3_000)
          const value = await Promise.race([step(`slow-${n}`, { ms: 1_000 }), mesh.sleep(150)])
          values.push(value ?? (await step(`fallback-${n}`)))
        }
        return values
      }
      const failing = run === 2 && delay > 0 ? mesh.sleep(delay).then(() => step('a')) : step('a')
      // A stored race is reached only after as many calls as before, so this one makes up for the late `a`.
      if (run > 1) await step('c')
      const raced = racing()
      await Promise.allSettled([failing, raced])
      await failing
      return raced
    })
    await mesh.advance(2_000)
    await kit.deploy()
    const result = await kit.result(50_000)
    assert.deepEqual(kit.eventsOf('job-replay-stalled'), [])
    assert.equal(kit.calls.filter((item) => item === 'a').length, 2)
    return result
  }

  it('is decided again if the handler had the error before it', async () => {
    assert.deepEqual(await winners(0, 0), ['slow-0', 'slow-1'])
  })

  it('keeps its winner if a replay has decided it before it got the stored error', async () => {
    assert.deepEqual(await winners(0, 3_000), ['fallback-0', 'fallback-1'])
  })

  it('keeps its winner if it has led that replay to such a race', async () => {
    assert.deepEqual(await winners(1, 3_000), ['fallback-0', 'fallback-1'])
  })
})
