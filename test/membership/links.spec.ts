import assert from 'node:assert/strict'
import type { Host } from '../../src/base/ports.ts'
import { LinkTable } from '../../src/links/link-table.ts'
import { MembershipDriver } from '../../src/membership/driver.ts'
import type { MembershipDriverOptions } from '../../src/membership/types.ts'
import { World, type WorldOptions } from '../../src/testing/world.ts'

const LIMITS = {
  queueBytes: 8 * 2 ** 20,
  window: { frames: 1_024, bytes: 2 ** 20 },
  maxFrame: 2 ** 20,
  streamsPerPeer: 32,
  handshakeTimeout: 5_000,
  readTimeout: 10_000,
  idleTimeout: 60_000
}

interface Resident {
  label: string
  peer: string
  membership: MembershipDriver
  refused: unknown[]
  links: LinkTable
  host: Host
}

/** The driver with production links on simulated hosts. */
async function settle(world: World, label: string, options: MembershipDriverOptions): Promise<Resident> {
  const { network, clock, rng } = await world.place(label)
  const { host } = network
  const refused: unknown[] = []
  const links = new LinkTable({
    host,
    clock,
    rng,
    formats: ['messagepack'],
    limits: LIMITS,
    onEvent: (event) => refused.push(event),
    onHeard: (peer) => membership.heard(peer)
  })
  const self = { name: label, region: 'eu', zone: undefined }
  const membership = new MembershipDriver({ host, links, clock, rng, self, options })
  host.onConnect = (peer) => membership.connected(peer)
  host.onDisconnect = (peer) => membership.disconnected(peer)
  await host.start()
  await membership.start()
  return { label, peer: host.peer, membership, refused, links, host }
}

async function mesh(count: number, conditions: WorldOptions) {
  const world = new World(conditions)
  const labels = Array.from({ length: count }, (_, i) => `m${i}`)
  const first = await settle(world, 'm0', {})
  const bootstrap = first.membership.self.addresses
  const nodes = [first]
  for (const label of labels.slice(1)) nodes.push(await settle(world, label, { bootstrap }))
  return { world, nodes, bootstrap }
}

function alive(node: Resident): string[] {
  return [...node.membership.members()].map((member) => member.record.name).sort()
}

