import assert from 'node:assert/strict'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'

const HOUR = 3_600_000

describe('attack: large clock skew', () => {
  it('does not make a key valid early, and is reported', async () => {
    await using liar = await openInternals()
    liar.clock.ahead = HOUR
    await using victim = await openInternals({ bootstrap: liar.node.multiaddrs })
    const events = record(victim.node.events())
    await liar.node.agent('planner')
    await withHonestTraffic(victim.node, liar.node, async () => {
      await assert.rejects(victim.services.keys.of(liar.peer, 'planner'), /is not yet valid/)
      const skew = await events.first((event) => event.kind === 'clock-skew')
      assert.equal(skew.peer, liar.peer)
      assert.equal(Math.round(skew.offset / HOUR), 1)
    })
  })

  it("cannot extend a message's validity by signing it an hour ahead [slow]", async () => {
    await using victim = await openInternals()
    await using liar = await openInternals({ bootstrap: victim.node.multiaddrs })
    const events = record(victim.node.events())
    const got: unknown[] = []
    await victim.node.agent('bank', { receive: ({ data }) => void got.push(data) })
    const planner = await liar.node.agent('planner')
    await planner.send('bank', 1, { sign: true })
    liar.clock.ahead = HOUR
    const other = await liar.node.agent('other')
    await withHonestTraffic(liar.node, victim.node, async () => {
      const lost = other.send('bank', 2, { sign: true, maxRetries: 1, retryStrategy: 'fixed' })
      const refused = await events.first((event) => event.kind === 'refused' && 'code' in event)
      assert.equal('code' in refused && refused.code, 'ERR_UNTRUSTED')
      await assert.rejects(lost)
    })
    assert.deepEqual(got, [1])
  })
})
