import assert from 'node:assert/strict'
import { hang, replayMesh } from './kit.ts'

for (const kind of ['receive', 'handle']) {
  describe(`the handover of a ${kind} handler`, () => {
    it('keeps a fallback, and replays the fields of the error', async () => {
      await using kit = await replayMesh({ a: 1 }, kind)
      const caught: Error[] = []
      await kit.start(async (_, { step }) => {
        const text = await step('a').catch((error) => caught.push(error) && step('b'))
        return [await step(`save ${text}`, { name: 'save', ms: 200 }), await step(`mail ${text}`, { name: 'mail' })]
      })
      await kit.deployDuring('save b')
      assert.deepEqual(await kit.result(), ['save b', 'mail b'])
      assert.deepEqual(kit.calls, ['a', 'b', 'save b', 'mail b'])
      assert.deepEqual(caught[1], caught[0])
    })

    it('does not let a timer beat a stored value while the steps are loaded', async () => {
      await using kit = await replayMesh({}, kind)
      await kit.start(async (ctx, { step, child }) => {
        const timer = kit.mesh.sleep(ctx.attempt === 1 ? 1_000 : 1)
        return [await Promise.race([step('a'), timer]), await child('slow', { ms: 200 })]
      })
      await kit.deployDuring('slow')
      assert.deepEqual(await kit.result(), ['a', 'slow'])
    })

    it('releases its locks', async () => {
      await using kit = await replayMesh({}, kind)
      const group = await kit.mesh.nodes[1]!.consensus('control-plane')
      await kit.start(async (_, { child }) => {
        await using _lock = await group.lock('account')
        return await child('a', { ms: 500 })
      })
      await kit.deployDuring('a')
      assert.equal(await kit.result(), 'a')
    })

    it('ignores a timeout that expires only because a call waits for the next worker', async () => {
      await using kit = await replayMesh({}, kind)
      await kit.start(async (ctx, { step }) => {
        const long = step('long', { ms: 2_000 })
        await step('a', { ms: 200 })
        return (await Promise.race([step('check'), kit.mesh.sleep(500)])) ? long : ctx.term('The check timed out.')
      })
      await kit.deployDuring('a')
      assert.deepEqual([await kit.result(), kit.calls], ['long', ['long', 'a', 'check']])
    })

    it('loses no call that the handler starts just before it returns', async () => {
      await using kit = await replayMesh({}, kind)
      await kit.start(async (_, { step }) => {
        await step('a', { ms: 200 })
        void step('audit')
        for (let i = 0; i < 20; i++) await null
      })
      await kit.deployDuring('a')
      await kit.result()
      assert.deepEqual(kit.calls, ['a', 'audit'])
    })

    it('aborts the signal, runs no catch block and leaves no rejection unhandled', async () => {
      await using kit = await replayMesh({}, kind)
      const seen: string[] = []
      await kit.start(async (ctx, { child }) => {
        if (ctx.attempt === 1) ctx.signal.addEventListener('abort', () => seen.push('abort'))
        const branch = (item) => child(item, { ms: 1_000 }).finally(() => seen.push(`${item} ${ctx.attempt}`))
        const [a, b] = [branch('a'), branch('b')]
        return [await a, await b]
      })
      await kit.deployDuring('b')
      assert.deepEqual(await kit.result(), ['a', 'b'])
      assert.deepEqual(seen.toSorted(), ['a 2', 'abort', 'b 2'])
    })
  })
}

