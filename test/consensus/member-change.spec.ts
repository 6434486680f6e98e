import assert from 'node:assert/strict'
import type { Group } from '../../src/consensus/group.ts'
import type { MemberChange, MemberChangeResult } from '../../src/consensus/member-change.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { leaderOf, openGroups } from './fixtures.ts'

const WAIT = { timeout: 60_000 }

function change(mesh: Mesh, on: number, members: MemberChange, wait = WAIT): Promise<MemberChangeResult> {
  const changing = (mesh.nodes[on]!.consensusGroups()[0] as Group).changeMembers(members, wait)
  changing.catch(() => {})
  return changing
}

/** Runs virtual time until the change has settled. */
async function settled<T>(mesh: Mesh, work: Promise<T>): Promise<T> {
  let isPending = true
  void Promise.allSettled([work]).then(() => (isPending = false))
  while (isPending) await mesh.advance(100)
  return work
}

async function site(nodes: number, voters: number) {
  const mesh = await createMesh({ nodes, seed: 3, disks: true })
  const ids = mesh.nodes.map(({ peerId }) => String(peerId))
  const groups = await openGroups(mesh, voters)
  await groups[0]!.propose('x', 1, WAIT)
  await mesh.advance(1_000)
  const run = (on: number, members: MemberChange, wait = WAIT) => settled(mesh, change(mesh, on, members, wait))
  return { mesh, ids, groups, run, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() }
}

describe('changing one member of a group [slow]', () => {
  for (const [where, on] of [
    ['a voter', 0],
    ['another voter', 1],
    ['the new voter', 3],
    ['a client', 4]
  ] as const) {
    it(`replaces a dead voter from ${where}, and can be repeated`, async () => {
      await using at = await site(5, 3)
      const { mesh, ids, groups, run } = at
      await mesh.crash(2)
      const replacement = { remove: ids[2], add: ids[3] }
      const voters = [ids[0], ids[1], ids[3]]
      assert.deepEqual(await run(on, replacement), { voters, learners: [], changed: true })
      for (const i of [on, 0, 3]) assert.deepEqual(await run(i, replacement), { voters, learners: [], changed: false })
      await mesh.crash(0)
      assert.equal(await groups[3]!.read('x', WAIT), 1)
    })
  }

  it('lets the leader remove itself, and keeps the learners', async () => {
    await using at = await site(4, 3)
    const { mesh, ids, groups, run } = at
    await groups[0]!.changeVoters(ids.slice(0, 3), { learners: [ids[3]!] })
    const leader = await leaderOf(mesh, groups)
    const voters = ids.slice(0, 3).toSpliced(leader, 1)
    assert.deepEqual(await run(leader, { remove: ids[leader] }), { voters, learners: [ids[3]], changed: true })
    assert.deepEqual(await run(leader, { add: ids[3] }), { voters: [...voters, ids[3]], learners: [], changed: true })
  })

  it('applies both of two simultaneous changes', async () => {
    await using at = await site(5, 3)
    const { mesh, ids, run } = at
    await settled(mesh, Promise.all([change(mesh, 0, { add: ids[3] }), change(mesh, 1, { add: ids[4] })]))
    assert.deepEqual((await run(2, { add: ids[0] })).voters.toSorted(), ids.toSorted())
  })

  it('refuses to leave the voters without a live majority, also in an idle group', async () => {
    await using at = await site(3, 3)
    const { mesh, ids, groups, run } = at
    const leader = await leaderOf(mesh, groups)
    const [live, dead] = [(leader + 1) % 3, (leader + 2) % 3]
    await mesh.crash(dead)
    await assert.rejects(groups[leader]!.changeVoters([ids[leader]!, ids[dead]!], WAIT), {
      code: 'ERR_PEER_UNREACHABLE'
    })
    await assert.rejects(run(live, { remove: ids[live] }), {
      code: 'ERR_PEER_UNREACHABLE',
      message: new RegExp(`${ids[dead]} does not answer. The new voters would have no live majority`)
    })
    await groups[live]!.propose('x', 2)
    assert.equal((await run(live, { remove: ids[dead] })).voters.length, 2)
  })

  it('refuses wrong peer IDs and the removal of the last voter', async () => {
    await using at = await site(2, 1)
    const { mesh, ids, groups, run } = at
    await mesh.crash(1)
    await assert.rejects(run(0, { add: ids[1]!.slice(0, -1) }), /is not a peer ID/)
    await assert.rejects(run(0, { add: ids[1] }), /does not answer. Check that phoenix peers lists/)
    await assert.rejects(run(0, { remove: ids[1] }), /is not a member of "config"/)
    await assert.rejects(run(0, { remove: ids[0] }), /is the last voter/)
    await assert.rejects(run(0, { remove: ids[0], add: ids[0] }), /cannot replace itself/)
    const { voters, learners } = groups[0]!.status()
    assert.deepEqual({ voters, learners }, { voters: [ids[0]], learners: [] })
  })

  it('points to recovery if the group has lost its majority', async () => {
    await using at = await site(4, 3)
    await at.mesh.crash(1)
    await at.mesh.crash(2)
    await assert.rejects(at.run(0, { remove: at.ids[2], add: at.ids[3] }), {
      code: 'ERR_NO_QUORUM',
      message: /nothing was changed.*phoenix consensus recover/
    })
  })

  it('says that a change which timed out can be repeated', async () => {
    await using at = await site(4, 3)
    await at.mesh.crash(3)
    await assert.rejects(at.run(0, { add: at.ids[3] }, { timeout: 1_000 }), {
      code: 'ERR_TIMEOUT',
      message: /Run the same command again/
    })
    await at.mesh.restart(3)
    await at.mesh.nodes[3]!.consensus('config', { voters: at.ids.slice(0, 3) })
    assert.deepEqual((await at.run(0, { add: at.ids[3] })).voters, at.ids)
  })

  for (const start of ['old', 'new'] as const) {
    it(`reopens with any past voters after two replacements by nodes started with the ${start} list`, async () => {
      await using mesh = await createMesh({ nodes: 6, seed: 4, disks: true })
      const ids = mesh.nodes.map(({ peerId }) => String(peerId))
      const lists = ['012', '013', '034'].map((nodes) => [...nodes].map((i) => ids[Number(i)]!))
      const open = (i: number, voters: string[]) => mesh.nodes[i]!.consensus('config', { voters })
      const [group] = await Promise.all([0, 1, 2].map((i) => open(i, lists[0]!)))
      await group!.propose('x', 1, WAIT)
      for (const [step, [dead, added]] of [[2, 3] as const, [1, 4] as const].entries()) {
        await mesh.crash(dead)
        await open(added, lists[start === 'old' ? step : step + 1]!)
        await settled(mesh, change(mesh, 0, { remove: ids[dead], add: ids[added] }))
        await group!.snapshot()
      }
      for (const voters of lists) {
        for (const i of [0, 3, 4]) await mesh.restart(i)
        for (const reopened of await Promise.all([0, 3, 4].map((i) => open(i, voters)))) {
          assert.equal(await reopened.read('x', WAIT), 1)
          assert.deepEqual(reopened.status().voters, lists[2])
        }
      }
      await mesh.restart(0)
      await assert.rejects(open(0, [ids[5]!]), { code: 'ERR_VOTERS_MISMATCH' })
    })
  }
})
