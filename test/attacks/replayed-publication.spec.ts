import assert from 'node:assert/strict'
import type { GossipSub } from '@libp2p/gossipsub'
import { encodeGossip } from '../../protocols/plumtree/codec.ts'
import { FRAME, PLUMTREE } from '../../protocols/plumtree/constants.ts'
import { PUBLISH_SUBSCRIBE } from '../../protocols/publish-subscribe/constants.ts'
import type { Node } from '../../src/index.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { insiderAmong } from '../kit/insider.ts'
import { record } from '../kit/record.ts'
import { restartableNodes } from '../kit/restartable-nodes.ts'
import { until } from '../kit/until.ts'

const wide = { limits: { directFanout: 0 } }

describe('attack: replayed publications [slow]', () => {
  const { life, end } = restartableNodes()

  async function listen(node: Node) {
    const reader = await node.agent('reader')
    const subscription = reader.subscribe('orders.>', { delivery: 'at-most-once' })
    await subscription.ready
    return { heard: record(subscription), refusals: record(node.events()) }
  }

  it('are not delivered again to existing, new or restarted subscribers', async () => {
    const publishing = await life('publisher', [], wide)
    const victim = await life('victim', [publishing], wide)
    await using insider = await insiderAmong([publishing, victim], wide)
    const accomplice = await insider.services.agents.register('accomplice', {}, {})
    const first = await listen(victim)
    await accomplice.subscribe('orders.>', { delivery: 'at-most-once' }).ready
    const kept: { channel: string; payload: Uint8Array }[] = []
    const { gossip } = insider.network.libp2p.services as unknown as { gossip: GossipSub }
    gossip.addEventListener('message', ({ detail: { topic, data } }) => {
      if (topic.startsWith(PUBLISH_SUBSCRIBE)) kept.push({ channel: topic, payload: data.slice(0, -1) })
    })
    const publisher = await publishing.agent('publisher')
    let count = 0
    const publish = (): Promise<unknown> => publisher.publish('orders.eu', ++count)
    await until('the insider to hear the channel', async () => {
      await publish()
      return kept.length >= 3
    })
    await first.heard.first(({ data }) => data === count)

    const replay = (node: Node): void => {
      const link = insider.services.links.to(String(node.peerId), PLUMTREE, 'normal')
      for (const { channel, payload } of kept) link.send(FRAME.gossip, encodeGossip(channel, payload, 1), true)
    }
    const isStale = (event: object): boolean => 'reason' in event && event.reason === 'stale'
    await withHonestTraffic(victim, publishing, async () => {
      replay(victim)
      await publish()
      await first.heard.first(({ data }) => data === count)
    })
    assert.equal(first.heard.all.length, count)

    await end(victim)
    for (const name of ['victim', 'late']) {
      const node = await life(name, [publishing], wide)
      const { heard, refusals } = await listen(node)
      const { membership } = insider.services
      await until('the insider to know its victim', () =>
        [...membership.members()].some(({ record }) => record.peer === String(node.peerId))
      )
      await withHonestTraffic(node, publishing, async () => {
        replay(node)
        await refusals.first(isStale)
        await publish()
        await heard.first(({ data }) => data === count)
      })
      assert.deepEqual(
        heard.all.map(({ data }) => data),
        [count]
      )
    }
  })
})
