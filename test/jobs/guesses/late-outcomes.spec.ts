import assert from 'node:assert/strict'
import pLimit from 'p-limit'
import { type GuessMesh, inEach, REPLAYED } from './kit.ts'

/** Only the first replay connects slowly. */
const connect = (kit: GuessMesh, ms: number) => kit.io(kit.runs() === 2 ? ms : 50)

/** The first item needs 20 ms of I/O in a replay, because its cache is cold. */
const askBoth = (kit: GuessMesh, ask, isCold = kit.runs() === 2) =>
  ['a', 'b'].map(async (name) => {
    if (name === 'a' && isCold) await kit.io(20)
    return ask(name)
  })

async function check(kit: GuessMesh, expected, calls: string[], resume: () => unknown = () => kit.notify('go')) {
  await kit.pass(5_000)
  await resume()
  assert.deepEqual([await kit.result(600_000).catch(({ code }) => code), kit.calls], [expected, calls])
}

/** A timeout around a helper with one step, beside a branch that connects first. */
const timed =
  (kit: GuessMesh, timeout: number, connectMs: number, fallback) =>
  async (ctx, { step }) => {
    const ask = async () => await step('large', { ms: 200 })
    const [draft] = await Promise.all([
      kit.within(ask(), timeout).then((text) => text ?? fallback(ctx, step)),
      connect(kit, connectMs).then(() => step('log'))
    ])
    await ctx.waitFor('go')
    return draft
  }

describe('a replay whose stored outcomes are late', () => {
  inEach(REPLAYED, 'keeps a stored value when a timeout falls back to a constant', async (kit) => {
    await kit.start(timed(kit, 3_000, 5_000, () => 'template'))
    await check(kit, 'large', ['large', 'log'])
    assert.deepEqual(kit.eventsOf('job-replay-slow'), [])
  })

  inEach(REPLAYED, 'does not block on a limiter that outlives the handler', async (kit) => {
    Object.assign(kit.failures, { a: 1, b: 1 })
    const limit = pLimit(1)
    await kit.start(async (ctx, { step }) => {
      await Promise.allSettled(askBoth(kit, (name) => limit(() => step(name))))
      await ctx.waitFor('go')
      return 'done'
    })
    await check(kit, 'done', ['a', 'b'])
  })

  inEach(REPLAYED, 'runs a long step once when another branch restarts it', async (kit) => {
    await kit.start((ctx, { step }) =>
      Promise.all([
        ctx.step('video', () => ctx.waitFor('go').then(() => step('render', { ms: 90_000 }))),
        ctx.step('text', async () => {
          const logged = connect(kit, 5_000)
            .then(() => step('log'))
            .catch(() => {})
          const draft = await kit.within(step('large', { ms: 200 }).then(String), 3_000)
          if (draft === undefined) return 'gave up'
          await logged
          await ctx.sleep('embargo', 20_000)
          return draft
        })
      ])
    )
    await check(kit, ['render', 'large'], ['large', 'log', 'render'])
  })

  inEach(REPLAYED, 'undoes the fallback for the first error of Promise.all()', async (kit) => {
    Object.assign(kit.failures, { a: 1, b: 1 })
    await kit.start(async (ctx, { step }) => {
      const ask = (name) => step(name).catch(() => Promise.reject(name))
      await Promise.all(askBoth(kit, ask, kit.runs() > 1)).catch((name) =>
        ctx.step(`replace ${name}`, () => kit.pay('book'), { undo: () => kit.pay('release') })
      )
      await ctx.waitFor('go')
    })
    await check(kit, 'ERR_ABORTED', ['a', 'b', 'book', 'release'], kit.cancel)
  })

  inEach(REPLAYED, 'does not fail a handler that has no race', async (kit) => {
    await kit.start((ctx, { step }) =>
      Promise.all([
        kit.io(kit.runs() > 1 ? 15_000 : 50).then(() => step('log')),
        step('draft', { ms: 300 }).then(() => ctx.waitFor('go')),
        kit.io(10_000).then(() => step('remind'))
      ]).then(() => 'done')
    )
    await check(kit, 'done', ['draft', 'log', 'remind'])
  })

  inEach(REPLAYED, 'keeps a stored value when a timeout calls ctx.term()', async (kit) => {
    await kit.start(timed(kit, 3_000, 5_000, (ctx) => ctx.term('too slow')))
    await check(kit, 'large', ['large', 'log'])
  })

  inEach(REPLAYED, 'keeps a stored value against a timeout of one second', async (kit) => {
    await kit.start(timed(kit, 1_000, 1_500, (_, step) => step('small')))
    await check(kit, 'large', ['large', 'log'])
  })

  for (const ms of [0, 1_000])
    inEach(REPLAYED, `frees its key from a fallback that catches every error and pauses for ${ms} ms`, async (kit) => {
      const insist = async (_, step) => {
        for (;;) {
          const draft = await step('small').catch(() => ms > 0 && kit.io(ms))
          if (draft) return draft
        }
      }
      await kit.start(timed(kit, 3_000, 5_000, insist), { key: 'chat' }, { concurrency: 1 })
      await check(kit, 'large', ['large', 'log'])
    })

  inEach(REPLAYED, 'continues with a warning if they are late each time', async (kit) => {
    await kit.start(
      async (ctx, { step }) => {
        await Promise.all([step('large', { ms: 200 }), kit.io(kit.runs() > 1 ? 5_000 : 50).then(() => step('log'))])
        await ctx.waitFor('go')
        return step('publish')
      },
      { maxRetries: 0 }
    )
    await check(kit, 'publish', ['large', 'log', 'publish'])
    assert.deepEqual(
      [kit.runs(), kit.eventsOf('job-replay-slow').map(({ step }) => step.replace('outer/', ''))],
      [4, ['large']]
    )
  })

  inEach(REPLAYED, 'is not assumed if the branches are as quick as before', async (kit) => {
    await kit.start(timed(kit, 3_000, 50, () => 'template'))
    await check(kit, 'large', ['large', 'log'])
    assert.deepEqual([kit.runs(), kit.eventsOf('job-replay-slow')], [2, []])
  })
})
