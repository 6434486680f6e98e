import assert from 'node:assert/strict'
import type { Link, Links } from '../../../src/links/types.ts'
import { SealedExchange } from '../../../src/security/sealed/exchange.ts'
import { CountingClock } from '../../base/counting-clock.ts'
import { linkHosts } from '../../links/fixtures.ts'

describe('key requests', () => {
  it('are not repeated while their link opens', async () => {
    const { a, b, time } = await linkHosts(2, {}, { latency: [300, 300] })
    let asked = 0
    const answer = () => Promise.reject(new Error(`refusal ${++asked}`))
    const [near] = [a, b].map(({ table, place }) => new SealedExchange({ clock: place.clock, links: table, answer }))
    const left = near!.ask(b.peer, { kind: 'leave', topic: 'news', agent: 'a', reader: 'b' }, 50_000)
    await assert.rejects(time.run(left, 50_000), { code: 'ERR_FORBIDDEN' })
    assert.equal(asked, 1)
  })

  it('share one timer while backing off separately', async () => {
    const clockwork = new CountingClock()
    let sent = 0
    const links = { register: () => {}, to: () => ({ send: () => sent++ }) as unknown as Link } as unknown as Links
    const exchange = new SealedExchange({ clock: clockwork.clock, links, answer: () => Promise.reject() })
    const answers: Promise<unknown>[] = []
    for (let ms = 0; ms < 60_000; ms++) {
      if (ms % 5_000 === 0)
        answers.push(exchange.ask('silent', { kind: 'leave', topic: 'news', agent: 'a', reader: 'b' }, 50_000))
      clockwork.tick()
      assert.ok(clockwork.pending <= 1, `${clockwork.pending} timers after ${ms} ms`)
    }
    assert.ok(sent > answers.length)
    const settled = Promise.allSettled(answers)
    exchange.stop()
    assert.ok((await settled).every(({ status }) => status === 'rejected'))
    assert.equal(clockwork.pending, 0)
  })
})