describe('an interruption', () => {
  it('keeps the values of parallel branches apart after a caught error', async () => {
    await using kit = await replayMesh({ 'read 10': 1 })
    await kit.start(async (_, { step }) => {
      const branch = async (ms) => [
        await step(`read ${ms}`, { name: 'ask', ms }).catch(() => 'none'),
        await step(`sum ${ms}`, { name: 'ask' })
      ]
      const values = await Promise.all([100, 10].map(branch))
      return [...values.flat(), await step('slow', { ms: 200 }), await step('last')]
    })
    await kit.deployDuring('slow')
    assert.deepEqual(await kit.result(), ['read 100', 'sum 100', 'none', 'sum 10', 'slow', 'last'])
    assert.equal(kit.calls.length, 6)
  })

  for (const limit of ['a timer', 'its timeout'])
    it(`does not let a child win that has lost against ${limit}`, async () => {
      await using kit = await replayMesh()
      await kit.start(async (_, { step, child }) => {
        const winner = await (limit === 'a timer'
          ? Promise.race([child('a', { ms: 500 }), kit.mesh.sleep(200).then(() => 'late')])
          : child('a', { ms: 500, timeout: 200 }).catch(() => 'late'))
        return [await step(winner, { ms: 1_000 }), await step('last')]
      })
      await kit.deployDuring('late')
      assert.deepEqual([await kit.result(), kit.calls.length], [['late', 'last'], 3])
    })

  it('keeps the win of a deadline that began before an earlier step', async () => {
    await using kit = await replayMesh()
    await kit.start(async (_, { step }) => {
      const deadline = kit.mesh.sleep(2_200).then(() => 'late')
      await step('prepare', { ms: 2_000 })
      const winner = await Promise.race([step('answer', { ms: 500 }), deadline])
      return [await step(winner, { ms: 1_000 }), await step('last')]
    })
    await kit.deployDuring('late')
    assert.deepEqual(await kit.result(), ['late', 'last'])
  })

  it('lets the child win that has ended first while no worker had the parent', async () => {
    await using kit = await replayMesh()
    await kit.start(async (ctx, { child }) => {
      if (ctx.attempt > 1) await kit.mesh.sleep(1_000)
      return Promise.race([child('slow', { ms: 600 }), child('fast', { ms: 300 })])
    })
    await kit.deployDuring('fast')
    assert.equal(await kit.result(), 'fast')
  })

  it('does not replay an error before the handler has attached its catch', async () => {
    await using kit = await replayMesh({ a: 1 })
    await kit.start(async (_, { step }) => {
      const pending = step('a', { ms: 500 }).then(String)
      await kit.mesh.sleep(200)
      return [await pending.catch(() => step('b', { ms: 200 })), await step('last')]
    })
    await kit.deployDuring('b')
    assert.deepEqual(await kit.result(), ['b', 'last'])
  })

  it('does not let an error overtake the call that waited for the next worker', async () => {
    await using kit = await replayMesh({ enrich: 1 })
    const seen: string[] = []
    await kit.start(async (ctx, { step }) => {
      const note = (text) => seen.push(`${text} ${ctx.attempt}`)
      const pending = step('enrich', { ms: 1_000 }).catch(() => note('error'))
      await step('a', { ms: 200 })
      note(await step('b', { ms: 200 }))
      await pending
      await step('slow', { ms: 200 }).then(() => step('last'))
    })
    await kit.deployDuring('a')
    await kit.deployDuring('slow')
    await kit.result()
    assert.deepEqual(seen, ['b 2', 'error 2', 'b 3', 'error 3'])
    assert.deepEqual(kit.calls, ['enrich', 'a', 'b', 'slow', 'last'])
  })

  it('lets a branch finish that has outlived its outer step', async () => {
    await using kit = await replayMesh({ car: 1 })
    await kit.start(async (ctx, { step, child }) => {
      const book = () => Promise.all([step('car'), step('reserve', { ms: 500 }).then(() => step('confirm'))])
      await ctx.step('book', book).catch(() => child('slow', { ms: 1_000 }))
    })
    await kit.deployDuring('slow')
    await kit.result()
    assert.deepEqual(kit.calls, ['car', 'reserve', 'slow', 'confirm'])
  })

  it('waits for an exactly-once job that has committed', async () => {
    await using kit = await replayMesh()
    const once = { delivery: 'exactly-once' }
    const handler = async (ctx, { step }) => {
      await step('a', { ms: 200 })
      await ctx.commit([{ type: 'put', key: 'k', value: 1 }])
      return step('ship', { ms: 1_000 })
    }
    await kit.start(handler, once, once)
    await kit.until(() => kit.calls.length === 1)
    await kit.mesh.nodes[1]!.stop()
    assert.equal(await kit.result(5_000), 'ship')
  })

  it("of the leader does not change the error of a child's timeout", async () => {
    await using kit = await replayMesh()
    const codes: string[] = []
    await kit.start((_, { child }) => child('a', { ms: 5_000, timeout: 1_000 }).catch(({ code }) => codes.push(code)))
    await kit.mesh.advance(300)
    await kit.mesh.crash(0)
    await kit.until(() => codes.length === 1)
    assert.deepEqual(codes, ['ERR_TIMEOUT'])
  })

  it('does not add up the time between calls that restart maxDuration', async () => {
    await using kit = await replayMesh()
    const handler = async (_, { child }) => {
      for (const item of ['a', 'b', 'c', 'd']) await kit.mesh.sleep(400).then(() => child(item, { ms: 200 }))
    }
    await kit.start(handler, { maxRetries: 0 }, { maxDuration: 1_000 })
    await kit.deployDuring('d')
    await kit.result()
    assert.equal((await kit.record()).attempts, 2)
  })

  it('does not add up the time between steps for the default maxDuration [slow]', async () => {
    await using kit = await replayMesh()
    const handler = async (ctx, { step }) => {
      for (const item of ['a', 'b'])
        await kit.mesh.sleep(ctx.attempt > 1 ? 16 * 60_000 : 1).then(() => step(item, { ms: 200 }))
      return step('last')
    }
    await kit.start(handler, { maxRetries: 0 })
    await kit.deployDuring('b')
    assert.equal(await kit.result(3_600_000), 'last')
  })

  it('gives a client each token once, with the name of its step', async () => {
    await using kit = await replayMesh()
    await kit.start(async (ctx) => {
      ctx.progress('start')
      for (const name of ['a', 'b', 'c'])
        await ctx.step(name, async () => {
          for (const i of [1, 2]) ctx.progress(await kit.pay(name + i, 100))
        })
    })
    await kit.deployDuring('b1')
    const updates = await Array.fromAsync(kit.jobs.watch('worker', 'job'))
    const shown = updates.filter(({ attempt }) => attempt === 2).map(({ step = '', progress }) => `${step}:${progress}`)
    assert.deepEqual(shown, [':start', 'a:a1', 'a:a2', 'b:b1', 'b:b2', 'c:c1', 'c:c2'])
    assert.equal(kit.calls.length, 6)
  })

  it('by a crash does not end a job that has started within its ttl', async () => {
    await using kit = await replayMesh()
    await kit.start((ctx) => hang(ctx.signal), { ttl: 2_000 })
    await kit.mesh.advance(3_000)
    await kit.mesh.crash(1)
    await kit.mesh.advance(20_000)
    await kit.mesh.nodes[0]!.agent('worker', { receive: { work: () => 'done' } })
    assert.equal(await kit.result(), 'done')
  })

  it('returns a Buffer, a cut emoji and a result object as the first attempt got them', async () => {
    await using kit = await replayMesh()
    const seen: unknown[] = []
    class Reply {
      audio = Buffer.from('tea')
      text = 'a😀'.slice(0, 2)
    }
    await kit.start(async (ctx, { child }) => {
      seen.push(await ctx.step('ask', () => new Reply()))
      await child('slow', { ms: 200 })
    })
    await kit.deployDuring('slow')
    await kit.result()
    assert.deepEqual(seen, Array(2).fill({ audio: Buffer.from('tea'), text: 'a\ufffd' }))
  })
})

