import assert from 'node:assert/strict'
import { GROUP, OperatedGroup } from '../../scripts/simulate/scenarios/consensus/operated-group.ts'
import { planRecovery } from '../../src/consensus/replica/recovery-plan.ts'
import { markRestored } from '../../src/consensus/replica/store/restore-marker.ts'
import { Counter, leaderOf } from './fixtures.ts'

const WAIT = { timeout: 30_000 }
const EVENTUAL = { consistency: 'eventual' } as const

/** Leaves out `waiting`, which depends on how long a test lets the group wait. */
function phases(site: OperatedGroup, i: number): string[] {
  const all = site.events[i]!.flatMap((event) => (event.kind === 'consensus-recovery' ? [event.phase] : []))
  return all.filter((phase) => phase !== 'waiting')
}

/** Writes from the last node and lets every replica apply it. */
async function write(site: OperatedGroup, ...values: unknown[]): Promise<void> {
  for (const value of values) await site.groups.at(-1)!.propose('key', value, WAIT)
  await site.mesh.advance(1_000)
}

async function started(voters: number, clients = 1): Promise<OperatedGroup> {
  const site = await OperatedGroup.start(voters, clients)
  await write(site, 'old')
  return site
}

describe('restored voters', () => {
  it('explain a missing quorum while a voter is absent, and rejoin after a recovery', async () => {
    await using site = await started(3)
    const backups = [await site.backup(0), await site.backup(1)]
    await write(site, 'new')
    for (const [i, backup] of backups.entries()) await site.restore(i, backup)
    site.crash(2)
    await site.restart(0, 1)
    await assert.rejects(site.groups[0]!.propose('other', 1), { code: 'ERR_NO_QUORUM', message: /consensus recover/ })
    await site.recover(2)
    await site.restart(2)
    await site.mesh.advance(3_000)
    await site.groups[2]!.changeVoters(site.peers(), WAIT)
    await site.mesh.advance(1_000)
    site.crash(2)
    assert.equal(await site.groups[0]!.read('key', WAIT), 'new')
    assert.deepEqual([...new Set(phases(site, 0))], ['restored', 'fenced', 'rejoined'])
  })

  for (const newest of ['intact', 'restored']) {
    it(`continue from the ${newest} voter's newer log once all are present, and report it [slow]`, async () => {
      await using site = await started(3)
      const backups = [await site.backup(0), await site.backup(1)]
      if (newest === 'restored') site.crash(2)
      await write(site, 'new')
      const { token } = await site.groups[3]!.lock('door', WAIT)
      if (newest === 'restored') backups[1] = await site.backup(1)
      site.crash(0, 1, 2)
      for (const [i, backup] of backups.entries()) await site.restore(i, backup)
      await site.restart(0, 1)
      await site.mesh.advance(20_000)
      assert.deepEqual([phases(site, 0), phases(site, 1)], [['restored'], ['restored']])
      const waiting = site.events[0]!.filter((event) => 'phase' in event && event.phase === 'waiting')
      assert.equal(waiting.length, 1)
      assert.match(JSON.stringify(waiting), new RegExp(`without their data: ${site.peers([2])[0]}\\. Start`))
      await site.restart(2)
      assert.equal(await site.groups[0]!.read('key', WAIT), 'new')
      assert.ok((await site.groups[0]!.lock('other', WAIT)).token > token)
      const reports = site.events.flat().filter((event) => 'phase' in event && event.phase === 'recovered')
      assert.equal(reports.length, 1)
      assert.match(JSON.stringify(reports), /are lost\. Its log ended at index \d+/)
      await site.mesh.advance(1_000)
      assert.deepEqual(phases(site, 0), ['restored', 'rejoined'])
    })
  }

  it('continue again when a majority is restored from before the last recovery [slow]', async () => {
    await using site = await started(3)
    const backups = [await site.backup(0), await site.backup(1)]
    for (const value of ['first', 'second']) {
      await write(site, value)
      for (const [i, backup] of backups.entries()) await site.restore(i, backup)
      await site.restart(0, 1)
      assert.equal(await site.groups[0]!.read('key', WAIT), value)
    }
  })

  it('continue when a majority has copies with other store ids [slow]', async () => {
    await using site = await started(3)
    site.crash(0, 1)
    for (const i of [0, 1]) {
      site.disk(i).delete([...site.disk(i).files().keys()].find((path) => path.endsWith('manifest'))!)
      await site.mesh.repair(i)
    }
    await site.restart(0, 1)
    assert.equal(await site.groups[0]!.read('key', WAIT), 'old')
  })

  it('continue with a voter that has not heard of its promotion [slow]', async () => {
    await using site = await started(3)
    await site.groups[0]!.changeVoters(site.peers([0, 1]), { learners: site.peers([2]), ...WAIT })
    await write(site, 'new')
    const asLearner = await site.backup(2)
    await site.groups[0]!.changeVoters(site.peers(), WAIT)
    await site.mesh.advance(1_000)
    await site.copyBack(2, asLearner)
    site.crash(0, 1)
    for (const i of [0, 1]) await site.restore(i, site.mesh.snapshot(i))
    await site.restart(0, 1, 2)
    assert.equal(await site.groups[0]!.read('key', WAIT), 'new')
  })

  it('start no recovery while the intact voters can still elect a leader [slow]', async () => {
    await using site = await started(5)
    for (const i of [0, 1]) await site.restore(i, await site.backup(i))
    site.mesh.partition([0, 1, 2], [3, 4])
    await site.restart(0, 1)
    await site.mesh.advance(10_000)
    site.mesh.heal()
    assert.ok((await site.groups[5]!.propose('key', 'new', WAIT)).index < 100)
  })

  for (const lost of ['b', 'w/0000000000000002']) {
    it(`catch up after a repair dropped the record ${lost}`, async () => {
      await using site = await started(3)
      await site.offline(0, async (store, marks) => {
        await markRestored(marks)
        await store.write([{ key: `raft/${GROUP}/${lost}`, value: undefined }])
      })
      await site.restart(0)
      await site.mesh.advance(8_000)
      assert.deepEqual(phases(site, 0), ['restored', 'rejoined'])
      await site.restart(0)
      assert.equal(await site.groups[0]!.read('key', EVENTUAL), 'old')
    })
  }

  for (const count of [1, 2, 3]) {
    it(`found a new group when ${count} of 3 were once restored [slow]`, async () => {
      await using site = await started(3)
      for (let i = 0; i < count; i++) await site.offline(i, (_, marks) => markRestored(marks))
      await site.restart(0, 1, 2)
      const groups = await Promise.all(site.mesh.nodes.map((node) => node.consensus('new', { voters: site.peers() })))
      await groups[0]!.propose('key', 1)
      await site.mesh.advance(3_000)
      for (const group of groups) assert.deepEqual([await group.read('key'), group.status().recovery], [1, undefined])
    })
  }

  it('rejoin a group that had one voter at the time of the backup and has grown since [slow]', async () => {
    await using site = await started(1, 2)
    const backup = await site.backup(0)
    await site.groups[0]!.changeVoters(site.peers([0, 1, 2]), WAIT)
    await write(site, 'new')
    await site.restore(0, backup)
    await site.mesh.advance(20_000)
    await site.restart(0)
    await site.mesh.advance(30_000)
    assert.deepEqual(phases(site, 0), ['restored', 'rejoined'])
    assert.equal(await site.groups[0]!.read('key', EVENTUAL), 'new')
  })

  it('do not apply a replaced entry that a copied folder brings back [slow]', async () => {
    await using site = await started(3)
    const leader = await leaderOf(site.mesh, site.groups)
    await site.groups[leader]!.propose('key', 'old')
    site.mesh.partition(
      [leader],
      [0, 1, 2, 3].filter((i) => i !== leader)
    )
    await Promise.allSettled(
      Array.from({ length: 20 }, () => site.groups[leader]!.propose('stale', 1, { timeout: 500 }))
    )
    const backup = await site.backup(leader)
    await write(site, 'new')
    site.mesh.heal()
    await site.mesh.advance(20_000)
    await site.copyBack(leader, backup)
    await site.restart(leader)
    await site.mesh.advance(5_000)
    assert.equal(await site.groups[leader]!.read('stale', EVENTUAL), undefined)
    assert.equal(await site.groups[leader]!.read('key', EVENTUAL), 'new')
  })

  it("do not take a client's write for a repeat when copied-back folders reuse session ids [slow]", async () => {
    await using site = await started(3, 3)
    const backups = [await site.backup(0), await site.backup(1), await site.backup(2)]
    const [first, second] = [site.groups[3]!, site.groups[4]!]
    const ids: string[] = []
    for (const client of [first, second]) {
      for (const [i, backup] of backups.entries()) await site.copyBack(i, backup)
      await site.restart(0, 1, 2)
      ids.push((await client.propose('key', 1, WAIT)).id)
    }
    assert.equal(ids[0], ids[1], 'both clients were given the same session')
    await second.propose('key', 'second', WAIT)
    await first.propose('key', 'first', WAIT)
    assert.equal(await first.read('key'), 'first')
  })

  it('report a conflict when all folders were copied back and a client has seen more', async () => {
    await using site = await started(3)
    const backups = [await site.backup(0), await site.backup(1), await site.backup(2)]
    await write(site, 1, 2, 3, 4, 5)
    for (const [i, backup] of backups.entries()) await site.copyBack(i, backup)
    await site.restart(0, 1, 2)
    await write(site, 'new')
    assert.deepEqual(
      site.voters.flatMap((i) => phases(site, i)),
      ['conflict']
    )
  })
})