describe('membership over links', () => {
  it('forms a mesh of twelve nodes with real signatures and framing [slow]', async () => {
    const { world, nodes } = await mesh(12, { seed: 1, latency: [1, 20] })
    await world.time.run(Promise.all(nodes.map(({ membership }) => membership.joined(11))), 20_000)
    for (const node of nodes) {
      assert.equal(alive(node).length, 11)
      assert.deepEqual(node.refused, [])
    }
  })

  it("has a peer's earlier changes once it has acknowledged ours, even if they waited for credit", async () => {
    const { world, nodes } = await mesh(2, { seed: 1, latency: [20, 20] })
    const [own, other] = nodes
    await world.time.advance(5_000)
    for (let i = 0; i < 300; i++) other!.membership.set(`entry/${i}`, 'x'.repeat(10_000))
    await world.time.run(own!.membership.announced(own!.membership.set('agent/caller/1', {})), 5_000)
    assert.equal(own!.membership.member(other!.peer)?.entries.size, 300)
  })

  it('dials every member at once after losing all connections', async () => {
    const { world, nodes } = await mesh(6, { seed: 1, latency: [1, 5] })
    for (const { label, host } of nodes) {
      await world.time.advance(5_000)
      world.forgetConnections(label)
      await world.time.advance(1_500)
      assert.equal(host.connected().length, 5)
    }
  })

  it('is back in the views with its entries within 2 s of the end of an isolation', async () => {
    const { world, nodes } = await mesh(3, { seed: 1, latency: [1, 5] })
    const [away, ...others] = nodes.toReversed()
    for (const outage of [7_000, 18_000, 33_000, 47_000, 60_000, 80_000]) {
      await world.time.advance(5_000)
      for (const { label } of others) world.cut(label, 'm2')
      away!.membership.set('outage', outage)
      await world.time.advance(outage)
      for (const { label } of others) world.heal(label, 'm2')
      await world.time.advance(2_000)
      for (const node of nodes) assert.equal(alive(node).length, 2, `${node.label} after ${outage} ms`)
      for (const { membership } of others) assert(membership.member(away!.peer)?.entries.has('outage'))
    }
  })

  it('dials at once when its network changes, however long it has been isolated', async () => {
    const { world, nodes } = await mesh(2, { seed: 1, latency: [1, 5] })
    for (let round = 0; round < 3; round++) {
      await world.time.advance(5_000)
      world.cut('m0', 'm1')
      await world.time.advance(150_000)
      world.heal('m0', 'm1')
      nodes[1]!.host.onNetworkChange?.()
      await world.time.advance(500)
      assert.deepEqual(nodes.map(alive), [['m1'], ['m0']])
    }
  })

  it('tells the host once of a silence during a transfer', async () => {
    const { world, nodes } = await mesh(2, { seed: 1, latency: [1, 5] })
    const stalled: string[] = []
    for (const { host } of nodes) host.stalled = (peer) => void stalled.push(peer)
    nodes[0]!.links.isTransferring = () => true
    await world.time.advance(10_000)
    world.cut('m0', 'm1')
    await world.time.advance(3_000)
    assert.deepEqual(stalled, [nodes[1]!.peer])
  })

  it('replicates 10,000 entries to every member [slow]', async () => {
    const { world, nodes } = await mesh(3, { seed: 2, latency: [1, 5] })
    await world.time.advance(3_000)
    const [a, b] = nodes
    let version = 0
    for (let i = 0; i < 10_000; i++)
      version = a!.membership.set(`agent/worker/${i}`, { name: 'worker', instance: `${i}` })
    await world.time.run(a!.membership.announced(version), 5_000)
    assert.equal(b!.membership.member(a!.peer)?.entries.size, 10_000)
    assert.deepEqual(
      nodes.flatMap((node) => node.refused),
      []
    )
  })

  it('detects a silent machine failure and a killed process', async () => {
    const { world, nodes, bootstrap } = await mesh(5, { seed: 3, latency: [1, 5] })
    await world.time.advance(5_000)
    world.crash('m4', { silent: true })
    world.crash('m3')
    await world.time.advance(5_300)
    for (const node of nodes.slice(0, 3))
      assert.ok(!alive(node).some((name) => name === 'm3' || name === 'm4'), node.label)
    const again = await settle(world, 'm4', { bootstrap })
    await world.time.run(again.membership.joined(2), 20_000)
    await world.time.advance(3_000)
    for (const node of nodes.slice(0, 3)) assert.ok(alive(node).includes('m4'), node.label)
  })

  it('heals a partition [slow]', async () => {
    const { world, nodes } = await mesh(6, { seed: 4, latency: [1, 5] })
    await world.time.advance(5_000)
    const cross = [0, 1, 2].flatMap((a) => [3, 4, 5].map((b) => [`m${a}`, `m${b}`] as const))
    for (const [a, b] of cross) world.cut(a, b)
    await world.time.advance(15_000)
    for (const node of nodes) assert.equal(alive(node).length, 2, node.label)
    for (const [a, b] of cross) world.heal(a, b)
    await world.time.advance(40_000)
    for (const node of nodes) assert.equal(alive(node).length, 5, node.label)
  })
})

