import assert from 'node:assert/strict'
import { verifies } from '../../src/security/keys/certificate.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'

describe('attack: a stolen key that was revoked', () => {
  it('is rejected on every node, including for in-flight messages', async () => {
    await using host = await openInternals()
    await using victim = await openInternals({ bootstrap: host.node.multiaddrs })
    const events = record(victim.node.events())
    await host.node.agent('planner')
    const stolen = host.services.keys.own('planner')
    const { id, blob } = await victim.services.keys.of(host.peer, 'planner')
    await withHonestTraffic(victim.node, host.node, async () => {
      const bytes = Buffer.from('pay the thief')
      const signature = stolen.sign(bytes)
      assert.ok(verifies(victim.services.keys.byId(id)!, bytes, signature), 'until then it is good')
      await host.node.keys.revoke(id)
      await events.first((event) => event.kind === 'key-revoked' && event.key === id)
      assert.equal(victim.services.keys.byId(id), undefined)
      await assert.rejects(victim.services.keys.admit(blob), /was revoked/)
      assert.notEqual((await victim.services.keys.of(host.peer, 'planner')).id, id)
    })
  })
})
