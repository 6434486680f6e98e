import assert from 'node:assert/strict'
import { MockLanguageModelV4 } from 'ai/test'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import { durable } from '../../src/ai/index.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const LOCAL = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
const WAIT = { timeout: 60_000 }
const JOB = { durable: 'replicated', ...WAIT } as const
const QUOTA = [{ resource: 'tokens' }, { rate: 10_000, per: 86_400_000 }] as const

/** Reports 100 of an estimate of 900, or is refused for a day. */
const receive = ({ data }, ctx) =>
  ctx.step(
    'ask',
    ({ used }) => {
      if (data === 'refused')
        throw Object.assign(new Error('Wait.'), { status: 429, headers: { 'retry-after': '80000' } })
      used({ tokens: 100 })
    },
    { uses: { tokens: 900 } }
  )

needs('git', 'tar').describe('usage and holds beside nodes of 0.4.0 [slow]', function () {
  this.timeout(300_000)
  let released: Pick<typeof current, 'createNode'>

  before(async () => {
    released = await importRelease(releaseRoot(RELEASE_0_4))
  })

  it('count once under an older voter, and keep its data and holds through its upgrade', async () => {
    await using root = await temporaryFolder()
    await using node = await current.createNode(LOCAL)
    const voter = { ...LOCAL, bootstrap: node.multiaddrs, controlPlane: { expect: 1 }, dataDir: root.path }
    const usage = { inputTokens: { total: 40 }, outputTokens: { total: 10 } }
    const model = new MockLanguageModelV4({ doGenerate: { content: [], finishReason: { unified: 'stop' }, usage } })
    const chat = async (_, ctx) =>
      void (await durable(ctx).generateText({ model, prompt: 'Tea?', maxOutputTokens: 1e6 }))
    const agent = await node.agent('worker', { receive: { work: receive, chat } })
    const run = async (id, type) => {
      await agent.send('worker', id, { ...JOB, id, type, budget: { tokens: 1_000 } })
      await node.jobs.result('worker', id, WAIT)
    }
    const usageOf = async (id) => (await node.jobs.get('worker', id, WAIT))!.usage!.tokens
    {
      await using _ = await released.createNode(voter)
      await node.jobs.limit(...QUOTA)
      await run('before', 'work')
      await run('chat', 'chat')
      await agent.send('worker', 'refused', { ...JOB, type: 'work', tenant: 'acme' })
      await until('the hold', async () => (await node.jobs.limits(WAIT))[0]!.heldUntil !== undefined)
      await assert.rejects(node.jobs.liftHolds({ resource: 'tokens' }), { code: 'ERR_UNSUPPORTED', message: /0\.5\.0/ })
    }
    {
      await using _ = await current.createNode(voter)
      assert.partialDeepStrictEqual(await node.jobs.limits(WAIT), [{ used: 150, holds: [{ tenant: '*' }] }])
      // It is the probe of the old hold.
      await run('after', 'work')
    }
    await using _ = await current.createNode(voter)
    const [{ used, holds }] = await node.jobs.limits(WAIT)
    assert.deepEqual([await usageOf('before'), await usageOf('chat'), await usageOf('after')], [100, 50, 100])
    assert.deepEqual([used, holds], [250, undefined])
  })

  it("count an older worker's calls once, and keep its holds by tenant", async () => {
    await using root = await temporaryFolder()
    await using voter = await current.createNode({ ...LOCAL, controlPlane: { expect: 1 }, dataDir: root.path })
    await using old = await released.createNode({ ...LOCAL, bootstrap: voter.multiaddrs })
    const agent = await old.agent('worker', { receive })
    await old.jobs.limit(...QUOTA)
    await agent.send('worker', 'refused', { ...JOB, tenant: 'acme' })
    await until('the hold', async () => (await old.jobs.limits(WAIT))[0]!.heldUntil !== undefined)
    const { id } = await agent.send('worker', 'served', { ...JOB, tenant: 'globex' })
    await old.jobs.result('worker', id, WAIT)
    assert.deepEqual((await old.jobs.get('worker', id, WAIT))!.usage, { tokens: 100 })
    assert.partialDeepStrictEqual(await voter.jobs.limits(WAIT), [{ used: 100, holds: [{ tenant: 'acme' }] }])
  })
})
