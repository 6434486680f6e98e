import assert from 'node:assert/strict'
import { encodeGossip } from '../../protocols/gossip/codec.ts'
import { FRAME, GOSSIP } from '../../protocols/gossip/constants.ts'
import { openPacket } from '../../protocols/gossip/packet.ts'
import type { MeshError } from '../../src/index.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { insiderAmong } from '../kit/insider.ts'
import { record } from '../kit/record.ts'
import { restartableNodes } from '../kit/restartable-nodes.ts'

/** The rumour's ttl in ms, long enough for delivery on a busy machine. */
const LIFE = 1_000
/** All nodes share one clock, so rumours can expire without a skew allowance. */
const exact = { security: { clockSkew: 0 } }

describe('attack: replaying an expired rumour [slow]', () => {
  const { life, end } = restartableNodes()

  it('reaches neither nodes that forgot it nor nodes that never received it', async () => {
    const origin = await life('origin', [], exact)
    const victim = await life('victim', [origin], exact)
    await using insider = await insiderAmong([origin, victim], exact)
    const kept: Uint8Array[] = []
    const { broadcast } = insider.services.overlay
    const hear = broadcast.onMessage
    broadcast.onMessage = (channel, bytes, hops) => {
      if (channel === GOSSIP) kept.push(bytes.slice())
      return hear(channel, bytes, hops)
    }
    insider.services.gossip.listen('alarm.*', {
      highWatermark: 1,
      lowWatermark: 0,
      maxQueue: { messages: 9, bytes: 999 }
    })
    const first = record(victim.gossip.listen('alarm.*'))
    for (let i = 0; kept.length === 0; i++) {
      await origin.gossip.spread('alarm.fire', i, { ttl: LIFE })
      await first.first(({ message }) => message.data === i)
    }
    await new Promise((resolve) => setTimeout(resolve, LIFE))

    await end(victim)
    for (const name of ['victim', 'late']) {
      const node = await life(name, [origin], exact)
      const listener = node.gossip.listen('alarm.*')
      // A replay cannot be told from a rumour of a node with a wrong clock, so the loop may have to continue after a gap.
      async function* rumours() {
        try {
          for await (const rumour of listener) yield rumour
        } catch (error) {
          assert.deepEqual((error as MeshError).details, { pattern: 'alarm.*', reason: 'clock' })
          yield* listener
        }
      }
      const heard = record(rumours())
      const refusals = record(node.events())
      await withHonestTraffic(node, origin, async () => {
        const { kind, body } = encodeGossip({ kind: 'packet', packet: openPacket(kept[0]!), hops: 1, age: 0 })
        insider.services.links.to(String(node.peerId), GOSSIP, 'bulk').send(kind, body, kind === FRAME.packet)
        // A node that has a later rumour of this incarnation knows that this one expired, and drops it silently.
        if (name === 'victim') await refusals.first((event) => 'reason' in event && event.reason === 'stale')
        await origin.gossip.spread('alarm.over', name)
        await heard.first(({ message }) => message.data === name)
      })
      const risen = heard.all.filter(({ message }) => message.routing?.topic === 'alarm.fire')
      assert.deepEqual(risen, [])
    }
  })
})
