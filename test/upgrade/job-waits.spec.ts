import assert from 'node:assert/strict'
import { RELEASE_0_3, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const LOCAL = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
const WAIT = { timeout: 60_000 }
const JOB = { durable: 'replicated', id: 'job', ...WAIT } as const

needs('git', 'tar').describe('waits and undo beside nodes of 0.3.0 [slow]', function () {
  this.timeout(300_000)
  let released: Pick<typeof current, 'createNode'>

  before(async () => {
    released = await importRelease(releaseRoot(RELEASE_0_3))
  })

  it('fail with a clear error while a voter is older, whichever voter leads', async () => {
    for (const releases of [[released], [current, current, released]]) {
      await using cleanup = new AsyncDisposableStack()
      const root = cleanup.use(await temporaryFolder())
      const worker = await current.createNode(LOCAL)
      const start = (release, i) => {
        const voter = { controlPlane: { expect: releases.length }, dataDir: `${root.path}/${i}` }
        return release.createNode({ ...LOCAL, bootstrap: worker.multiaddrs, ...voter })
      }
      for (const voter of await Promise.all(releases.map(start))) cleanup.use(voter)
      cleanup.use(worker)
      let isReserved = false
      const agent = await worker.agent('worker', {
        receive: (_, ctx) => {
          const reserve = ctx.step('reserve', () => (isReserved = true), { undo() {} })
          const calls = [ctx.sleep('nap', 1), ctx.waitFor('go'), reserve]
          return Promise.all(calls.map((call) => call.catch(({ code, message }) => `${code} ${message}`)))
        }
      })
      await agent.send('worker', null, JOB)
      const errors = await worker.jobs.result<string[]>('worker', 'job', WAIT)
      errors.push(await worker.jobs.notify('worker', 'job', 'go').catch(({ code, message }) => `${code} ${message}`))
      for (const error of errors) assert.match(error, /^ERR_UNSUPPORTED .* 0\.4\.0 or later on every voter/)
      assert.equal(isReserved, false)
      if (releases.length === 1)
        await assert.rejects(worker.jobs.cancelAll({ waitingFor: 'go' }), { code: 'ERR_UNSUPPORTED' })
    }
  })

  it('keep a job from an older worker, and survive a restart of the voter', async () => {
    await using root = await temporaryFolder()
    await using old = await released.createNode(LOCAL)
    const joined = { ...LOCAL, bootstrap: old.multiaddrs }
    const startVoter = () => current.createNode({ ...joined, controlPlane: { expect: 1 }, dataDir: root.path })
    const effects: string[] = []
    const receive: current.Receiver = async (_, ctx) => {
      await ctx.step('reserve', () => 'seat', { undo: (seat) => effects.push(`release ${seat}`) })
      await ctx.waitFor('go')
    }
    {
      await using _voter = await startVoter()
      await using worker = await current.createNode(joined)
      await (await worker.agent('worker', { receive })).send('worker', null, JOB)
      await until('the job waits', async () => (await old.jobs.get('worker', 'job', WAIT))!.state === 'scheduled')
    }
    await using voter = await startVoter()
    await old.agent('worker', { receive: () => effects.push('forwards') })
    assert.equal(await old.jobs.cancel('worker', 'job', WAIT), true)
    await assert.rejects(voter.jobs.result('worker', 'job', { timeout: 1_500 }), { code: 'ERR_TIMEOUT' })
    await using worker = await current.createNode(joined)
    await worker.agent('worker', { receive })
    await assert.rejects(old.jobs.result('worker', 'job', WAIT), { code: 'ERR_ABORTED' })
    assert.deepEqual(effects, ['release seat'])
  })
})
