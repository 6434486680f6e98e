import assert from 'node:assert/strict'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { record } from '../../kit/record.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'

const VOTERS = [0, 1, 2]
const OPERATOR = 3
const VISITOR = 4

const peer = (mesh: Mesh, i: number): string => String(mesh.nodes[i]!.peerId)
const groupOf = (mesh: Mesh, i: number) => mesh.nodes[i]!.consensusGroups()[0]!

/** The voters may only vote. Node 0 leads. */
async function fixture(seed: number): Promise<Mesh> {
  const mesh = await createMesh({ nodes: 5, seed, controlPlane: { voters: VOTERS } })
  await mesh.advance(3_000)
  const allow = (action: string, i: number) => ({ effect: 'allow', action, from: peer(mesh, i), to: 'control-plane' })
  const rules = [...VOTERS.map((i) => allow('vote', i)), allow('admin', OPERATOR), allow('read', OPERATOR)]
  // The rules of node 0 are more lenient, so that its own program can call the group.
  for (const i of VOTERS) mesh.nodes[i]!.authority.use(i === 0 ? [...rules, allow('read', 0)] : rules)
  await elect(mesh, 0)
  return mesh
}

async function elect(mesh: Mesh, i: number): Promise<void> {
  if (groupOf(mesh, i).status().role !== 'leader') await groupOf(mesh, OPERATOR).transferLeadership(peer(mesh, i))
  await mesh.advance(500)
}

describe('a leader that is deposed and elected again under access rules', () => {
  for (const { seeds, label } of seedTiers([1, 2, 3, 4, 5, 6], 1)) {
    it(`forwards no member record, and resumes recording ${label}`, async () => {
      for (const seed of seeds) {
        await using mesh = await fixture(seed)
        const events = VOTERS.map((i) => record(mesh.nodes[i]!.events()))
        // The record of this departure cannot commit before the leader steps down.
        for (const i of [1, 2]) mesh.block(i, 0)
        await mesh.nodes[VISITOR]!.stop()
        while (groupOf(mesh, 0).status().role === 'leader') await mesh.advance(50)
        mesh.heal()
        await mesh.advance(5_000)
        await elect(mesh, 0)
        await mesh.restart(VISITOR)
        await mesh.advance(2_000)
        await mesh.nodes[VISITOR]!.stop()
        await mesh.advance(12_000)
        const refusals = events.flatMap(({ all }) =>
          all.filter((e) => e.kind === 'forbidden' && e.action === 'propose')
        )
        const hosts = await mesh.nodes[OPERATOR]!.placement.hosts()
        assert.deepEqual([refusals.length, hosts.length], [0, 4], `seed ${seed}`)
      }
    })
  }

  it('returns to its own replica after another voter has denied a call', async () => {
    await using mesh = await fixture(1)
    const { placement } = mesh.nodes[0]!
    for (const i of [1, 2]) mesh.block(i, 0)
    const denied = assert.rejects(placement.hosts({ timeout: 20_000 }), { code: 'ERR_FORBIDDEN' })
    while (groupOf(mesh, 0).status().role === 'leader') await mesh.advance(50)
    mesh.heal()
    await mesh.advance(5_000)
    await denied
    await elect(mesh, 0)
    assert.equal((await placement.hosts()).length, 5)
  })
})
