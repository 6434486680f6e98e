import assert from 'node:assert/strict'
import { encodeStandalone } from '../../protocols/envelope/header/standalone.ts'
import { encodeGossip } from '../../protocols/plumtree/codec.ts'
import { FRAME, PLUMTREE } from '../../protocols/plumtree/constants.ts'
import { BatchWriter, packetToSign, sealPacket, signatureInput } from '../../protocols/publish-subscribe/codec.ts'
import { channelName } from '../../protocols/publish-subscribe/constants.ts'
import { channelOf } from '../../src/base/core/topic.ts'
import { sourceOf } from '../../src/messaging/source.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { type Insider, insiderAmong } from '../kit/insider.ts'
import { meshOf } from '../kit/mesh.ts'
import { record } from '../kit/record.ts'

const TOPIC = 'news.now'
const CHANNEL = channelOf(TOPIC)

/** Builds a broadcast packet as the insider's node would. */
async function packetOf({ peer, message, network, services }: Insider, data: string): Promise<Uint8Array> {
  const batch = new BatchWriter()
  batch.add(TOPIC, encodeStandalone(message(sourceOf(peer, 'reporter'), TOPIC, data).draft))
  const epoch = services.membership.self.incarnation
  const head = { publisher: peer, epoch, time: Date.now(), channel: CHANNEL, number: 1, ask: undefined }
  const signed = packetToSign({ ...head, batch: batch.finish() })
  return sealPacket(signed, await network.host.sign(signatureInput(signed)))
}

describe('attack: a relay that replaces payloads', () => {
  it('is reported and cannot suppress the genuine payload by arriving first', async () => {
    const wide = { limits: { directFanout: 0 } }
    await using mesh = await meshOf(wide, wide)
    const [victim, other] = mesh.nodes
    await using publisher = await insiderAmong(mesh.nodes)
    await using relay = await insiderAmong(mesh.nodes)
    const reader = await victim.agent('reader')
    const subscription = reader.subscribe('news.>', { delivery: 'at-most-once' })
    await subscription.ready
    const heard = record(subscription)
    const refusals = record(victim.events())
    const pass = (by: Insider, payload: Uint8Array): void => {
      const link = by.services.links.to(String(victim.peerId), PLUMTREE, 'normal')
      link.send(FRAME.gossip, encodeGossip(channelName(CHANNEL), payload, 1), true)
    }
    await withHonestTraffic(victim, other, async () => {
      const genuine = await packetOf(publisher, 'genuine')
      const altered = genuine.slice()
      // Alter the payload after the prefix that identifies the packet.
      altered[genuine.length - 70]! ^= 1
      pass(relay, altered)
      await refusals.first((event) => 'reason' in event && event.reason === 'forged')
      pass(publisher, genuine)
      await heard.first(({ data }) => data === 'genuine')
    })
    assert.equal(heard.all.length, 1)
  })
})
