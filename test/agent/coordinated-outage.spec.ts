import assert from 'node:assert/strict'
import type { Context } from '../../src/index.ts'
import { jobsMesh, REPLICATED } from '../jobs/kit.ts'

const SENDS = {
  'an exactly-once message': { delivery: 'exactly-once' },
  'an at-least-once message': { delivery: 'at-least-once' },
  'a replicated job': REPLICATED,
  'an exactly-once job': { ...REPLICATED, delivery: 'exactly-once' }
} as const

/** A worker whose handler needs `workMs` between its read and its commit. */
async function fixture(workMs: number, maxDuration = 600_000) {
  const kit = await jobsMesh()
  const { mesh } = kit
  const worker = mesh.nodes[4]!
  const seen = { runs: 0, errors: [] as string[] }
  const add = async (_: unknown, ctx: Context): Promise<void> => {
    seen.runs++
    const total = (await ctx.state.get('total')) ?? 0
    await mesh.sleep(workMs)
    await ctx.commit([{ type: 'put', key: 'total', value: total + 1 }]).catch((error: { code: string }) => {
      seen.errors.push(error.code)
      throw error
    })
  }
  const ledger = await worker.agent('ledger', {
    coordinated: true,
    receive: { add: [add, { maxDuration }] },
    handle: { ask: add }
  })
  // Wait for a leader.
  await ledger.state.get('total')
  const outage = async (ms: number): Promise<void> => {
    await kit.until(async () => seen.runs === 1)
    await mesh.advance(200)
    mesh.partition([0], [1], [2, 3, 4])
    await mesh.advance(ms)
    mesh.heal()
  }
  return { kit, ledger, seen, outage }
}

describe('a coordinated agent without a majority', () => {
  for (const [what, options] of Object.entries(SENDS)) {
    for (const [when, workMs] of [
      ['during', 2_000],
      ['after', 50_000]
    ] as const) {
      it(`runs ${what} once if it commits ${when} the outage`, async () => {
        const { kit, ledger, seen, outage } = await fixture(workMs)
        await using _ = kit
        const sent = kit.front.send('ledger', 1, { ...options, type: 'add', maxRetries: 0 })
        await outage(20_000)
        await (await sent).settled
        assert.deepEqual([seen.runs, seen.errors, await ledger.state.get('total')], [1, [], 1])
        assert.equal(kit.events.filter(({ kind }) => kind === 'state-stalled').length, when === 'during' ? 1 : 0)
      })
    }
  }

  it("lets a request's commit wait within the request's timeout", async () => {
    const { kit, ledger, outage } = await fixture(2_000)
    await using _ = kit
    const asked = kit.front.request('ledger', 1, { type: 'ask', timeout: 120_000 })
    await outage(20_000)
    await asked
    assert.equal(await ledger.state.get('total'), 1)
  })

  it('runs an exactly-once job of a request handler once', async () => {
    const { kit, ledger, seen, outage } = await fixture(2_000)
    await using _ = kit
    const sent = kit.front.send('ledger', 1, { ...SENDS['an exactly-once job'], type: 'ask', maxRetries: 0 })
    await outage(20_000)
    await (await sent).settled
    assert.deepEqual([seen.runs, seen.errors, await ledger.state.get('total')], [1, [], 1])
  })

  it('fails the commit when the run exceeds its maxDuration', async () => {
    const { kit, seen, outage } = await fixture(2_000, 12_000)
    await using _ = kit
    const failed = assert.rejects(kit.front.send('ledger', 1, { delivery: 'exactly-once', type: 'add', maxRetries: 0 }))
    await outage(13_000)
    assert.deepEqual(seen.errors, ['ERR_COORDINATION_TIMEOUT'])
    await failed
  })
})
