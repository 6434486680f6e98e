import assert from 'node:assert/strict'
import { BatchWriter } from '../../../protocols/publish-subscribe/batch.ts'
import {
  decodeRepair,
  encodeRepair,
  packetToSign,
  sealPacket,
  signatureInput
} from '../../../protocols/publish-subscribe/codec.ts'
import {
  channelName,
  FRAME,
  MAX_GOSSIP_BYTES,
  PUBLISH_SUBSCRIBE
} from '../../../protocols/publish-subscribe/constants.ts'
import { channelOf } from '../../../src/base/core/topic.ts'
import { codec, collect, createTestMesh, message, type TestNode } from '../mesh.ts'

const limits = { directFanout: 2, settle: 500 }
const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
const topic = 'orders.eu'
const channel = channelOf(topic)

/** A signed packet with one message, as a publisher would send it. */
async function packet(
  by: TestNode,
  claim: { number: number; epoch?: number; time?: number; publisher?: string; channel?: number },
  data: unknown
): Promise<Uint8Array> {
  const writer = new BatchWriter()
  writer.add(topic, codec.encode(message(topic, data)).rest)
  const fields = {
    publisher: by.peer,
    epoch: 1,
    time: by.place.clock.now(),
    channel,
    ask: undefined,
    batch: writer.finish(),
    ...claim
  }
  const signed = packetToSign(fields)
  return sealPacket(signed, await by.place.network.host.sign(signatureInput(signed)))
}

async function wideMesh(count: number, options = {}) {
  const mesh = await createTestMesh(count, { limits, ...options })
  const subscriptions = mesh.nodes.slice(1).map(({ pubsub }) => pubsub.subscribe('orders.>', AT_MOST_ONCE))
  await mesh.world.time.run(Promise.all(subscriptions.map(({ ready }) => ready)), 10_000)
  const read = subscriptions.map(collect)
  await mesh.world.time.advance(3_000)
  return { mesh, read, subscriptions }
}