describe('voters with an empty disk [slow]', () => {
  async function erase(site: OperatedGroup, ...nodes: number[]): Promise<void> {
    site.crash(...nodes)
    for (const i of nodes) site.disk(i).erase()
    await site.restart(...nodes)
  }

  async function rejoined(site: OperatedGroup, i: number, value: string): Promise<void> {
    await site.mesh.advance(30_000)
    assert.deepEqual(phases(site, i), ['restored', 'rejoined'])
    assert.equal(await site.groups[i]!.read('key', EVENTUAL), value)
  }

  it('abstain across a restart until a voter with the latest writes is back', async () => {
    await using site = await started(3)
    site.crash(1)
    await write(site, 'new')
    site.crash(0)
    await site.restart(1)
    await erase(site, 2)
    await site.mesh.advance(2_000)
    await site.restart(2)
    await assert.rejects(site.groups[2]!.read('key', WAIT), { code: 'ERR_NO_QUORUM', message: /may have been lost/ })
    await site.restart(0)
    await rejoined(site, 2, 'new')
  })

  it('are accepted by a voter that was down while they caught up', async () => {
    await using site = await started(5)
    site.crash(4)
    for (const value of ['first', 'second']) {
      await erase(site, 0)
      await write(site, value)
      await rejoined(site, 0, value)
    }
    site.crash(1, 2)
    await site.restart(4)
    assert.equal(await site.groups[4]!.read('key', WAIT), 'second')
    assert.deepEqual(phases(site, 0), ['restored', 'rejoined'])
  })

  it('abstain again if the previous disk comes back', async () => {
    await using site = await started(3)
    const previous = await site.backup(2)
    await erase(site, 2)
    await rejoined(site, 2, 'old')
    site.crash(1)
    await write(site, 'new')
    site.crash(0)
    await site.copyBack(2, previous)
    await site.restart(1, 2)
    await assert.rejects(site.groups[1]!.read('key', WAIT), { code: 'ERR_NO_QUORUM' })
    await site.restart(0)
    await rejoined(site, 2, 'new')
  })

  it('continue when a majority started on the wrong volumes and gets the right ones back', async () => {
    await using site = await started(3)
    site.crash(0, 1)
    const volumes = [site.mesh.snapshot(0), site.mesh.snapshot(1)]
    await erase(site, 0, 1)
    await site.mesh.advance(10_000)
    for (const [i, volume] of volumes.entries()) await site.copyBack(i, volume)
    await site.restart(0, 1)
    assert.equal(await site.groups[0]!.read('key', WAIT), 'old')
    assert.ok(site.groups[0]!.status().commit < 100, 'no recovery')
  })

  it('wait for an operator if they are a majority, and are added again after the recovery', async () => {
    await using site = await started(3)
    await erase(site, 0, 1)
    await assert.rejects(site.groups[0]!.read('key', WAIT), { code: 'ERR_NO_QUORUM', message: /consensus recover/ })
    await assert.rejects(site.groups[2]!.read('key', WAIT), { code: 'ERR_NO_QUORUM' })
    await site.recover(2)
    await site.restart(2)
    await site.mesh.advance(3_000)
    await site.groups[2]!.changeVoters(site.peers(), WAIT)
    await site.mesh.advance(1_000)
    site.crash(2)
    assert.equal(await site.groups[0]!.read('key', WAIT), 'old')
  })

  it('do not count as present when another voter was restored', async () => {
    await using site = await started(3)
    await site.restore(0, await site.backup(0))
    await erase(site, 1)
    await site.restart(0)
    await assert.rejects(site.groups[2]!.read('key', WAIT), { code: 'ERR_NO_QUORUM' })
  })

  it('catch up from the other voter of a pair', async () => {
    await using site = await started(2)
    await erase(site, 0)
    await rejoined(site, 0, 'old')
    await write(site, 'new')
  })

  it('do not take a group that two voters founded for a pair', async () => {
    await using site = await started(2, 2)
    await site.groups[0]!.changeVoters(site.peers([0, 1, 2]), WAIT)
    await site.mesh.advance(1_000)
    site.crash(0)
    await write(site, 'new')
    site.crash(2)
    await erase(site, 1)
    await site.restart(0)
    await assert.rejects(site.groups[0]!.read('key', WAIT), { code: 'ERR_NO_QUORUM' })
    await site.restart(2)
    await rejoined(site, 1, 'new')
  })

  it('never mix the entries of a second founding with those of the group', async () => {
    await using site = await started(3, 2)
    await site.groups[0]!.changeVoters(site.peers([0, 1, 2, 3, 4]), WAIT)
    await site.mesh.advance(1_000)
    site.crash(2, 3, 4)
    await erase(site, 0, 1)
    await site.groups[0]!.propose('key', 'second founding', WAIT)
    await site.restart(2, 3, 4)
    await site.mesh.advance(20_000)
    for (const i of [0, 1]) assert.ok(phases(site, i).includes('conflict'))
    await site.restart(0)
    for (const group of site.groups) assert.equal(await group.read('key', WAIT), 'old')
    await erase(site, 0)
    await rejoined(site, 0, 'old')
  })

  it('become clients if they had been removed', async () => {
    await using site = await started(3, 2)
    await site.groups[2]!.changeVoters(site.peers([2, 3, 4]), WAIT)
    await write(site, 'new')
    const reported = site.events[3]!.findLast(({ kind }) => kind === 'consensus-members')
    assert.partialDeepStrictEqual(reported, { group: GROUP, voters: site.peers([2, 3, 4]), learners: [] })
    await site.restart(2, 3, 4)
    await erase(site, 0, 1)
    await site.mesh.advance(20_000)
    assert.equal(await site.groups[0]!.read('key', WAIT), 'new')
    assert.equal(site.groups[0]!.status().role, 'client')
  })

  it('do not found a second group that had a single founder and has grown', async () => {
    await using site = await started(1, 2)
    await site.groups[0]!.changeVoters(site.peers([0, 1, 2]), WAIT)
    await write(site, 'new')
    await site.groups[0]!.transferLeadership(site.peers([1])[0], WAIT)
    await site.mesh.advance(1_000)
    await erase(site, 0)
    await rejoined(site, 0, 'new')
  })

  it('can be added under a peer ID that was removed', async () => {
    await using site = await started(3)
    await site.groups[3]!.changeVoters(site.peers([0, 1]), WAIT)
    await erase(site, 2)
    await site.mesh.advance(5_000)
    await site.groups[3]!.changeVoters(site.peers(), WAIT)
    await site.mesh.advance(1_000)
    site.crash(0)
    assert.equal(await site.groups[2]!.read('key', WAIT), 'old')
  })
})

