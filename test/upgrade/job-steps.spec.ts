import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

needs('git', 'tar').describe('steps and children during an upgrade [slow]', function () {
  this.timeout(300_000)

  it('fail before their first call while any voter runs 0.2.0, and then work with its clients and workers', async () => {
    const { createNode: createReleased } = await import(
      String(pathToFileURL(join(await releaseRoot(RELEASE_0_2), 'src/index.ts')))
    )
    const local = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
    const wait = { timeout: 60_000 }
    await using root = await temporaryFolder()
    await using old = await createReleased(local)
    await using worker = await createNode({ ...local, bootstrap: old.multiaddrs })
    const voters: Node[] = []
    await using _ = { [Symbol.asyncDispose]: async () => void (await Promise.all(voters.map((one) => one.stop()))) }
    const start = async (i: number, create: typeof createNode): Promise<void> => {
      await voters[i]?.stop()
      const dataDir = join(root.path, String(i))
      voters[i] = await create({ ...local, controlPlane: { expect: 3 }, dataDir, bootstrap: old.multiaddrs })
    }
    const appliedOf = (voter: Node) => voter.controlPlane().groups.find(({ group }) => group === 'jobs')?.applied ?? 0
    const inStep = () =>
      until(
        'the voters agree',
        () => voters.every((one) => appliedOf(one) > 0 && appliedOf(one) === appliedOf(voters[0]!)),
        60_000
      )
    let calls = 0
    const front = await old.agent('reader', { receive: ({ data }) => data + 1 })
    await worker.agent('worker', {
      receive: async (_, ctx) => ctx.child('read', 'reader', await ctx.step('plan', () => ++calls))
    })
    const run = async () => {
      const { id } = await front.send('worker', 0, { durable: 'replicated', maxRetries: 0, ...wait })
      return old.jobs.result('worker', id, wait)
    }
    const refused = { code: 'ERR_UNSUPPORTED', message: /ctx\.step\(\).*on every voter/ }

    for (const i of [0, 1, 2]) await start(i, createReleased)
    await assert.rejects(run(), refused)
    for (const i of [0, 1]) {
      await start(i, createNode)
      await inStep()
    }
    // One of the upgraded voters takes the lead.
    await start(2, createReleased)
    await inStep()
    await assert.rejects(run(), refused)
    await assert.rejects(worker.jobs.pause('worker', wait), { code: 'ERR_UNSUPPORTED' })
    await assert.rejects(worker.jobs.purge(wait), { code: 'ERR_UNSUPPORTED' })
    await inStep()
    assert.equal(calls, 0)

    await start(2, createNode)
    await inStep()
    await until('the leader knows of the upgrade', () => worker.jobs.failures().then(Boolean, () => false), 60_000)
    assert.equal(await run(), 2)
  })
})
