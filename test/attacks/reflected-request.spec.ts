import assert from 'node:assert/strict'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'
import { tapSecure } from '../kit/wiretap.ts'

describe('attack: a request reflected to its sender', () => {
  it("is not accepted as another agent's request", async () => {
    await using victim = await openInternals()
    await using mirror = await openInternals({ bootstrap: victim.node.multiaddrs })
    const answered: unknown[] = []
    const bank = { handle: { 'pay.now': ({ data }: { data: unknown }) => void answered.push(data) } }
    await mirror.node.agent('bank', bank)
    const planner = await victim.node.agent('planner')
    const recorded: Uint8Array[] = []
    let protocol = ''
    tapSecure(victim.services.host, (bytes, channel) => {
      protocol = channel.protocol
      recorded.push(bytes)
      return [bytes]
    })
    await planner.request('bank', 5, { type: 'pay.now', authenticate: true })
    // The victim has an agent of the same name, which could accept the reflected request.
    await victim.node.agent('bank', bank)
    const events = record(victim.node.events())
    await withHonestTraffic(victim.node, mirror.node, async () => {
      const channel = await mirror.services.host.open(victim.peer, protocol)
      channel.onBytes = channel.onClose = () => {}
      for (const bytes of recorded) channel.write(bytes)
      const refused = await events.first((event) => event.kind === 'refused' && 'protocol' in event)
      assert.equal('code' in refused && refused.code, 'ERR_UNTRUSTED')
    })
    assert.deepEqual(answered, [5])
  })
})
