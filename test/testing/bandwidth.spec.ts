import assert from 'node:assert/strict'
import fc from 'fast-check'
import { createMesh, type LinkConditions } from '../../src/testing/index.ts'
import type { WorldOptions } from '../../src/testing/world.ts'
import { type ChannelEnd, hosts, listen, text } from './hosts.ts'

async function network(options: WorldOptions = {}) {
  const made = await hosts(3, { latency: [0, 0], fragmentation: 0, ...options })
  const { time } = made.world
  const open = async (from: number, to: number) => {
    const near = listen(await time.run(made.hosts[from]!.open(made.hosts[to]!.peer, '/test'), 600_000))
    return { near, far: made.accepted[to]!.at(-1)! }
  }
  return { ...made, time, open }
}

const received = (end: ChannelEnd): number => end.chunks.reduce((sum, chunk) => sum + chunk.length, 0)

function assertAbout(actual: number, expected: number): void {
  assert.ok(Math.abs(actual - expected) <= 0.05 * expected, `${actual} is not within 5 % of ${expected}`)
}

describe('a simulated connection with limited bandwidth', () => {
  it('delays a small write by one turn of a large one', async () => {
    const { time, open } = await network({ bandwidth: 32_000 })
    const [large, small] = [await open(0, 1), await open(0, 1)]
    assert.equal(large.near.channel.write(new Uint8Array(100_000)), false)
    small.near.channel.write(text('ping'))
    await time.advance(130)
    assert.deepEqual([received(large.far), small.far.text(), large.near.drains], [4_096, 'ping', 0])
    await time.advance(3_000)
    assert.deepEqual([received(large.far), large.near.drains], [100_000, 1])
  })

  it('delivers each channel in order before a close or hang-up, across a partition', async () => {
    const writes = fc.array(fc.tuple(fc.nat(1), fc.integer({ min: 1, max: 20_000 })), { maxLength: 20 })
    const property = fc.asyncProperty(fc.integer(), writes, async (seed, sizes) => {
      const made = await network({ seed, bandwidth: 50_000, loss: 0.05, latency: [1, 100], fragmentation: 0.5 })
      const channels = [await made.open(0, 1), await made.open(0, 1)]
      const sent: Buffer[][] = [[], []]
      for (const [n, [i, size]] of sizes.entries()) {
        sent[i]!.push(Buffer.alloc(size, `write ${n}`))
        channels[i]!.near.channel.write(sent[i]!.at(-1)!)
      }
      void channels[0]!.near.channel.close()
      await made.hosts[0]!.stop()
      made.world.cut('a', 'b')
      await made.time.advance(1_000)
      made.world.heal('a', 'b')
      await made.time.advance(600_000)
      for (const [i, { far }] of channels.entries())
        assert.deepEqual([Buffer.concat(far.chunks), far.closes], [Buffer.concat(sent[i]!), ['good order']])
    })
    await fc.assert(property, { numRuns: 20 })
  })

  for (const end of ['near', 'far'] as const) {
    it(`drops unsent bytes when the ${end} end resets the channel`, async () => {
      const { time, open } = await network({ bandwidth: 100_000 })
      const [reset, other] = [await open(0, 1), await open(0, 1)]
      for (const { near } of [reset, other]) near.channel.write(new Uint8Array(1e6))
      reset[end].channel.abort(new Error('enough'))
      await time.advance(10_100)
      assert.equal(received(other.far), 1e6)
    })
  }

  it('sends nothing while its host is paused', async () => {
    const { world, time, open } = await network({ bandwidth: 100_000 })
    const { near, far } = await open(0, 1)
    near.channel.write(new Uint8Array(100_000))
    world.pause('a')
    await time.advance(2_000)
    assert.deepEqual([received(far), near.drains], [4_096, 0])
    world.resume('a')
    await time.advance(1_000)
    assert.deepEqual([received(far), near.drains], [100_000, 1])
  })

  it('carries 1 Gbit/s over 600 ms for a writer that obeys backpressure', async () => {
    const { time, open } = await network({ bandwidth: 125e6, latency: [300, 300] })
    const { near, far } = await open(0, 1)
    const chunk = new Uint8Array(2 ** 18)
    let bytes = 0
    far.channel.onBytes = (piece) => (bytes += piece.length)
    near.channel.onDrain = () => {
      while (near.channel.write(chunk));
    }
    near.channel.onDrain()
    await time.advance(1_300)
    assertAbout(bytes, 125e6)
  })

  it('charges a broadcast for its bytes at each hop', async () => {
    const { time, open, places } = await network({ bandwidth: 100_000 })
    await open(0, 1)
    await open(1, 2)
    const arrivals: number[][] = []
    for (const { broadcast } of places.map((place) => place.network)) {
      broadcast.join('news')
      broadcast.onMessage = (_channel, bytes, hops) => {
        arrivals.push([Math.round(time.now), bytes.length, hops!])
        return 'unproven'
      }
    }
    await time.advance(0)
    await places[0]!.network.broadcast.publish('news', new Uint8Array(50_000))
    const backlog = () => places[0]!.network.broadcast.backlog?.(places[1]!.network.host.peer)
    assert.equal(backlog(), 50_000 - 4_096)
    await time.advance(5_000)
    assert.equal(backlog(), 0)
    assert.deepEqual(arrivals, [
      [500, 50_000, 1],
      [1_000, 50_000, 2]
    ])
  })
})

describe("a node's own link", () => {
  it('is shared by its connections in each direction, and can be removed during a transfer', async () => {
    const { world, time, open } = await network()
    const channels = [await open(0, 1), await open(0, 2), await open(1, 2)]
    const ends = channels.flatMap(({ near, far }) => [near, far])
    world.setLink('a', { bandwidth: { up: 50_000, down: 200_000 } })
    for (const { channel } of ends) channel.write(new Uint8Array(1e6))
    await time.advance(4_000)
    for (const [i, bytes] of [4e5, 1e5, 4e5, 1e5, 1e6, 1e6].entries()) assertAbout(received(ends[i]!), bytes)
    world.setLink('a', {})
    await time.advance(200)
    for (const end of ends) assert.deepEqual([received(end), end.drains], [1e6, 1])
  })

  it('loses only the packets of that node', async () => {
    const { world, time, open } = await network()
    const channels = [await open(1, 0), await open(1, 2)]
    world.setLink('a', { loss: 0.5 })
    for (const { near } of channels) near.channel.write(new Uint8Array(100_000))
    await time.advance(199)
    assert.deepEqual(
      channels.map(({ far }) => received(far)),
      [0, 100_000]
    )
  })

  it('adds its latency to that of the network, also after a restart', async () => {
    await using mesh = await createMesh({ nodes: 2, latency: [10, 10] })
    mesh.setLink(1, { latency: [100, 100] })
    await (await mesh.restart(1)).agent('echo', { handle: { echo: () => null } })
    const caller = await mesh.nodes[0]!.agent('caller')
    await caller.request('echo', null, { type: 'echo' })
    const start = mesh.now
    await caller.request('echo', null, { type: 'echo' })
    assertAbout(mesh.now - start, 220)
  })

  it('rejects invalid conditions by name', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const invalid = [{ bandwidth: 0 }, { bandwidth: { up: 1 } }, { latency: 5 }, { loss: 1 }, { timeout: 1 }, undefined]
    for (const given of invalid) {
      const [key = 'options'] = Object.keys(given ?? {})
      assert.throws(() => mesh.setLink(0, given as LinkConditions), { code: 'ERR_CONFIG', details: { key } })
    }
    assert.throws(() => mesh.setLink(1, {}), { code: 'ERR_CONFIG' })
  })
})
