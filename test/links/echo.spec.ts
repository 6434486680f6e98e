import assert from 'node:assert/strict'
import { Kind } from '../../protocols/framing/constants.ts'
import { framed, hello, linkHosts, PROTOCOL, rogue, text, WORD } from './fixtures.ts'

describe('a link ping', () => {
  it('measures the round trip even while frames wait for credit', async () => {
    const { time, a, b } = await linkHosts(2, { window: { frames: 1024, bytes: 262_144 } }, { latency: [7, 7] })
    const link = a.to(b)
    link.send(WORD, text('first'), true)
    await time.advance(100)
    b.consuming = false
    while (link.writable) link.send(WORD, new Uint8Array(60_000), true)
    assert.ok((await time.run(link.echo(), 60_000)) < 20)
  })

  it('can follow queued frames and confirm their arrival', async () => {
    const { time, a, b } = await linkHosts(2)
    const link = a.to(b)
    for (let i = 0; i < 100; i++) link.send(WORD, text(String(i)), true)
    await time.run(link.echo(true), 60_000)
    assert.equal(b.received.length, 100)
  })

  it('fails with its link, and an unsolicited reply resets the stream', async () => {
    const { world, time, a, b } = await linkHosts(2)
    const echo = a.to(b).echo()
    a.to(b).abort(new Error('gone'))
    await assert.rejects(echo, { code: 'ERR_LINK_CLOSED' })
    const peer = await rogue(world, a.place, b)
    peer.channel.write(framed(hello(), [Kind.echoed, Uint8Array.of(1)]))
    await time.advance(100)
    assert.deepEqual(b.refusals(), { ERR_PROTOCOL: 1 })
  })

  it('eventually resets the stream if it is never answered', async () => {
    const { world, time, a } = await linkHosts(2)
    const { network } = await world.place('mute')
    await network.host.start()
    a.place.network.host.learn(network.host.peer, network.host.addresses())
    network.host.handle(`${PROTOCOL}/normal`, (channel) => {
      channel.onBytes = channel.onClose = () => {}
      channel.write(framed(hello()))
    })
    const link = a.table.to(network.host.peer, PROTOCOL, 'normal')
    const unanswered: Promise<unknown>[] = []
    for (let i = 0; i < 100 && !link.closed; i++) {
      unanswered.push(assert.rejects(link.echo(), { code: 'ERR_LINK_CLOSED' }))
      await time.advance(100)
    }
    assert.deepEqual([unanswered.length, a.refusals()], [65, { ERR_LIMIT: 1 }])
    await Promise.all(unanswered)
  })
})

describe('a link that moves to a better connection', () => {
  it('is not overtaken by its successor', async () => {
    const transports = ['tcp', 'quic'] as const
    for (let seed = 1; seed <= 20; seed++) {
      const { time, a, b } = await linkHosts(2, {}, { seed, transports, latency: [1, 50], loss: 0.1 })
      const sent: string[] = []
      const say = (transport: 'quic' | undefined): void => {
        for (let i = 0; i < 20; i++) {
          const word = String(sent.length)
          sent.push(word)
          a.table.to(b.peer, PROTOCOL, 'normal', transport).send(WORD, text(word), true)
        }
      }
      for (const [from, to] of [
        ['quic', undefined],
        [undefined, 'quic'],
        ['quic', undefined]
      ] as const) {
        say(from)
        await time.advance(seed * 7)
        a.table.moved(b.peer, { transport: from })
        say(to)
      }
      await time.advance(10_000)
      assert.deepEqual(b.texts, sent, `seed ${seed}`)
    }
  })
})
