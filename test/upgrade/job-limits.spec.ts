import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { RELEASE_0_3, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'

const LOCAL = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
const WAIT = { timeout: 60_000 }
const JOB = { durable: 'replicated', ...WAIT } as const

needs('git', 'tar').describe('tenants and limits beside nodes of 0.3.0 [slow]', function () {
  this.timeout(300_000)
  let released: Pick<typeof current, 'createNode'>

  before(async () => {
    released = await importRelease(releaseRoot(RELEASE_0_3))
  })

  it('are refused while a voter is older, without harm to the plain jobs beside them', async () => {
    for (const releases of [[released], [current, current, released]]) {
      await using cleanup = new AsyncDisposableStack()
      const root = cleanup.use(await temporaryFolder())
      const node = await current.createNode(LOCAL)
      const start = (release, i) => {
        const voter = { controlPlane: { expect: releases.length }, dataDir: `${root.path}/${i}` }
        return release.createNode({ ...LOCAL, bootstrap: node.multiaddrs, ...voter })
      }
      for (const voter of await Promise.all(releases.map(start))) cleanup.use(voter)
      cleanup.use(node)
      const agent = await node.agent('worker', { receive: () => 'done' })
      const tooOld = { code: 'ERR_UNSUPPORTED', message: /0\.4\.0 or later on every voter/ }
      const [plain] = await Promise.all([
        agent.send('worker', 1, JOB),
        assert.rejects(agent.send('worker', 2, { ...JOB, tenant: 'acme' }), tooOld),
        agent.send('worker', 3, JOB)
      ])
      assert.equal(await node.jobs.result('worker', plain.id, WAIT), 'done')
      await assert.rejects(node.jobs.limit({ agent: 'worker' }, { concurrency: 1 }), tooOld)
      await assert.rejects(node.jobs.schedule('tick', { agent: 'worker', cron: '0 0 * * *', tenant: 'acme' }), tooOld)
    }
  })

  it('hold for an older worker and its children, and survive a restart of the voter', async () => {
    await using root = await temporaryFolder()
    await using old = await released.createNode(LOCAL)
    const joined = { ...LOCAL, bootstrap: old.multiaddrs }
    const startVoter = () => current.createNode({ ...joined, controlPlane: { expect: 1 }, dataDir: root.path })
    await using client = await current.createNode(joined)
    const front = await client.agent('front')
    const ids: string[] = []
    {
      await using _ = await startVoter()
      await client.jobs.limit({ agent: 'worker', tenant: '*' }, { concurrency: 1 })
      for (const data of ['parent', 'leaf', 'leaf'])
        ids.push((await front.send('worker', data, { ...JOB, tenant: 'acme' })).id)
    }
    await using _ = await startVoter()
    let [running, peak] = [0, 0]
    const receive = async ({ data }, ctx) => {
      if (data === 'parent') return ctx.child('child', 'worker', 'leaf')
      peak = Math.max(peak, ++running)
      await delay(100)
      running--
    }
    ;(await old.agent('worker')).receive(receive, { concurrency: 8 })
    for (const id of ids) await client.jobs.result('worker', id, WAIT)
    assert.deepEqual([peak, (await Array.fromAsync(client.jobs.list({ tenant: 'acme' }))).length], [1, 4])
  })
})
