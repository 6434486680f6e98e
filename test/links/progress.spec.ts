import assert from 'node:assert/strict'
import { COUNTED, Kind } from '../../protocols/framing/constants.ts'
import { encodeProgress } from '../../protocols/framing/messages.ts'
import type { Channel } from '../../src/base/ports.ts'
import { PendingCalls } from '../../src/links/pending-calls.ts'
import { framed, hello, linkHosts, rogue, WORD } from './fixtures.ts'

/** Sends `bytes` as a call that is never answered, and resolves with the seconds until its timeout of 2 s ends it. */
async function secondsUntilTimeout({ time, a, b }, bytes) {
  const link = a.to(b)
  const began = time.now
  const { promise } = new PendingCalls(a.place.clock).add(link, undefined, { timeout: 2_000, link })
  link.send(WORD, new Uint8Array(bytes), true)
  await time.run(assert.rejects(promise, { code: 'ERR_TIMEOUT' }), 600_000)
  return Math.round((time.now - began) / 1_000)
}

/** A peer that has sent the first `bytes` of a frame of 100 kB. */
async function unfinished(world, from, to, bytes) {
  const peer = await rogue(world, from.place, to)
  peer.channel.write(framed(hello()))
  peer.channel.write(framed([WORD | COUNTED, new Uint8Array(100_000)]).subarray(0, bytes))
  return peer
}

describe("a link's progress", () => {
  it('starts a timeout when the peer has the last byte', async () => {
    const hosts = await linkHosts(2, { readTimeout: 3_000 }, { bandwidth: 32_000 })
    assert.equal(await secondsUntilTimeout(hosts, 320_000), 12)
    assert.equal(hosts.b.received.length, 1)
    assert.equal(await secondsUntilTimeout(hosts, 10), 2)
  })

  it('prolongs a wait if a transfer is marked only when it is overdue', async () => {
    const { time, a, b } = await linkHosts(2, {}, { bandwidth: 32_000 })
    const { progress } = a.to(b)
    a.to(b).send(WORD, new Uint8Array(320_000), true)
    await time.advance(5_000)
    assert.ok(progress.timeLeft(progress.mark(), 0, 2_000) > 0)
  })

  it('covers a call that waits behind the bytes of another link, and no other', async () => {
    const hosts = await linkHosts(2, {}, { bandwidth: 32_000 })
    const { time, a, b } = hosts
    const { host } = a.place.network
    const open = host.open.bind(host)
    let channel!: Channel
    host.open = async (...args) => (channel = await open(...args))
    a.to(b, 'bulk').send(WORD, new Uint8Array(1e6), true)
    await time.advance(1_000)
    assert.ok((await secondsUntilTimeout(hosts, 10)) <= 3)
    channel.pause()
    a.place.clock.after(10_000, () => channel.resume())
    assert.equal(await secondsUntilTimeout(hosts, 10), 12)
  })

  it('ignores traffic that the link carries promptly', async () => {
    const { time, a, b } = await linkHosts(2)
    for (let i = 0; i < 20; i++) {
      a.to(b).send(WORD, new Uint8Array(50_000), true)
      await time.advance(70)
    }
    assert.deepEqual([a.table.movedAt(b.peer), b.table.movedAt(a.peer)], [-Infinity, -Infinity])
  })

  it('is reported once for a frame that arrives at once', async () => {
    const { world, time, a, b } = await linkHosts(2)
    const peer = await rogue(world, a.place, b)
    peer.channel.write(framed(hello(), [WORD | COUNTED, new Uint8Array(20_000)]))
    await time.advance(5_000)
    assert.equal(peer.frames.filter(({ kind }) => kind === Kind.progress).length, 1)
  })

  it('is not kept up by reports without data', async () => {
    const { world, time, a, b } = await linkHosts(2)
    const { channel } = await rogue(world, a.place, b)
    channel.write(framed(hello()))
    for (let i = 0; i < 5; i++)
      channel.write(framed([Kind.progress, encodeProgress({ received: 2 ** 40, backlogged: true })]))
    await time.advance(1_000)
    assert.equal(b.table.movedAt(a.peer), -Infinity)
  })
})

describe('a peer that trickles a frame', () => {
  it('loses its link below the least rate, however fast it began', async () => {
    const { world, time, a, b } = await linkHosts(2)
    const [trickling, slow] = [await unfinished(world, a, b, 90_000), await unfinished(world, a, b, 10)]
    for (let second = 0; second < 40; second++) {
      trickling.channel.write(new Uint8Array(50))
      slow.channel.write(new Uint8Array(1_000))
      await time.advance(1_000)
    }
    assert.deepEqual([trickling.ended, slow.ended, b.refusals()], ['ERR_LINK_CLOSED', undefined, { ERR_LIMIT: 1 }])
  })

  it('holds bounded memory above that rate, and loses it before a faster peer does [slow]', async () => {
    const maxFrame = 100_001
    const { world, time, a, b, all } = await linkHosts(8, { maxFrame, streamsPerPeer: 64 })
    const trickling = []
    for (const from of all.slice(2))
      for (let i = 0; i < 8; i++) trickling.push(await unfinished(world, from, b, 70_000))
    const honest = await unfinished(world, a, b, 10)
    for (let second = 0; second < 35; second++) {
      for (const { channel } of trickling) channel.write(new Uint8Array(600))
      honest.channel.write(new Uint8Array(2_500))
      await time.advance(1_000)
    }
    const heldBy = (links) => [...links].reduce((sum, { held }) => sum + held, 0)
    assert.ok(heldBy(b.table.all()) <= 16 * maxFrame)
    for (const { peer } of all) assert.ok(heldBy(b.table.linksOf(peer)) <= 4 * maxFrame)
    assert.equal(honest.ended, undefined)
  })
})
