import assert from 'node:assert/strict'
import { meshOf } from '../kit/mesh.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

describe('a host that was compromised', () => {
  it('can be revoked mesh-wide only by authorized peers', async () => {
    await using mesh = await meshOf({}, {}, {}, {})
    const [operator, honest, other, stolen] = mesh.nodes
    const allow = { effect: 'allow', from: '*', to: '*' } as const
    for (const node of [operator, honest, other]) {
      node.authority.use([
        { effect: 'allow', action: 'admin', from: operator.peerId, to: '*' },
        ...(['host', 'request', 'send'] as const).map((action) => ({ ...allow, action }))
      ])
    }
    const events = record(honest.events())
    const thief = stolen.peerId.toString()
    await assert.rejects(other.keys.revoke(thief), { code: 'ERR_FORBIDDEN' })
    await operator.keys.revoke(thief)
    const { at: _, ...told } = await events.first((event) => event.kind === 'key-revoked')
    assert.deepEqual(told, { kind: 'key-revoked', peer: thief, key: undefined, issuer: operator.peerId.toString() })
    for (const node of [operator, honest, other]) {
      await until('the host is gone', () => node.peers().every(({ peerId }) => peerId !== thief))
      assert.equal(node.peers().length, 2)
    }
  })
})