describe('broadcast channels', () => {
  it('deliver everything to 20 nodes despite 10% loss [slow]', async () => {
    const { mesh, read } = await wideMesh(20, { loss: 0.1, seed: 7 })
    const { pubsub } = mesh.nodes[0]!
    for (let i = 0; i < 300; i++) {
      void pubsub.publish(message(topic, i))
      if (i % 10 === 9) await mesh.world.time.advance(5)
    }
    await mesh.world.time.advance(20_000)
    for (const list of read)
      assert.deepEqual(
        list.map(({ data }) => data),
        Array.from({ length: 300 }, (_, i) => i)
      )
    const stats = pubsub.stats()
    assert.ok(stats.batches.gossip >= 30 && stats.batches.direct === 0, JSON.stringify(stats))
    assert.ok(stats.repaired > 0)
    await mesh.stop()
  })

  for (const partial of [true, false]) {
    it(`${partial ? 'add' : 'omit'} "joined" in a repair if the view is ${partial ? 'partial' : 'complete'}`, async () => {
      const { mesh } = await wideMesh(6)
      const [publisher, receiver] = mesh.nodes as [TestNode, TestNode]
      receiver.membership.partial = partial
      const link = receiver.links.to(publisher.peer, PUBLISH_SUBSCRIBE, 'normal')
      const send = link.send.bind(link)
      const repairs: boolean[] = []
      link.send = (kind, body, counted) => {
        if (kind === FRAME.repair) repairs.push('joined' in decodeRepair(body))
        return send(kind, body, counted)
      }
      await publisher.place.network.broadcast.publish(channelName(channel), await packet(publisher, { number: 2 }, 'x'))
      await mesh.world.time.advance(5_000)
      assert.deepEqual([...new Set(repairs)], [partial])
      await mesh.stop()
    })
  }

  it('give an unknown subscriber the broadcasts since it joined, but no packet that used only links', async () => {
    const { mesh, subscriptions } = await wideMesh(7)
    const [{ pubsub, peer }, stranger] = mesh.nodes as [TestNode, TestNode]
    await subscriptions[0]!.close()
    await mesh.world.time.advance(3_000)
    const publish = async (data: string): Promise<void> => {
      await mesh.world.time.run(pubsub.publish(message(topic, data)), 1_000)
      await mesh.world.time.advance(100)
    }
    await publish('before')
    const joined = stranger.pubsub.context.steady.now()
    await publish('broadcast')
    await publish('x'.repeat(MAX_GOSSIP_BYTES))
    await mesh.world.time.advance(10_000)
    const { repaired } = pubsub.stats()
    const link = stranger.links.to(peer, PUBLISH_SUBSCRIBE, 'normal')
    link.send(FRAME.repair, encodeRepair({ epoch: 1, channel, from: 1, to: 3, joined }), false)
    await mesh.world.time.advance(1_000)
    assert.equal(pubsub.stats().repaired - repaired, 1)
    await mesh.stop()
  })

  it('support acknowledgements', async () => {
    const { mesh } = await wideMesh(6)
    const evidence = await mesh.world.time.run(
      mesh.nodes[0]!.pubsub.publish(message(topic, 1), { waitFor: { subscribers: 5 } }),
      5_000
    )
    assert.equal(evidence.path, 'gossip')
    assert.equal(evidence.subscribers, 5)
    assert.equal(evidence.peers.length, 5)
    await mesh.stop()
  })

  it('use links for leading wildcards and new subscribers', async () => {
    const { mesh } = await wideMesh(6)
    const [first, second] = [mesh.nodes[1]!, mesh.nodes[0]!]
    const wild = first.pubsub.subscribe('*.eu', AT_MOST_ONCE)
    await mesh.world.time.run(wild.ready, 5_000)
    const read = collect(wild)
    await second.pubsub.publish(message(topic, 'x'))
    await mesh.world.time.advance(1_000)
    assert.deepEqual(
      read.map(({ data }) => data),
      ['x']
    )
    await mesh.stop()
  })

  it('refuse forged, replayed, stale, misplaced and malformed packets, and count each', async () => {
    const { mesh, read } = await wideMesh(6)
    const [publisher, victim, forger] = mesh.nodes as [TestNode, TestNode, TestNode]
    const { broadcast } = victim.place.network
    const hear = async (bytes: Uint8Array) => {
      void broadcast.onMessage(channelName(channel), bytes, 1)
      await mesh.world.time.advance(200)
    }
    const genuine = await packet(publisher, { number: 1, epoch: 5 }, 'genuine')
    await hear(genuine)
    await hear(genuine)
    await hear(await packet(forger, { number: 2, epoch: 5, publisher: publisher.peer }, 'forged'))
    const tampered = genuine.slice()
    tampered[genuine.length - 70]! ^= 1
    await hear(await packet(publisher, { number: 9, epoch: 4 }, 'former life'))
    await hear(await packet(publisher, { number: 3, epoch: 5, channel: (channel + 1) % 64 }, 'misplaced'))
    await hear(new Uint8Array(40).fill(255))
    await hear(await packet(forger, { number: 1, publisher: 'nobody' }, 'no such key'))
    assert.deepEqual(
      read[0]!.map(({ data }) => data),
      ['genuine']
    )
    const { refused, duplicates } = victim.pubsub.stats()
    assert.deepEqual(refused, {
      forged: 2,
      stale: 1,
      malformed: 2,
      unverified: 0,
      uncertified: 0,
      sealed: 0,
      'too-many-patterns': 0,
      'too-large': 0
    })
    assert.equal(duplicates, 1)
    assert.ok(
      victim.events.some(
        (event) => event.kind === 'refused' && event.reason === 'forged' && event.peer === publisher.peer
      )
    )
    await hear(await packet(publisher, { number: 1, epoch: 6 }, 'next life'))
    assert.deepEqual(
      read[0]!.map(({ data }) => data),
      ['genuine', 'next life']
    )
    await mesh.stop()
  })

  it('fetch possible replays from the publisher without loss', async () => {
    const { mesh, read } = await wideMesh(6)
    const [publisher, victim] = mesh.nodes as [TestNode, TestNode]
    const { broadcast } = victim.place.network
    const channelled = channelName(channel)
    const keep = broadcast.onMessage
    const kept: Uint8Array[] = []
    // The channel delivers only replayed packets.
    broadcast.onMessage = (_name, bytes) => {
      kept.push(bytes.slice())
      return 'unproven'
    }
    await publisher.pubsub.publish(message(topic, 'genuine'))
    await mesh.world.time.advance(100)
    assert.deepEqual([read[0], kept.length], [[], 1])
    await mesh.world.time.advance(200_000)
    void keep(channelled, kept[0]!, 1)
    await mesh.world.time.advance(5)
    assert.deepEqual(read[0], [], 'only its publisher may deliver it now')
    await mesh.world.time.advance(1_000)
    assert.deepEqual(
      read[0]!.map(({ data }) => data),
      ['genuine']
    )
    void keep(channelled, kept[0]!, 1)
    // The publisher is gone, so no repair can be requested.
    void keep(channelled, await packet(publisher, { number: 70, epoch: 7, time: 1 }, 'of a life long ago'), 1)
    await mesh.world.time.advance(10_000)
    assert.equal(read[0]!.length, 1)
    assert.equal(victim.pubsub.stats().refused.stale, 2)
    await mesh.stop()
  })

  it('are used while a topic has many subscribers', async () => {
    const { mesh, read, subscriptions } = await wideMesh(6)
    const { pubsub } = mesh.nodes[0]!
    const publish = async (from: number) => {
      for (let i = from; i < from + 20; i++) {
        void pubsub.publish(message(topic, i))
        await mesh.world.time.advance(20)
      }
    }
    await publish(0)
    assert.equal(pubsub.stats().batches.direct, 0)
    for (const subscription of subscriptions.slice(1)) await subscription.close()
    await publish(20)
    await mesh.world.time.advance(2_000)
    assert.ok(pubsub.stats().batches.direct > 0)
    assert.equal(pubsub.stats().fences, 1)
    assert.deepEqual(
      read[0]!.map(({ data }) => data),
      Array.from({ length: 40 }, (_, i) => i)
    )
    await mesh.stop()
  })

  it('send oversized messages over links, in order', async () => {
    const { mesh, read } = await wideMesh(6)
    const { pubsub } = mesh.nodes[0]!
    for (const size of [10, 400_000, 20]) void pubsub.publish(message(topic, 'x'.repeat(size)))
    await mesh.world.time.advance(3_000)
    for (const list of read)
      assert.deepEqual(
        list.map(({ data }) => (data as string).length),
        [10, 400_000, 20]
      )
    await mesh.stop()
  })
})
