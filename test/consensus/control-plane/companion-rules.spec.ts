import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'

describe('a companion group whose voters may not read the control plane', () => {
  it('follows a change of voters although it has another leader', async () => {
    await using mesh = await createMesh({ nodes: 3, seed: 1, disks: true, controlPlane: { voters: [0, 1, 2] } })
    await mesh.advance(8_000)
    const peers = mesh.nodes.map(({ peerId }) => String(peerId))
    const jobsLeader = peers.indexOf(mesh.nodes[0]!.controlPlane().groups[0]!.leader!)
    const node = mesh.nodes[(jobsLeader + 1) % 3]!
    const control = node.consensusGroups()[0]!
    if (control.status().role !== 'leader') await control.transferLeadership(node.peerId)
    await mesh.advance(500)
    const rules = peers.flatMap((from) =>
      ['vote', 'admin'].map((action) => ({ effect: 'allow', action, from, to: 'control-plane' }))
    )
    for (const { authority } of mesh.nodes) authority.use(rules)
    await control.changeVoters([peers[jobsLeader]!, node.peerId])
    await mesh.advance(5_000)
    assert.deepEqual(
      node.controlPlane().groups.map(({ voters }) => voters.length),
      [2, 2]
    )
  })
})
