import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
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
})
