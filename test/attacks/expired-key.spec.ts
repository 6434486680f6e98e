import assert from 'node:assert/strict'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'

describe('attack: an expired key', () => {
  it('is rejected from any peer', async () => {
    await using thief = await openInternals()
    await using victim = await openInternals({ bootstrap: thief.node.multiaddrs })
    const events = record(victim.node.events())
    await thief.node.agent('planner')
    const { blob, id, until } = await victim.services.keys.of(thief.peer, 'planner')
    await withHonestTraffic(victim.node, thief.node, async () => {
      // The thief keeps the key while the victim's clock advances.
      victim.clock.ahead = until - Date.now() + victim.node.config.security.clockSkew + 1
      assert.equal(victim.services.keys.byId(id), undefined)
      await assert.rejects(victim.services.keys.admit(blob), { code: 'ERR_UNTRUSTED' })
      const refused = await events.first((event) => event.kind === 'key-refused')
      assert.deepEqual([refused.reason, refused.key], ['expired', id])
    })
  })
})
