import assert from 'node:assert/strict'
import { PROTOCOL as POINT_TO_POINT } from '../../../protocols/point-to-point/constants.ts'
import { PROTOCOL as REQUESTS } from '../../../protocols/request-response/constants.ts'
import type { StreamLink } from '../../../src/links/link.ts'
import { settlementOf } from '../../agent/fixtures.ts'
import { numbers } from '../../kit/numbers.ts'
import { KeysFixture, type Resident } from '../../security/keys/fixtures.ts'

/** Breaks the streams that the node has opened for a protocol. */
function breakLinks({ services }: Resident, protocol: string): void {
  for (const link of [...services.links.all()] as StreamLink[]) {
    if (link.direction === 'outbound' && link.protocol === protocol) link.abort(new Error('broken'))
  }
}

describe('a link that breaks with many messages in flight', () => {
  it('counts as one failure, and its messages use the next link', async () => {
    const fixture = new KeysFixture()
    const a = await fixture.start('a')
    const worker = await fixture.run(a.services.agents.register('worker', {}, {}))
    const slow = (): Promise<void> => fixture.world.sleep(1_000)
    worker.receive(slow, { concurrency: 100 }).handle('ask', slow)
    const b = await fixture.start('b')
    const agent = await fixture.run(b.services.agents.register('sender', {}, {}))
    const sends = numbers(50).map((i) => settlementOf(agent.send('worker', i, { delivery: 'at-least-once' })))
    const asks = numbers(50).map((i) => settlementOf(agent.request('worker', i, { type: 'ask', idempotent: true })))
    await fixture.advance(500)
    breakLinks(b, POINT_TO_POINT)
    breakLinks(b, REQUESTS)
    await fixture.advance(20_000)
    assert.deepEqual(new Set([...sends, ...asks].map(({ status, code }) => code ?? status)), new Set(['fulfilled']))
    assert.deepEqual(
      b.events.filter(({ kind }) => kind === 'circuit-opened'),
      []
    )
  })
})

describe('a message to a host whose circuit is open', () => {
  for (const [what, options] of [
    ['plain', {}],
    ['numbered', { duplicateDetection: true }]
  ] as const) {
    it(`waits for the probe and its result: ${what}`, async () => {
      const fixture = new KeysFixture()
      const a = await fixture.start('a')
      const worker = await fixture.run(a.services.agents.register('worker', {}, {}))
      worker.receive(() => fixture.world.sleep(2_000), { concurrency: 100 }).handle('ask', () => new Promise(() => {}))
      const b = await fixture.start('b')
      const agent = await fixture.run(b.services.agents.register('sender', {}, {}))
      for (const i of numbers(5)) {
        settlementOf(agent.request('worker', i, { type: 'ask' }))
        await fixture.advance(50)
        breakLinks(b, REQUESTS)
        await fixture.advance(1)
      }
      await assert.rejects(fixture.run(agent.request('worker', 0, { type: 'ask' })), { code: 'ERR_CIRCUIT_OPEN' })
      const send = (i: number) => agent.send('worker', i, { delivery: 'at-least-once', maxRetries: 0, ...options })
      const sends = numbers(20).map((i) => settlementOf(send(i)))
      await fixture.advance(4_000)
      assert.deepEqual(new Set(sends.map(({ status, code }) => code ?? status)), new Set(['fulfilled']))
    })
  }
})
