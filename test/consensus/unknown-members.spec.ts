import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'
import { openGroups } from './fixtures.ts'

const LONG_WAIT = { timeout: 30_000 }

describe('consensus: members unknown to a host', () => {
  it('are accepted by a voter that missed the change once a known member vouches for them [slow]', async () => {
    await using mesh = await createMesh({ nodes: 6, seed: 4 })
    const ids = mesh.nodes.map(({ peerId }) => peerId)
    const groups = await openGroups(mesh, 3)
    await groups[5]!.propose('x', 1)
    mesh.partition([2], [0, 1, 3, 4, 5])
    // No link buffers messages for it from now on.
    await mesh.advance(20_000)
    await groups[5]!.changeVoters([ids[2]!, ids[3]!, ids[4]!], LONG_WAIT)
    await groups[5]!.propose('x', 2, LONG_WAIT)
    mesh.heal()
    // With one new voter gone, the majority needs the lagging one.
    mesh.crash(3)
    await groups[5]!.propose('x', 3, LONG_WAIT)
    assert.equal(await groups[2]!.read('x', LONG_WAIT), 3)
    assert.deepEqual(
      groups[2]!.status().voters,
      [2, 3, 4].map((i) => String(ids[i]))
    )
  })

  it('can add a host that knows only the removed founders', async () => {
    await using mesh = await createMesh({ nodes: 6, seed: 6 })
    const ids = mesh.nodes.map(({ peerId }) => peerId)
    const groups = await openGroups(mesh, 2)
    await groups[5]!.propose('x', 1)
    await groups[5]!.changeVoters([ids[2]!, ids[3]!], LONG_WAIT)
    await groups[5]!.changeVoters([ids[4]!], LONG_WAIT)
    assert.equal(await groups[4]!.read('x', LONG_WAIT), 1)
    assert.equal(groups[4]!.status().role, 'leader')
  })
})
