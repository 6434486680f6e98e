import assert from 'node:assert/strict'
import { MeshError } from '../../protocols/errors.ts'
import { encodeGossip } from '../../protocols/gossip/codec.ts'
import { FRAME, GOSSIP, MAP_TOPIC } from '../../protocols/gossip/constants.ts'
import { encodeChanges } from '../../protocols/gossip/map-codec.ts'
import type { GossipMessage } from '../../protocols/gossip/messages.ts'
import { BatchWriter, openPacket, packetToSign, sealPacket, signatureInput } from '../../protocols/gossip/packet.ts'
import { DEFAULT_QUEUE_LIMITS } from '../../src/base/core/flow/watermarks.ts'
import { createDirectory } from '../../src/directory/directory.ts'
import { GossipDriver } from '../../src/gossip/gossip.ts'
import { GossipSender, type OutgoingGossip } from '../../src/gossip/sender.ts'
import type { GossipComponents, GossipEvent } from '../../src/gossip/types.ts'
import type { Links } from '../../src/links/types.ts'
import { SharedPins } from '../../src/membership/shared-pins.ts'
import { StoredCopies } from '../../src/membership/stored-copies.ts'
import { createMemoryStore } from '../../src/storage/store/memory-store.ts'
import { codec, createTestMesh, message, type TestMesh, type TestNode } from '../pubsub/mesh.ts'

interface Gossiper extends TestNode {
  gossip: GossipDriver
  told: GossipEvent[]
  heard: unknown[]
}

const CENSUS = {
  kind: 'map-census',
  version: 0,
  ready: true,
  changedAt: 0,
  floor: 0,
  buckets: [],
  extent: 'whole'
} as const
const TOPIC = 'config.changed'
const rumour = (data: unknown): Uint8Array => codec.encode(message(TOPIC, data)).rest

function sendAll(links: Links, sendings: OutgoingGossip[]): void {
  new GossipSender({ links, broadcast: {} } as GossipComponents).sendAll(sendings)
}

