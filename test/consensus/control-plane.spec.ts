import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

describe('the control plane', () => {
  it('is a group that every node opens at its start, as a voter or as a client', async () => {
    await using mesh = await createMesh({ nodes: 4, seed: 1, controlPlane: { voters: [0, 1, 2] } })
    const voters = mesh.nodes.slice(0, 3).map(({ peerId }) => String(peerId))
    const roles: string[] = []
    for (const node of mesh.nodes) {
      const [group] = node.consensusGroups()
      assert.equal(group!.name, 'control-plane')
      const same = await node.consensus('control-plane', { voters })
      await same.propose(node.name, 1)
      roles.push(same.status().role)
    }
    assert.deepEqual(roles.toSorted(), ['client', 'follower', 'follower', 'leader'])
    assert.equal(roles[3], 'client')
    const [first] = mesh.nodes
    const others = { voters: voters.slice(1) }
    await assert.rejects(first!.consensus('control-plane', others), { code: 'ERR_VOTERS_MISMATCH' })
  })

  it('is opened by name on a client that has discovered it', async () => {
    await using mesh = await createMesh({ nodes: [{ controlPlane: { expect: 1 } }, {}, {}], disks: true })
    const [voter, first, second] = mesh.nodes
    const byName = await first!.consensus('control-plane', { timeout: 20_000 })
    await byName.propose('mode', 'draining')
    await using lock = await byName.lock('migrate')
    const byVoters = await second!.consensus('control-plane', { voters: [voter!.peerId] })
    assert.equal(await byVoters.read('mode'), 'draining')
    await assert.rejects(byVoters.lock(lock.name), { code: 'ERR_LOCK_TIMEOUT' })
    assert.equal(await (await voter!.consensus('control-plane')).read('mode'), 'draining')
  })

  it('cannot be opened by name in a mesh that has none', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    await assert.rejects(mesh.nodes[0]!.consensus('control-plane'), { code: 'ERR_NO_CONSENSUS' })
  })

  it('exists only if configured', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 1 })
    assert.deepEqual(mesh.nodes[0]!.consensusGroups(), [])
  })

  it('starts and stops with a single real node', async () => {
    await using named = await createNode({ start: false })
    const node = await createNode({ controlPlane: { voters: [named.peerId] } })
    const [group] = node.consensusGroups()
    assert.equal(group!.status().role, 'client')
    assert.deepEqual(node.config.controlPlane.voters, [String(named.peerId)])
    await node.stop()
  })
})
