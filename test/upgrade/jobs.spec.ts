import assert from 'node:assert/strict'
import { RELEASE_0_2, RELEASES, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'

const JOB = { type: 'work', durable: 'replicated', retryDelay: 10 } as const
const WAIT = { timeout: 60_000 }
const CASES = RELEASES.slice(RELEASES.indexOf(RELEASE_0_2)).flatMap((commit) =>
  ['voter', 'worker'].map((newer) => ({ commit, newer }))
)

needs('git', 'tar').describe('replicated jobs between releases [slow]', () => {
  for (const { commit, newer } of CASES) {
    // In 0.2.0, a commit ends the job.
    const outlastsCommit = newer === 'worker' || commit !== RELEASE_0_2
    it(`run with a newer ${newer} than ${commit.slice(0, 8)}, and their records open in the other release`, async function () {
      this.timeout(240_000)
      const released = await importRelease(releaseRoot(commit))
      const [ofVoter, ofWorker] = newer === 'voter' ? [current, released] : [released, current]
      await using folder = await temporaryFolder()
      const asVoter = { dataDir: folder.path, controlPlane: { expect: 1 }, logger: false } as const
      const check = async ({ jobs }) => {
        assert.equal(await jobs.result('worker', 'flaky', WAIT), 'second')
        await assert.rejects(jobs.result('worker', 'bad', WAIT), /always/)
        const outcome = await jobs.result('worker', 'half', WAIT).catch(({ code }) => code)
        assert.equal(outcome, outlastsCommit ? 'ERR_UNFINISHED' : undefined)
      }
      {
        await using voter = await ofVoter.createNode(asVoter)
        await using worker = await ofWorker.createNode({ bootstrap: voter.multiaddrs.map(String), logger: false })
        const work = async ({ id }, ctx) => {
          if (id === 'half' || (id === 'bad' && outlastsCommit)) await ctx.commit([{ type: 'put', key: id, value: 1 }])
          if (id !== 'flaky' || ctx.attempt === 1) throw new Error('always')
          return 'second'
        }
        await worker.agent('worker', { receive: { work } })
        const front = await voter.agent('front')
        await front.send('worker', 1, { ...JOB, id: 'flaky', key: 'ada' })
        await voter.jobs.result('worker', 'flaky', WAIT)
        await front.send('worker', 2, { ...JOB, id: 'bad' })
        await front.send('worker', 3, { ...JOB, id: 'half', delivery: 'exactly-once' })
        await check(voter)
      }
      await using reopened = await ofWorker.createNode(asVoter)
      await check(reopened)
    })
  }
})
