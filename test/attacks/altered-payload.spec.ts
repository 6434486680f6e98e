import assert from 'node:assert/strict'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'
import { tapSecure } from '../kit/wiretap.ts'

describe('attack: an altered payload', () => {
  for (const asked of [{ authenticate: true }, { sign: true }, { encrypt: true }]) {
    it(`closes the channel and reaches no handler: ${Object.keys(asked)}`, async () => {
      await using victim = await openInternals()
      await using sender = await openInternals({ bootstrap: victim.node.multiaddrs })
      const events = record(victim.node.events())
      const got: unknown[] = []
      await victim.node.agent('bank', { receive: ({ data }) => void got.push(data) })
      const planner = await sender.node.agent('planner')
      let altering = false
      let altered = 0
      tapSecure(sender.services.host, (bytes) => {
        if (altering) {
          bytes[bytes.length - 40]! ^= 1
          altered++
        }
        return [bytes]
      })
      await withHonestTraffic(sender.node, victim.node, async () => {
        await planner.send('bank', { pay: 5 }, asked)
        altering = true
        const lost = planner.send('bank', { pay: 6 }, { ...asked, retryStrategy: 'fixed' })
        const refused = await events.first((event) => event.kind === 'refused' && 'protocol' in event)
        assert.equal('code' in refused && refused.code, 'ERR_UNTRUSTED')
        assert.ok(altered > 0)
        assert.deepEqual(got, [{ pay: 5 }])
        // Once the tampering stops, the message arrives exactly once.
        altering = false
        assert.equal((await lost).status, 'delivered')
        assert.deepEqual(got, [{ pay: 5 }, { pay: 6 }])
      })
      assert.ok(victim.services.links.refusals.get('ERR_UNTRUSTED')! > 0)
    })
  }
})