describe('membership behind a link of 256 kbit/s', () => {
  const ENTRIES = 1_000
  const BYTES = ENTRIES * 500
  const fill = ({ membership }: Resident): void => {
    for (let i = 0; i < ENTRIES; i++) membership.set(`agent/${i}`, 'x'.repeat(BYTES / ENTRIES))
  }

  for (const delay of [10, 300]) {
    for (const direction of ['receives', 'announces'] as const) {
      it(`${direction} a large view once, with a round trip of ${2 * delay} ms`, async () => {
        const { world, nodes, bootstrap } = await mesh(direction === 'receives' ? 4 : 1, { seed: 1, latency: [1, 2] })
        if (direction === 'receives') fill(nodes[0]!)
        await world.time.advance(5_000)
        const slow = await settle(world, 'slow', { bootstrap })
        world.setLink('slow', { bandwidth: 32_000, latency: [delay, delay] })
        const doubts: string[] = []
        for (const { membership } of [slow, ...nodes])
          membership.subscribe(({ kind }) => void (/suspect|down/.test(kind) && doubts.push(kind)))
        await world.time.advance(6_000)
        if (direction === 'announces') fill(slow)
        await world.time.advance(40_000)
        const [owner, reader] = direction === 'receives' ? [nodes[0]!, slow] : [slow, nodes[0]!]
        assert.equal(reader.membership.member(owner.peer)!.entries.size, ENTRIES)
        const bytes = [...slow.links.traffic()].reduce((sum, { sent, received }) => sum + sent + received, 0)
        assert.ok(bytes > BYTES && bytes < 1.2 * BYTES, `${bytes} bytes`)
        assert.deepEqual(doubts, [])
      })
    }
  }

  for (const hasStalled of [false, true]) {
    it(`gives a transfer that has ${hasStalled ? 'stalled before two timeouts' : 'never stalled one timeout'}`, async () => {
      const { world, nodes } = await mesh(2, { seed: 1 })
      const [a, b] = nodes as [Resident, Resident]
      await world.time.advance(3_000)
      await b.membership.stop({ leave: false })
      a.host.receivedFrom = () => 0
      a.links.movedAt = () => Number.POSITIVE_INFINITY
      a.membership.heard(b.peer)
      await world.time.advance(hasStalled ? 2_000 : 500)
      a.membership.heard(b.peer)
      await world.time.advance(hasStalled ? 9_000 : 4_000)
      assert.deepEqual(alive(a), ['m1'])
      await world.time.advance(1_000)
      assert.deepEqual(alive(a), [])
    })
  }

  for (const [cause, keeps] of [
    ['nothing', false],
    ['its own transfer', true],
    ['a transfer with a third node', true],
    ['a transfer that a third node has just finished', true]
  ] as const) {
    it(`${keeps ? 'keeps' : 'closes'} a live member's connection whose stall is explained by ${cause}`, async () => {
      const { world, nodes } = await mesh(3, { seed: 1, timeout: 600_000 })
      const [a, b, c] = nodes as [Resident, Resident, Resident]
      await world.time.advance(3_000)
      const busy = { nothing: [], 'its own transfer': [a, b], 'a transfer with a third node': [c] }[cause]
      for (const { links } of busy ?? []) links.isTransferring = () => true
      const finishedAt = c.links.clock.monotonic()
      if (busy === undefined) c.links.movedAt = () => finishedAt
      world.cut(a.label, b.label)
      await world.time.advance(keeps ? 25_000 : 6_000)
      assert.deepEqual([a.host.isConnected(b.peer), alive(a).length], [keeps, 2])
      await world.time.advance(7_000)
      assert.equal(a.host.isConnected(b.peer), false)
    })
  }

  it('detects a failure in the usual time during transfers that have not stalled', async () => {
    const { world, nodes } = await mesh(3, { seed: 1, timeout: 600_000 })
    const [a, b, c] = nodes as [Resident, Resident, Resident]
    await world.time.advance(3_000)
    for (const { links, label } of [a, c]) {
      links.isTransferring = () => true
      Object.defineProperty(links, 'isCrowded', { value: true })
      world.cut(label, b.label)
    }
    await world.time.advance(5_000)
    assert.deepEqual([a.host.isConnected(b.peer), alive(a)], [false, [c.label]])
  })

  it('takes the bytes of an incomplete message as a sign of life, but not forever', async () => {
    const { world, nodes } = await mesh(2, { seed: 1 })
    const [a, b] = nodes as [Resident, Resident]
    await world.time.advance(3_000)
    await b.membership.stop({ leave: false })
    let bytes = 0
    a.host.receivedFrom = () => ++bytes
    await world.time.advance(15_000)
    assert.deepEqual(alive(a), ['m1'])
    await world.time.advance(12_000)
    assert.deepEqual(alive(a), [])
  })
})