describe('the progress of an outer step', () => {
  it('leaves out the failed calls of a nested step with retries when it is replayed', async () => {
    await using kit = await replayMesh({ flaky: 1 })
    await kit.start(async (ctx) => {
      const inner = async () => {
        await ctx.step('stream', () => ctx.progress('token'))
        await kit.pay('flaky')
      }
      await ctx.step('outer', async () => {
        await kit.pay('own', 200)
        await ctx.step('inner', inner, { retries: 1 })
      })
      if (ctx.attempt === 1) ctx.postpone(0)
    })
    await kit.result()
    const updates = await Array.fromAsync(kit.jobs.watch('worker', 'job'))
    assert.deepEqual(
      updates.flatMap(({ attempt, progress }) => (attempt === 2 && progress) || []),
      ['token']
    )
  })
})

describe('changed code', () => {
  it('has the stored steps that it does not reach in the record and in an event', async () => {
    await using kit = await replayMesh()
    const version =
      (name) =>
      async (_, { step, child }) => [await step(name), await child('slow', { ms: 200 })]
    await kit.start(version('plan'))
    await kit.deployDuring('slow', version('outline'))
    await kit.result()
    assert.deepEqual((await kit.record()).unreachedSteps, ['plan'])
    assert.partialDeepStrictEqual(kit.eventsOf('job-steps-unreached'), [{ id: 'job', steps: ['plan'] }])
  })

  it('is reported while it waits if the names of its steps differ in each attempt', async () => {
    await using kit = await replayMesh({}, 'receive', { replays: true })
    let runs = 0
    await kit.start(async (ctx) => {
      const answer = await ctx.step(`model ${++runs}`, () => runs)
      await ctx.sleep(`tool ${answer}`, 60_000)
    })
    await kit.until(() => kit.eventsOf('job-steps-unreached').length > 0)
    assert.partialDeepStrictEqual(kit.eventsOf('job-steps-unreached'), [{ id: 'job', steps: ['model 1'] }])
  })

  it('is reported if it passes other data to a finished or a running child', async () => {
    await using kit = await replayMesh()
    const version =
      (n) =>
      async (_, { child }) => [
        await child('same'),
        await child(`a${n}`, { name: 'finished' }),
        await child(`b${n}`, { name: 'running', ms: 500 })
      ]
    await kit.start(version(1))
    await kit.deployDuring('b1', version(2))
    await kit.result()
    assert.deepEqual(
      kit.eventsOf('job-child-mismatch').map(({ step }) => step),
      ['finished', 'running']
    )
  })
})

describe('steps that a successful handler has not awaited', () => {
  it('finish if it has only just started them, and are reported otherwise', async () => {
    await using kit = await replayMesh()
    await kit.start(async (ctx, { step }) => {
      void ctx.step('forgotten', ({ signal }) => hang(signal))
      await step('awaited')
      for (const guest of ['a', 'b']) void step(guest, { ms: 100 })
    })
    await kit.result(5_000)
    assert.deepEqual(
      (await kit.record()).steps!.map(({ value }) => value),
      ['awaited', 'a', 'b']
    )
    assert.match(kit.eventsOf('job-result-dropped')[0].message, /"forgotten"/)
  })

  it('are reported if they fail', async () => {
    await using kit = await replayMesh({ mail: 1 })
    await kit.start((_, { step }) => void step('mail', { ms: 100 }))
    await kit.result()
    assert.match(kit.eventsOf('job-result-dropped')[0].message, /"mail".*mail is down/)
  })
})