describe('the gossip of a node', () => {
  let mesh: TestMesh
  let nodes: Gossiper[]

  beforeEach(async () => {
    mesh = await createTestMesh(3)
    nodes = mesh.nodes.map((node) => {
      const { place, links, membership } = node
      const { host, broadcast } = place.network
      const told: GossipEvent[] = []
      const store = createMemoryStore()
      const gossip = new GossipDriver({
        host,
        links,
        broadcast,
        membership,
        pins: new SharedPins(membership),
        directory: createDirectory({
          ...place.network,
          links,
          clock: place.clock,
          membership,
          neighbours: () => [],
          reunite: () => {}
        }),
        copies: new StoredCopies(membership, place.clock),
        clock: place.clock,
        rng: place.rng,
        codec,
        store: () => store,
        neighbours: () => [],
        admits: () => true,
        dropped: () => {},
        options: { interval: 1_000 },
        skew: 60_000,
        emit: (event) => void told.push(event)
      })
      const heard: unknown[] = []
      const listen = async (): Promise<void> => {
        for await (const { message } of gossip.listen('config.>', DEFAULT_QUEUE_LIMITS)) heard.push(message.data)
      }
      listen().catch(({ code }) => heard.push(code))
      return { ...node, gossip, told, heard }
    })
    await mesh.world.time.advance(1_000)
  })
  afterEach(() => mesh.stop())

  /** A packet signed by `by`, with the fields in `claims`. */
  async function seal(
    by: Gossiper,
    claims: { origin?: string; number?: number; time?: number },
    topic = TOPIC,
    bytes = rumour('x')
  ) {
    const batch = new BatchWriter()
    batch.add(topic, bytes)
    const head = {
      origin: by.peer,
      life: 1,
      number: 1,
      oldest: 1,
      time: by.place.clock.now(),
      ttl: 30_000,
      fanout: 3,
      ...claims
    }
    const signed = packetToSign(head, batch.finish())
    return sealPacket(signed, await by.place.network.host.sign(signatureInput(signed)))
  }

  it('accepts each signed broadcast once and counts invalid ones', async () => {
    const [victim, origin, liar] = nodes as [Gossiper, Gossiper, Gossiper]
    const hear = async (bytes: Uint8Array) => {
      void victim.place.network.broadcast.onMessage(GOSSIP, bytes, 1)
      await mesh.world.time.advance(10)
    }
    const genuine = await seal(origin, {})
    const altered = Uint8Array.from(await seal(origin, { number: 2 }))
    altered[altered.length - 70]! ^= 1
    await hear(await seal(liar, { origin: origin.peer, number: 3 }))
    await hear(altered)
    await hear(genuine)
    await hear(genuine)
    await hear(new Uint8Array(40))
    assert.deepEqual(victim.heard, ['x'])
    await mesh.world.time.advance(2_000)
    const refused = victim.told.filter((event) => event.kind === 'refused')
    assert.deepEqual(
      refused.map(({ peer, reason, count }) => [peer, reason, count]),
      [
        [origin.peer, 'forged', 1],
        ['', 'malformed', 1],
        [origin.peer, 'forged', 1]
      ]
    )
  })

  it("rejects expired packets regardless of the relay's claimed age", async () => {
    const [victim, origin, keeper] = nodes as [Gossiper, Gossiper, Gossiper]
    const kept = await seal(origin, {})
    const ahead = await seal(origin, { number: 2, time: origin.place.clock.now() + 10_000_000 })
    void victim.place.network.broadcast.onMessage(GOSSIP, ahead, 1)
    await mesh.world.time.advance(100_000)
    void victim.place.network.broadcast.onMessage(GOSSIP, kept, 1)
    const { kind, body } = encodeGossip({ kind: 'packet', packet: openPacket(kept), hops: 1, age: 0 })
    keeper.links.to(victim.peer, GOSSIP, 'bulk').send(kind, body, true)
    await mesh.world.time.advance(2_000)
    assert.deepEqual(victim.heard, ['ERR_GAP'])
    const stale = victim.told.filter((event) => event.kind === 'refused' && event.reason === 'stale')
    assert.equal(
      stale.reduce((sum, event) => sum + (event as { count: number }).count, 0),
      3
    )
  })

  it('aborts only the stream that relays a forged packet', async () => {
    const [victim, origin, liar] = nodes as [Gossiper, Gossiper, Gossiper]
    const link = liar.links.to(victim.peer, GOSSIP, 'bulk')
    const send = async (bytes: Uint8Array) => {
      const { kind, body } = encodeGossip({ kind: 'packet', packet: openPacket(bytes), hops: 1, age: 0 })
      link.send(kind, body, true)
      await mesh.world.time.advance(200)
    }
    await send(await seal(origin, {}))
    assert.deepEqual([victim.heard, link.closed], [['x'], false])
    await send(await seal(liar, { origin: origin.peer, number: 2 }))
    assert.deepEqual([victim.heard, link.closed], [['x'], true])
    await mesh.world.time.run(origin.gossip.spread(TOPIC, rumour('y'), 30_000, 3), 1_000)
    await mesh.world.time.advance(1_000)
    assert.deepEqual(victim.heard, ['x', 'y'])
  })

  it("accepts only the origin's own writes in a map rumour", async () => {
    const [victim, origin, liar] = nodes as [Gossiper, Gossiper, Gossiper]
    const map = victim.gossip.maps.open('last-writer-wins-map/flags', false)
    const tell = async (by: Gossiper, number: number) => {
      const cell = { key: `by-${number}`, writer: `${origin.peer}/1`, number, time: 1, value: Uint8Array.of(1) }
      const bytes = encodeChanges([{ key: cell.key, cell, over: [] }])
      const packet = await seal(by, { number }, `${MAP_TOPIC}last-writer-wins-map/flags`, bytes)
      void victim.place.network.broadcast.onMessage(GOSSIP, packet, 1)
      await mesh.world.time.advance(10)
    }
    await tell(origin, 1)
    await tell(liar, 2)
    assert.deepEqual(
      Array.from(map.state.cells(), ({ key }) => key),
      ['by-1']
    )
    assert.deepEqual(victim.told, [{ kind: 'refused', peer: liar.peer, reason: 'malformed', count: 1 }])
  })

  it('rejects undecodable map values on every path', async () => {
    const [victim, , liar] = nodes as [Gossiper, Gossiper, Gossiper]
    const cellBy = (key: string, value: Uint8Array) => ({ key, writer: `${liar.peer}/1`, number: 1, time: 1, value })
    const wrong = {
      'last-writer-wins-map/x': cellBy('x', Uint8Array.of(0xc1)),
      'observed-remove-set/x': cellBy('wQ', new Uint8Array(0))
    }
    for (const [number, [id, cell]] of Object.entries(wrong).entries()) {
      const map = victim.gossip.maps.open(id, false)
      const changes = [{ key: cell.key, cell, over: [] }]
      const packet = await seal(liar, { number: number + 1 }, `${MAP_TOPIC}${id}`, encodeChanges(changes))
      void victim.place.network.broadcast.onMessage(GOSSIP, packet, 1)
      const link = liar.links.to(victim.peer, GOSSIP, 'bulk')
      sendAll(liar.links, [{ to: victim.peer, message: { kind: 'map-changes', map: id, changes } }])
      await mesh.world.time.advance(1_000)
      assert.deepEqual([map.state.size, link.closed], [0, true], id)
    }
    assert.equal(victim.told.filter((event) => event.kind === 'refused' && event.reason === 'malformed').length, 2)
  })

  it('fetches a map from another peer if the first is silent', async () => {
    const [silent, writer, reader] = nodes as [Gossiper, Gossiper, Gossiper]
    const open = (node: Gossiper) => node.gossip.maps.open('last-writer-wins-map/flags', false)
    const maps = [open(silent), open(writer)] as const
    maps[1].write('old', Uint8Array.of(1))
    await mesh.world.time.run(Promise.all(maps.map(({ ready }) => ready)), 10_000)
    await mesh.world.time.advance(15_000)
    silent.gossip.maps.receive = () => {}
    const late = open(reader)
    let isReady = false
    void late.ready.then(() => (isReady = true))
    for (let i = 0; i < 20 && !isReady; i++) {
      maps[1].write('new', Uint8Array.of(i))
      await mesh.world.time.advance(500)
    }
    assert.deepEqual([isReady, late.state.size], [true, 2])
  })

  it('keeps writing after a peer marks its future writes as removed', async () => {
    const [writer, reader, liar] = nodes as [Gossiper, Gossiper, Gossiper]
    const open = (node: Gossiper) => node.gossip.maps.open('last-writer-wins-map/flags', false)
    const [written, read] = [open(writer), open(reader)]
    await mesh.world.time.run(Promise.all([written.ready, read.ready]), 10_000)
    written.write('before', Uint8Array.of(1))
    await mesh.world.time.advance(1_000)
    const name = written.state.get('before')!.writer
    const seen = [[name, [1, Number.MAX_SAFE_INTEGER]]] as const
    // A census counts only as the answer to a digest.
    liar.gossip.maps.receive = (from, digest) => {
      if (digest.kind !== 'map-digest') return
      sendAll(liar.links, [{ to: from, message: { ...CENSUS, map: read.id, token: digest.token, seen } }])
    }
    sendAll(liar.links, [{ to: reader.peer, message: { kind: 'map-compare', map: read.id, sum: 0, version: 0 } }])
    await mesh.world.time.advance(200)
    written.write('lost', Uint8Array.of(2))
    await mesh.world.time.advance(5_000)
    written.write('after', Uint8Array.of(3))
    await mesh.world.time.advance(5_000)
    const keys = [written, read].map(({ state }) => Array.from(state.cells(), ({ key }) => key).sort())
    assert.deepEqual(keys, [
      ['after', 'before'],
      ['after', 'before']
    ])
  })

  it('enforces the rumour size and per-node limits [slow]', async () => {
    const [spreader] = nodes as [Gossiper]
    const spread = (bytes: number) => spreader.gossip.spread(TOPIC, new Uint8Array(bytes), 30_000, 3)
    await assert.rejects(spread(65_537), { code: 'ERR_MESSAGE_TOO_LARGE' })
    const noise = async () => {
      for (;;) await spreader.gossip.spread(TOPIC, spreader.place.rng.bytes(60_000), 30_000, 3)
    }
    await assert.rejects(mesh.world.time.run(noise(), 60_000), { code: 'ERR_QUEUE_FULL', retryable: true })
  })

  it('closes listeners and maps on stop and refuses further calls', async () => {
    const [node] = nodes as [Gossiper]
    const map = node.gossip.maps.open('observed-remove-set/x', false)
    const reading = node.gossip.listen('>', DEFAULT_QUEUE_LIMITS).next()
    await mesh.world.time.run(node.gossip.stop(), 1_000)
    assert.equal((await reading).done, true)
    await assert.rejects(node.gossip.spread(TOPIC, rumour(1), 1_000, 3), { code: 'ERR_STOPPED' })
    assert.throws(() => map.write('a', Uint8Array.of(1)), { code: 'ERR_STOPPED' })
    assert.throws(() => node.gossip.maps.open('observed-remove-set/x', false), { code: 'ERR_STOPPED' })
  })
})

describe('the gossip sender', () => {
  it('stops after a failed message, because a census depends on earlier changes', () => {
    const taken: string[] = []
    const links = {
      to: (peer: string) => ({
        send: (kind: number) => {
          if (peer === 'full' && kind === FRAME.mapChanges) throw new MeshError('ERR_QUEUE_FULL', 'full')
          taken.push(`${peer} ${kind}`)
        }
      })
    } as unknown as Links
    const changes: GossipMessage = { kind: 'map-changes', map: 'm', changes: [] }
    const census: GossipMessage = { ...CENSUS, map: 'm', token: 1, seen: [] }
    const to = ['full', 'free']
    sendAll(
      links,
      [changes, census].flatMap((message) => to.map((to) => ({ to, message })))
    )
    assert.deepEqual(taken, [`free ${FRAME.mapChanges}`, `free ${FRAME.mapCensus}`])
  })
})