describe('a recovered group', () => {
  it("keeps a program's own state machine, and grows with new nodes", async () => {
    await using site = await started(3, 2)
    const open = (i: number) =>
      site.mesh.nodes[i]!.consensus('counter', { voters: site.peers(), machine: new Counter() })
    const [counter, , , joiner] = await Promise.all([0, 1, 2, 3, 4].map(open))
    await counter!.propose({ add: 1 }, WAIT)
    await counter!.snapshot()
    await counter!.propose({ add: 10 })
    await counter!.read(null)
    site.crash(1, 2)
    await site.offline(0, async (store, marks) =>
      (await planRecovery(store, marks, 'counter', site.peers()[0]!)).confirm()
    )
    await site.restart(0)
    await (await open(0)).changeVoters(site.peers([0, 3, 4]), WAIT)
    site.crash(0)
    assert.equal((await joiner!.propose({ add: 100 }, WAIT)).result, 111)
  })

  it('delivers new totally ordered messages to a receiver that has seen lost ones', async () => {
    await using site = await started(1, 2)
    const received: unknown[] = []
    await site.mesh.nodes[1]!.agent('ledger', { receive: { entry: ({ data }) => void received.push(data) } })
    const sender = await site.mesh.nodes[2]!.agent('sender')
    const send = (data: number) =>
      sender.send('ledger', data, {
        type: 'entry',
        delivery: 'at-least-once',
        ordering: 'total',
        key: 'k',
        group: site.groups[2],
        ...WAIT
      })
    await send(1)
    const backup = await site.backup(0)
    await send(2)
    await site.restore(0, backup)
    await site.restart(0)
    await send(3)
    await site.mesh.advance(30_000)
    assert.deepEqual(received, [1, 2, 3])
  })

  it('yields to a later recovery of another survivor [slow]', async () => {
    await using site = await started(3)
    site.crash(0, 1, 2)
    for (const i of [0, 1]) {
      await site.recover(i)
      await site.restart(i)
      await site.mesh.advance(5_000)
    }
    assert.deepEqual([phases(site, 0), phases(site, 1)], [['recovered', 'fenced'], ['recovered']])
  })

  it('opens from a backup restored just before, and is not recovered again by a later restore', async () => {
    await using site = await started(3)
    const backup = await site.backup(0)
    site.crash(1, 2)
    await site.restore(0, backup)
    await site.recover(0)
    await site.offline(0, (_, marks) => markRestored(marks))
    await site.restart(0)
    assert.deepEqual(site.groups[0]!.status().voters, site.peers())
    await site.restore(0, backup)
    await site.recover(0)
    await site.restart(0)
    assert.equal(await site.groups[0]!.read('key'), 'old')
  })
})
