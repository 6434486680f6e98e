import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { updateOf } from '../../protocols/replicated-jobs/command-codec.ts'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { SeededRandom } from '../../scripts/simulate/seeded-random.ts'
import { createNode, type Node } from '../../src/index.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { decodeTable, encodeTable } from '../../src/jobs/replica/table-snapshot.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const released = async (file: string) => import(String(pathToFileURL(join(await releaseRoot(RELEASE_0_2), file))))

needs('git', 'tar').describe('the budgets of replicated jobs during an upgrade [slow]', function () {
  this.timeout(300_000)

  it('apply commands of version 1 exactly like 0.2.0, also from its snapshots', async () => {
    const old = {
      ...(await released('src/jobs/core/job-table.ts')),
      ...(await released('src/jobs/replica/table-snapshot.ts'))
    }
    const limits = { backlog: 12, backlogBytes: 20_000, retention: 300, finishedBytes: 9_000, ttl: 1_000 }
    const chance = new SeededRandom('version 1')
    const theirs = new old.JobTable()
    let ours = new JobTable()
    for (let page = 1; page <= 5_000; page++) {
      const items = Array.from({ length: chance.pick([0, 1, 4]) }, () => {
        const [agent, id] = [chance.pick(['a', 'b']), chance.pick([...'123456789'])]
        const value = { code: 1, data: new Uint8Array(chance.pick([0, 30, 3_000])) }
        const kind = chance.pick(['job', 'job', 'progress', 'progress', 'succeeded', 'failed', 'requeued'])
        const attributes = { type: 't', routing: { target: agent } }
        if (kind === 'job') return { kind, owner: 'o', attributes, job: { id, delay: 0, at: 0, ...value } }
        const sequence = ours.rows.sequence[ours.find(agent, id)] ?? 0
        return { kind, agent, id, sequence, attempt: chance.pick([1, 2]), amount: chance.pick([0, 1, 5]), ...value }
      })
      const command = { time: 10 * page, limits, items }
      const typed = items.map((item) => (item.kind === 'job' ? item : updateOf(item)))
      assert.deepEqual(ours.apply({ ...command, items: typed }, page), theirs.apply(command, page))
      const snapshot = old.encodeTable({ table: theirs, fragments: [] })
      assert.deepEqual(Buffer.from(encodeTable({ table: ours, fragments: [] })), Buffer.from(snapshot))
      if (page % 50 === 0) ours = decodeTable(snapshot).table
    }
  })

  it('keep a voter of 0.2.0 in step, and protect a light agent once it is upgraded', async () => {
    const { createNode: createReleased } = await released('src/index.ts')
    const local = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
    await using root = await temporaryFolder()
    await using client = await createReleased(local)
    const voters: Node[] = []
    await using _ = { [Symbol.asyncDispose]: async () => void (await Promise.all(voters.map((one) => one.stop()))) }
    const start = async (i: number, create = createNode, replaceAfter = 600_000): Promise<void> => {
      const options = { ...local, controlPlane: { expect: 3, replaceAfter }, limits: { finishedJobBytes: 65_536 } }
      voters[i] = await create({ ...options, dataDir: join(root.path, String(i)), bootstrap: client.multiaddrs })
    }
    const appliedOf = (voter: Node) => voter.controlPlane().groups.find(({ group }) => group === 'jobs')?.applied ?? 0
    const inStep = () =>
      until(
        'the voters agree',
        () => voters.every((one) => appliedOf(one) > 0 && appliedOf(one) === appliedOf(voters[0]!)),
        60_000
      )
    await start(0)
    await start(1)
    await start(2, createReleased)
    await inStep()
    for (const name of ['light', 'heavy']) await client.agent(name, { receive: () => new Uint8Array(8_192) })
    const front = await client.agent('front')
    const send = (agent: string, id: string) => front.send(agent, 0, { durable: 'replicated', id, timeout: 60_000 })
    const crowd = async (round: string): Promise<string> => {
      await (await send('light', round)).settled
      for (let i = 0; i < 12; i++) await (await send('heavy', `${round} ${i}`)).settled
      return (await send('light', round)).status
    }
    assert.equal(await crowd('mixed'), 'stored')
    await inStep()

    await voters[2]!.stop()
    await start(2)
    await crowd('announced')
    await inStep()
    assert.equal(await crowd('upgraded'), 'duplicate')
    await Promise.all(voters.map((one) => one.stop()))
    for (const i of [0, 1, 2]) await start(i, createNode, 3_000)
    assert.equal((await send('heavy', 'upgraded 0')).status, 'duplicate')
    await assert.rejects(client.jobs.result('heavy', 'upgraded 0'), { code: 'ERR_NO_JOB' })
    assert.equal((await client.jobs.result('light', 'upgraded')).length, 8_192)

    // The released standby has waited longest, but could not read the group.
    await start(3, createReleased)
    await until('it stands by', () => voters[0]!.controlPlane().standbys.length === 1, 60_000)
    await start(4)
    await voters[2]!.stop()
    const ids = () => voters[0]!.controlPlane().voters
    await until('the voter is replaced', () => !ids().includes(String(voters[2]!.peerId)), 60_000)
    assert.ok(ids().includes(String(voters[4]!.peerId)))
  })
})
