import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

needs('git', 'tar').describe('pauses of replicated jobs during an upgrade [slow]', function () {
  this.timeout(300_000)

  it('are refused until every voter is upgraded, and then hold the jobs of a worker of 0.2.0', async () => {
    const released = await import(String(pathToFileURL(join(await releaseRoot(RELEASE_0_2), 'src/index.ts'))))
    const local = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
    const wait = { timeout: 60_000 }
    await using root = await temporaryFolder()
    await using client = await createNode(local)
    const { jobs, multiaddrs: bootstrap } = client
    const voters: Node[] = []
    await using _ = { [Symbol.asyncDispose]: async () => void (await Promise.all(voters.map((one) => one.stop()))) }
    const start = async (i: number, create: typeof createNode): Promise<void> => {
      await voters[i]?.stop()
      voters[i] = await create({ ...local, bootstrap, controlPlane: { expect: 3 }, dataDir: join(root.path, `${i}`) })
      const applied = (voter: Node) => voter.controlPlane().groups.find(({ group }) => group === 'jobs')?.applied ?? 0
      const inStep = () => voters.every((one) => applied(one) > 0 && applied(one) === applied(voters[0]!))
      if (voters.length === 3) await until('the voters agree', inStep, 60_000)
    }
    const calls = [
      () => jobs.pause('worker', wait),
      () => jobs.resume('worker', wait),
      () => jobs.pauses(wait),
      () => jobs.schedules({ data: true, ...wait }),
      () => jobs.runSchedule('s', wait)
    ]
    for (const i of [0, 1, 2]) await start(i, released.createNode)
    await jobs.schedule('s', { cron: '@yearly', agent: 'worker' })
    for (const i of [0, 1, 2]) {
      for (const call of calls) await assert.rejects(call, { code: 'ERR_UNSUPPORTED', message: /on every voter/ })
      await start(i, createNode)
    }

    await using worker: Node = await released.createNode({ ...local, bootstrap })
    const gate = Promise.withResolvers<void>()
    const starts: unknown[] = []
    const work = ({ data }: { data: unknown }): Promise<void> => {
      starts.push(data)
      return gate.promise
    }
    await worker.agent('worker', { handle: { work: [work, { concurrency: 1 }] } })
    const front = await client.agent('front')
    for (const id of 'abc') await front.send('worker', id, { durable: 'replicated', type: 'work', id, ...wait })
    await until('the first job runs', () => starts.length === 1, 60_000)
    await until('the pause is accepted', () => jobs.pause('worker', wait).catch(() => false), 60_000)
    gate.resolve()
    await jobs.result('worker', 'a', wait)
    await assert.rejects(worker.jobs.result('worker', 'b', { timeout: 500 }))
    assert.deepEqual([starts, (await jobs.counts(wait))[0]!.paused], [['a'], 2])
    await jobs.resume('worker', wait)
    for (const id of 'bc') await worker.jobs.result('worker', id, wait)
    assert.deepEqual([starts, (await jobs.get('worker', 'c', wait))!.attempts], [['a', 'b', 'c'], 1])
  })
})
