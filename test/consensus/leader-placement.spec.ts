import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { NodeOptions } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { leaderOf, openGroups } from './fixtures.ts'

const FAR = { latency: [80, 80] } as const

async function groupOf(nodes: NodeOptions[], voters = nodes.length) {
  const mesh = await createMesh({ nodes, disks: true, latency: [0.2, 1] })
  const groups = await openGroups(mesh, voters)
  const first = await leaderOf(mesh, groups)
  const leaderAfter = async (ms: number): Promise<number> => {
    await mesh.advance(ms)
    return leaderOf(mesh, groups)
  }
  return { mesh, groups, first, leaderAfter, [Symbol.asyncDispose]: () => mesh.stop() }
}

describe('the placement of a leader [slow]', () => {
  it('follows region labels without any delay', async () => {
    const abroad: number[] = []
    for (const odd of [0, 1, 2]) {
      await using group = await groupOf([0, 1, 2].map((i) => ({ region: i === odd ? 'us' : 'eu' })))
      if (group.first === odd) abroad.push(odd)
      assert.notEqual(await group.leaderAfter(15_000), odd)
    }
    assert.ok(abroad.length > 0, 'The first leader was never in the other region.')
  })

  it('ignores the delay within a labelled region', async () => {
    await using group = await groupOf([0, 1, 2].map(() => ({ region: 'eu' })))
    group.mesh.setLink(group.first, FAR)
    assert.equal(await group.leaderAfter(40_000), group.first)
  })

  it('does not return to a leader that an operator has asked to resign', async () => {
    await using group = await groupOf([{}, {}, {}])
    const { mesh, groups, first } = group
    for (const i of [0, 1, 2]) if (i !== first) mesh.setLink(i, FAR)
    await mesh.advance(15_000)
    await groups[first]!.transferLeadership()
    const successor = await group.leaderAfter(2_000)
    assert.notEqual(successor, first)
    assert.equal(await group.leaderAfter(40_000), successor)
  })

  it('reports success to a successor that is elected before the far leader has replied', async () => {
    await using group = await groupOf([{}, {}, {}])
    const { mesh, groups, first } = group
    const heir = (first + 1) % 3
    mesh.setLink(first, FAR)
    await mesh.advance(1_000)
    await groups[heir]!.transferLeadership(mesh.nodes[heir]!.peerId)
    assert.equal(groups[heir]!.status().role, 'leader')
  })

  it('does not count on voters that have gone', async () => {
    await using group = await groupOf([{}, {}, {}, {}, {}])
    const { mesh, groups, first } = group
    await mesh.advance(5_000)
    const { term } = groups[first]!.status()
    mesh.setLink(first, FAR)
    for (const step of [1, 2]) mesh.crash((first + step) % 5)
    await mesh.advance(40_000)
    assert.equal(groups[first]!.status().term, term)
  })

  it('resumes writes after a failed handover, and turns to the other voter', async () => {
    await using group = await groupOf([{}, {}, {}])
    const { mesh, groups, first } = group
    await mesh.advance(3_000)
    mesh.setLink(first, FAR)
    // Both are equally near, so the first attempt goes to the one that is listed first.
    const peers = mesh.nodes.map(({ peerId }) => `${peerId}`)
    const [target, other] = groups[first]!.status()
      .voters.map((voter) => peers.indexOf(voter))
      .filter((i) => i !== first)
    // In an idle group, only a campaign reveals a disk that hangs.
    mesh.disk(target!).syncLatency = [50_000, 50_000]
    assert.equal(await group.leaderAfter(25_000), first)
    await groups[first]!.propose('key', 1, { timeout: 1_000 })
    assert.equal(await group.leaderAfter(24_000), other)
    mesh.disk(target!).syncLatency = [1, 1]
    await mesh.advance(50_000)
  })

  it('leaves a near voter whose uplink is too slow for the writes, and loses none of them', async () => {
    await using group = await groupOf([{}, {}, {}, {}], 3)
    const { mesh, groups, first } = group
    mesh.setLink(first, FAR)
    const weak = await group.leaderAfter(60_000)
    assert.notEqual(weak, first)
    mesh.setLink(weak, { bandwidth: { up: 125_000, down: 12_500_000 } })
    const writes: Promise<unknown>[] = []
    while (writes.length < 250) {
      writes.push(groups[3]!.propose('key', randomBytes(20_000)))
      await mesh.advance(200)
    }
    assert.equal(await group.leaderAfter(0), 3 - first - weak)
    await mesh.run(Promise.all(writes))
  })

  it('leaves a far voter in a sparse overlay', async () => {
    await using group = await groupOf(
      Array.from({ length: 24 }, () => ({ overlay: { type: 'hyparview', activeView: 3 } })),
      3
    )
    await group.mesh.advance(120_000)
    group.mesh.setLink(group.first, FAR)
    assert.notEqual(await group.leaderAfter(25_000), group.first)
  })
})
