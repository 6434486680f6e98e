import assert from 'node:assert/strict'
import { Kind } from '../../../protocols/raft/constants.ts'
import { Cluster } from './group.ts'

async function idleGroup(voters: number, setting = {}) {
  const cluster = await Cluster.of(voters, { latency: [0.2, 0.3], ...setting })
  const leader = await cluster.leader()
  const { time } = cluster.world
  await time.advance(500)
  cluster.frames.length = 0
  const lines: string[] = []
  /** Commits lines one at a time, and returns how long each took. */
  const commit = async (count: number, bytes = 1): Promise<number[]> => {
    const durations: number[] = []
    while (durations.length < count) {
      const from = leader.place.clock.monotonic()
      lines.push(String(lines.length).padEnd(bytes))
      const { index } = await leader.replica.propose(Buffer.from(lines.at(-1)!))
      durations.push(leader.place.clock.monotonic() - from)
      const copies = 1 + leader.replica.status().followers.filter(({ match }) => match >= index).length
      assert.ok(copies > voters / 2, `entry ${index} was acknowledged with ${copies} copies`)
    }
    return durations
  }
  return {
    cluster,
    leader,
    time,
    lines,
    commit: (count: number, bytes?: number) => cluster.run(commit(count, bytes)),
    behind: () => cluster.living.filter(({ replica }) => replica.status().last < leader.replica.status().last),
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose]()
  }
}

describe('the appends of sequential commits', () => {
  for (const voters of [2, 3, 4, 5]) {
    it(`go to a majority of ${voters} voters at once, and to the others in batches`, async () => {
      await using group = await idleGroup(voters)
      const durations = await group.commit(100)
      assert.ok(Math.max(...durations) < 3, `${durations}`)
      const appends = group.cluster.frames.filter(({ kind }) => kind === Kind.append).length
      assert.ok(appends < 100 * Math.floor(voters / 2) + 40, `${appends} appends`)
      await group.time.advance(7)
      for (const { ledger } of group.cluster.hosts) assert.deepEqual(ledger.lines, group.lines)
    })
  }

  it('go to all voters at once after a pause', async () => {
    await using group = await idleGroup(3)
    for (let i = 0; i < 5; i++) {
      await group.commit(1)
      assert.equal(group.behind().length, 0)
      await group.time.advance(15)
    }
  })

  it('delay one commit by 5 ms at most if the faster follower stops answering', async () => {
    await using group = await idleGroup(3)
    await group.commit(3)
    const [spare] = group.behind()
    assert.ok(spare)
    group.cluster.hosts.find((host) => host !== spare && host !== group.leader)!.replicas.stop()
    const [first, ...later] = await group.commit(50)
    assert.ok(first! < 7 && Math.max(...later) < 3, `${first}, then ${later}`)
  })

  it('are released by a read, which a member serves from its own log', async () => {
    await using group = await idleGroup(3)
    await group.commit(3)
    assert.equal(group.behind().length, 1)
    const index = await group.cluster.run(group.leader.replica.readIndex())
    await group.time.advance(1)
    for (const { replica } of group.cluster.hosts) assert.equal(replica.applied, index)
  })

  it('survive the crash of a leader that has held some back [slow]', async () => {
    for (let seed = 1; seed <= 10; seed++) {
      await using group = await idleGroup(3, { seed })
      await group.commit(2 + seed)
      group.cluster.crash(group.cluster.indexOf(group.leader))
      assert.deepEqual(await group.cluster.agree(2 + seed), group.lines)
    }
  })

  it('are merged only up to the size of an append', async () => {
    await using group = await idleGroup(3, { options: { raft: { maxAppendBytes: 2_500 } } })
    for (let i = 0; i < 20; i++) {
      await group.commit(1, 1_000)
      const { last } = group.leader.replica.status()
      for (const { replica } of group.behind()) assert.ok(last - replica.status().last <= 2)
    }
  })
})
