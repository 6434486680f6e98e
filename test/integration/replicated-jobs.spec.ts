import assert from 'node:assert/strict'
import { join } from 'node:path'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const JOB = { durable: 'replicated', type: 'work', timeout: 60_000 } as const
const WAIT = { timeout: 60_000 }

describe('replicated jobs on real sockets and disks', () => {
  async function restartVotersWithJobOf(bytes: number): Promise<void> {
    await using folder = await temporaryFolder()
    await using seed = await createNode()
    const bootstrap = seed.multiaddrs
    const startVoters = () =>
      Promise.all(
        [0, 1, 2].map((i) => createNode({ dataDir: join(folder.path, `${i}`), bootstrap, controlPlane: { expect: 3 } }))
      )
    let voters = await startVoters()
    try {
      const data = Buffer.alloc(bytes, 'payload')
      {
        await using submitter = await createNode({ bootstrap })
        const front = await submitter.agent('front')
        await front.send('worker', data, { ...JOB, id: 'large' })
        await front.send('worker', Buffer.from('small'), { ...JOB, id: 'small' })
      }
      await Promise.all(voters.map((voter) => voter.stop()))
      voters = await startVoters()
      await using worker = await createNode({ bootstrap })
      await worker.agent('worker', { handle: { work: ({ data }) => data } })
      assert.equal(Buffer.compare(await seed.jobs.result('worker', 'large', WAIT), data), 0)
      assert.equal(Buffer.from(await seed.jobs.result('worker', 'small', WAIT)).toString(), 'small')
    } finally {
      await Promise.all(voters.map((voter) => voter.stop()))
    }
  }

  it('keeps jobs through a restart of all voters [fast]', () => restartVotersWithJobOf(100_000))

  it('keeps jobs of the largest size through a restart of all voters [slow]', () =>
    restartVotersWithJobOf(16 * 2 ** 20))

  it('runs a recurring schedule on a worker of another node', async () => {
    await using folder = await temporaryFolder()
    await using voter = await createNode({ dataDir: folder.path, controlPlane: { expect: 1 } })
    await using worker = await createNode({ bootstrap: voter.multiaddrs })
    const runs = new Map<string, unknown>()
    await worker.agent('worker', { receive: ({ id, data }) => void runs.set(id, data) })
    await voter.jobs.schedule('tick', { cron: '* * * * * *', agent: 'worker', data: 'tock' })
    await until('two runs', () => runs.size >= 2)
    assert.deepEqual(new Set(runs.values()), new Set(['tock']))
  })

  for (const [name, revision] of [
    ['first', undefined],
    ['second', SECOND_RELEASE]
  ] as const) {
    needs('git', 'tar').it(`gives a worker of the ${name} release at-least-once jobs only [slow]`, async function () {
      this.timeout(240_000)
      const release = await importRelease(releaseRoot(revision))
      await using folder = await temporaryFolder()
      await using voter = await createNode({ dataDir: folder.path, controlPlane: { expect: 1 } })
      await using old = await release.createNode({ bootstrap: voter.multiaddrs.map(String) })
      const { jobs } = voter
      const runs: string[] = []
      await old.agent('worker', {
        receive: ({ id, data }, ctx) => {
          runs.push(`${id} ${data.n}`)
          if (id === 'flaky' && ctx.attempt === 1) throw new Error('once')
          return 'ignored'
        }
      })
      const front = await voter.agent('front')
      await front.send('worker', { n: 0 }, { ...JOB, id: 'once', delivery: 'exactly-once' })
      await front.send('worker', { n: 1 }, { ...JOB, id: 'plain' })
      await front.send('worker', { n: 2 }, { ...JOB, id: 'flaky', retryDelay: 10 })
      assert.deepEqual(
        [await jobs.result('worker', 'plain', WAIT), await jobs.result('worker', 'flaky', WAIT)],
        [undefined, undefined]
      )
      assert.deepEqual(runs.toSorted(), ['flaky 2', 'flaky 2', 'plain 1'])
      assert.partialDeepStrictEqual(await jobs.get('worker', 'once'), { state: 'waiting', attempts: 0 })
      await using current = await createNode({ bootstrap: voter.multiaddrs })
      await current.agent('worker', { receive: () => 'new' })
      await until('the new worker has run the job', async () => (await jobs.get('worker', 'once'))?.result === 'new')
    })
  }
})
