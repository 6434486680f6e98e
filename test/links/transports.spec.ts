import assert from 'node:assert/strict'
import type { Link } from '../../src/links/types.ts'
import { seeded } from '../base/core/seeded.ts'
import { type LinkHost, linkHosts, PROTOCOL, text, WORD } from './fixtures.ts'

const over = (from: LinkHost, to: LinkHost, transport?: 'tcp' | 'quic' | 'relay'): Link =>
  from.table.to(to.peer, PROTOCOL, 'normal', transport)

describe('links and the transports under them', () => {
  it('are separate for each requested transport and the default', async () => {
    const { time, a, b } = await linkHosts(2, {}, { transports: ['tcp', 'quic'] })
    const links = [over(a, b), over(a, b, 'quic'), over(a, b, 'tcp')]
    assert.equal(new Set(links).size, 3)
    assert.deepEqual([over(a, b), over(a, b, 'quic'), over(a, b, 'tcp')], links)
    for (const [i, link] of links.entries()) link.send(WORD, text(String(i)), true)
    await time.advance(200)
    assert.deepEqual(b.texts.sort(), ['0', '1', '2'])
    assert.deepEqual(
      a.place.network.host.connections(b.peer).map(({ transport }) => transport),
      ['tcp', 'quic']
    )
  })

  it('fail independently if their transport is unavailable', async () => {
    const { time, a, b } = await linkHosts(2, {}, { transports: ['tcp'] })
    over(a, b, 'quic').send(WORD, text('lost'), true)
    over(a, b).send(WORD, text('there'), true)
    await time.advance(200)
    assert.deepEqual(b.texts, ['there'])
    assert.equal((a.closed_[0]!.error as { code?: string }).code, 'ERR_PEER_UNREACHABLE')
    // The failure does not delay links opened later.
    a.table.moved(b.peer)
    over(a, b).send(WORD, text('again'), true)
    await time.advance(200)
    assert.deepEqual(b.texts, ['there', 'again'])
  })

  it('move to a better connection without losing in-flight frames', async () => {
    const { time, a, b } = await linkHosts(2)
    const former = over(a, b)
    for (let i = 0; i < 50; i++) former.send(WORD, text(String(i)), true)
    await time.advance(100)
    a.keptOpen = true
    for (let i = 50; i < 100; i++) former.send(WORD, text(String(i)), true)
    a.table.moved(b.peer)
    const next = over(a, b)
    assert.notEqual(next, former)
    for (let i = 100; i < 150; i++) next.send(WORD, text(String(i)), true)
    await time.advance(2_500)
    assert.deepEqual(
      b.texts,
      Array.from({ length: 150 }, (_, i) => String(i))
    )
    assert.equal(former.closed, false, 'answers are expected over it')
    a.keptOpen = false
    await time.advance(2_500)
    assert.deepEqual([former.closed, next.closed, a.closed_[0]?.error], [true, false, undefined])
  })

  it('keep the connection in use while a replaced link awaits replies', async () => {
    const { time, a, b } = await linkHosts(2)
    over(a, b).send(WORD, text('question'), true)
    await time.advance(100)
    a.keptOpen = true
    a.table.moved(b.peer)
    assert.equal(a.table.usedAt(b.peer), Number.POSITIVE_INFINITY)
  })

  it('preserve order across any number of replacements [slow]', async () => {
    for (let seed = 1; seed <= 20; seed++) {
      const random = seeded(seed)
      const transports = ['relay', 'tcp', 'quic'] as const
      const { time, a, b } = await linkHosts(
        2,
        { streamsPerPeer: 64 },
        { seed, latency: [5, 150], loss: 0.02, transports }
      )
      let way: (typeof transports)[number] | undefined
      const sent: string[] = []
      for (let i = 0; i < 200; i++) {
        if (random() < 0.1) {
          const next = [undefined, ...transports][Math.floor(random() * 4)]
          a.table.moved(b.peer, { transport: way })
          way = next
        }
        sent.push(String(i))
        over(a, b, way).send(WORD, text(sent.at(-1)!), true)
        if (random() < 0.5) await time.advance(random() * 400)
      }
      await time.advance(60_000)
      assert.deepEqual(b.texts, sent, `seed ${seed}`)
    }
  })

  it('wait for a slow receiver but not for a silent path', async () => {
    const { world, time, a, b } = await linkHosts(2, {}, { transports: ['tcp', 'quic'] })
    const numbers = Array.from({ length: 3_000 }, (_, i) => String(i))
    b.consuming = false
    for (const number of numbers.slice(0, 2_900)) over(a, b).send(WORD, text(number), true)
    await time.advance(100)
    a.table.moved(b.peer)
    for (const number of numbers.slice(2_900)) over(a, b, 'quic').send(WORD, text(number), true)
    await time.advance(20_000)
    assert.ok(b.texts.length < 2_900, 'its credit is used up')
    assert.deepEqual(b.texts, numbers.slice(0, b.texts.length))
    b.consumeKept()
    await time.advance(1_000)
    assert.deepEqual(b.texts, numbers)
    world.detour('quic', Number.POSITIVE_INFINITY)
    over(a, b, 'quic').send(WORD, text('lost'), true)
    a.table.moved(b.peer, { transport: 'quic' })
    over(a, b).send(WORD, text('there'), true)
    await time.advance(10_000)
    assert.equal(b.texts.at(-1), 'there')
  })
})
