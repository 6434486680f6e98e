import assert from 'node:assert/strict'
import { OverlayChoice } from '../../../src/overlay/core/choice.ts'
import { attachToServers } from '../../../src/overlay/core/client-server.ts'
import type { TopologyMember } from '../../../src/overlay/core/topology.ts'
import { attachToTree } from '../../../src/overlay/core/tree.ts'

const members = (count: number, servers = 0): TopologyMember[] =>
  Array.from({ length: count }, (_, i) => ({ peer: `peer-${i}`, incarnation: 1_000 + i, server: i < servers }))

/** The parent that each member chooses. */
function parents(all: readonly TopologyMember[], options = {}): Map<string, string | undefined> {
  return new Map(all.map((member) => [member.peer, attachToTree(member.peer, options)(all)[0]]))
}

describe('the tree', () => {
  const all = members(500)

  it('is rooted at the oldest member and has at most six levels', () => {
    const tree = parents(all)
    assert.deepEqual(
      all.filter(({ peer }) => tree.get(peer) === undefined).map(({ peer }) => peer),
      ['peer-0']
    )
    for (const { peer } of all) {
      let steps = 0
      for (let at: string | undefined = peer; at !== 'peer-0'; at = tree.get(at!)) assert.ok(++steps <= 6, peer)
    }
  })

  it('limits nodes to four children, except at the last level', () => {
    const tree = parents(all, { depth: 32 })
    for (const { peer } of all) assert.ok([...tree.values()].filter((parent) => parent === peer).length <= 4, peer)
  })

  it('is unchanged by a join, and changes one branch after a death [slow]', () => {
    const before = parents(all.slice(0, -1))
    const after = parents(all)
    for (const [peer, parent] of before) assert.equal(after.get(peer), parent)
    const without = parents(all.filter(({ peer }) => peer !== 'peer-1'))
    const moved = [...without].filter(([peer, parent]) => after.get(peer) !== parent)
    assert.ok(moved.length > 0 && moved.length <= 4 * 6, `${moved.length} have another parent`)
  })
})

describe('client-server', () => {
  const all = members(40, 12)

  it('attaches clients to ten servers, and servers to each other', () => {
    const client = all.at(-1)!
    const chosen = attachToServers(client.peer)(all)
    assert.equal(new Set(chosen).size, 10)
    assert.ok(chosen.every((peer) => all.find((member) => member.peer === peer)!.server))
    assert.equal(attachToServers('peer-0')(all).length, 11)
  })

  it('spreads clients over the servers', () => {
    const used = new Set(all.slice(12).flatMap((client) => attachToServers(client.peer, { pool: 1 })(all)))
    assert.ok(used.size > 6, `${used.size} of 12 servers`)
  })
})

describe('the choice of an overlay', () => {
  const size = (nodes: number, full = 0, sparse = 0) => ({ nodes, full, sparse })

  it('switches to HyParView above the limit and back well below it, after a delay', () => {
    const choice = new OverlayChoice(50)
    assert.equal(choice.choose(size(50), 0), 'full-mesh')
    assert.equal(choice.choose(size(51), 1_000), 'full-mesh')
    assert.equal(choice.choose(size(51), 3_000), 'hyparview')
    assert.equal(choice.choose(size(40), 10_000), 'hyparview')
    assert.equal(choice.choose(size(35), 20_000), 'hyparview')
    assert.equal(choice.choose(size(35), 49_000), 'hyparview')
    assert.equal(choice.choose(size(35), 50_000), 'full-mesh')
  })

  it('gives a reason', () => {
    const choice = new OverlayChoice(50)
    const choiceAt = (nodes: number, now: number) => {
      choice.choose(size(nodes), now)
      return choice.explain(nodes)
    }
    const rule =
      'a full mesh up to 35, HyParView above 50, after a short delay; in between, the overlay that most peers use'
    assert.deepEqual(choiceAt(30, 0), { chosen: 'full-mesh', reason: `30 nodes: ${rule}` })
    choiceAt(51, 1_000)
    assert.deepEqual(choiceAt(51, 3_000), { chosen: 'hyparview', reason: `51 nodes: ${rule}` })
    assert.match(choiceAt(Number.POSITIVE_INFINITY, 4_000).reason, /^more nodes than the view holds: /)
  })

  it('does not flap at the limit', () => {
    const choice = new OverlayChoice(50)
    for (let now = 0; now < 60_000; now += 1_000) {
      assert.equal(choice.choose(size(now % 2_000 === 0 ? 50 : 51), now), 'full-mesh')
    }
  })

  it('follows the majority between the thresholds and on joining', () => {
    assert.equal(new OverlayChoice(50).choose(size(1_000, 0, 999), 0), 'hyparview')
    assert.equal(new OverlayChoice(50).choose(size(45, 1, 43), 0), 'hyparview')
    assert.equal(new OverlayChoice(50).choose(size(45, 43, 1), 0), 'full-mesh')
  })
})
