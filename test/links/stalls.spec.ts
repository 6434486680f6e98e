import assert from 'node:assert/strict'
import { LinkLimiter } from '../../src/links/link-limiter.ts'
import { linkHosts, PROTOCOL, text, WORD } from './fixtures.ts'

/** Two connected members, 20 ms apart. A stall does not reset their connection. */
async function members() {
  const hosts = await linkHosts(2, {}, { latency: [20, 20], timeout: 1e9 })
  for (const { place } of hosts.all) place.network.host.isMember = () => true
  await hosts.time.run(hosts.a.place.network.host.dial(hosts.b.peer), 1_000)
  return hosts
}

describe('a link whose connection stalls', () => {
  for (const [phase, delay] of [
    ['the stream opens', 0],
    ['the hellos travel', 30],
    ['the first frame travels', 50]
  ] as const) {
    it(`outlasts the handshake timeout while ${phase}`, async () => {
      const { world, time, a, b } = await members()
      a.to(b).send(WORD, text('first'), true)
      await time.advance(delay)
      world.cut('a', 'b')
      await time.advance(25_000)
      world.heal('a', 'b')
      await time.advance(1_000)
      assert.deepEqual([b.texts, a.closed_.length, b.refusals()], [['first'], 0, {}])
    })
  }

  it('counts as a transfer while its hello is missing', async () => {
    const { time, a, b } = await members()
    a.to(b)
    await time.advance(50)
    assert.equal(b.table.isTransferring(a.peer), true)
    await time.advance(50)
    assert.equal(b.table.isTransferring(a.peer), false)
  })

  it('fails to open after the read timeout', async () => {
    const { world, time, a, b } = await members()
    world.cut('a', 'b')
    const link = a.to(b)
    await time.advance(32_000)
    assert.equal(link.closed, true)
  })

  it('is not overtaken by its successor', async () => {
    const { world, time, a, b } = await linkHosts(2, {}, { transports: ['tcp', 'quic'] })
    const former = a.table.to(b.peer, PROTOCOL, 'normal', 'quic')
    await time.advance(1_000)
    world.detour('quic', 4_000)
    former.send(WORD, text('first'), true)
    a.table.moved(b.peer, { transport: 'quic' })
    a.table.to(b.peer, PROTOCOL, 'normal', 'tcp').send(WORD, text('second'), true)
    await time.advance(100)
    world.detour('quic', 1)
    await time.advance(10_000)
    assert.deepEqual(b.texts, ['first', 'second'])
  })

  it('is reset if it holds up its successor for the read timeout', async () => {
    const { world, time, a, b } = await members()
    const former = a.to(b)
    await time.advance(1_000)
    world.cut('a', 'b')
    a.table.moved(b.peer)
    await time.advance(29_000)
    assert.equal(former.closed, false)
    await time.advance(5_000)
    assert.match(a.closed_[0]!.error!.message, /was silent for 30000 ms/)
  })

  it('keeps its slot at the link limit until its frames have arrived', async () => {
    const { world, time, a, b } = await members()
    const limiter = new LinkLimiter(a.place.clock, 1)
    const first = a.to(b)
    a.closed = () => limiter.release(first)
    await limiter.take(first)
    await time.advance(1_000)
    world.cut('a', 'b')
    first.send(WORD, text('last'), true)
    await time.advance(100)
    const taken = limiter.take(a.to(b, 'bulk'))
    await time.advance(8_000)
    assert.equal(first.closed, false)
    world.heal('a', 'b')
    await time.run(taken, 1_000)
    assert.deepEqual([b.texts, first.closed], [['last'], true])
  })
})
