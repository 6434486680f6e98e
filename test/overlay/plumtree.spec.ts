import assert from 'node:assert/strict'
import { encodeGossip, encodeHave, idOf } from '../../protocols/plumtree/codec.ts'
import { FRAME } from '../../protocols/plumtree/constants.ts'
import type { Link, Links } from '../../src/links/types.ts'
import { PlumtreeBroadcast } from '../../src/overlay/plumtree.ts'
import { CountingClock } from '../base/counting-clock.ts'

describe('broadcast over Plumtree', () => {
  it('uses one timer while announcements keep preceding payloads', () => {
    const clockwork = new CountingClock()
    const to = (peer: string) => ({ peer, send: () => {}, consumed: () => {} }) as unknown as Link
    const links = { register: () => {}, to } as unknown as Links
    const broadcast = new PlumtreeBroadcast({ links, clock: clockwork.clock })
    const heard: number[] = []
    broadcast.join('news')
    broadcast.onMessage = (_channel, bytes) => {
      heard.push(bytes[0]!)
      return 'genuine'
    }
    for (const peer of ['a', 'b']) broadcast.neighbourUp(peer)
    for (let ms = 0; ms < 10_000; ms++) {
      const payload = Uint8Array.of(ms / 50, 1, 2)
      if (ms % 50 === 0) broadcast.frame(to('b'), FRAME.have, encodeHave([{ id: idOf(payload), hops: 2 }]))
      if (ms % 50 === 20) broadcast.frame(to('a'), FRAME.gossip, encodeGossip('news', payload, 3))
      clockwork.tick()
      assert.ok(clockwork.pending <= 1, `${clockwork.pending} timers after ${ms} ms`)
    }
    assert.equal(heard.length, 200)
    broadcast.stop()
    assert.equal(clockwork.pending, 0)
  })
})
