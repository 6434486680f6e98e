import assert from 'node:assert/strict'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { Unsealer } from '../../../src/security/sealed/unsealer.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

describe('Unsealer', () => {
  it('waits only seconds in total for an unresponsive publisher', async () => {
    const time = new VirtualTime()
    const opener = {
      open: (_message: WireMessage, _reader: string, { peer }: { peer: string }) =>
        peer === 'silent' ? new Promise<undefined>(() => {}) : Promise.resolve(undefined)
    }
    const policy = { demands: () => 0 } as never
    const unsealing = new Unsealer({
      clock: time.clock(),
      opener: { ...opener, reveal: assert.fail as never },
      policy,
      refused: () => {},
      silentFor: () => 0,
      retention: 0
    })
    const message = { type: 'news', declaredSecurity: { proof: new Uint8Array(1) } } as unknown as WireMessage
    const open = (peer: string) =>
      time.run(unsealing.openWithinBudget(message, 'clerk', { peer, agent: 'shop' }), 100_000)
    for (let i = 0; i < 100; i++) {
      assert.equal((await open('silent'))?.code, 'ERR_PEER_UNREACHABLE')
      assert.equal(await open('honest'), undefined)
    }
    assert.ok(time.now < 6_000, `${time.now} ms`)
  })

  for (const outcome of ['arrives', 'never arrives']) {
    it(`reports a message once if it is dropped and its key then ${outcome}`, async () => {
      const time = new VirtualTime()
      const key = Promise.withResolvers<undefined>()
      const refused: string[] = []
      const unsealing = new Unsealer({
        clock: time.clock(),
        opener: { open: () => key.promise, reveal: assert.fail as never },
        policy: { demands: () => 0 } as never,
        refused: (peer) => refused.push(peer),
        silentFor: () => 0,
        retention: 0
      })
      const message = { type: 'news', declaredSecurity: { proof: new Uint8Array(1) } } as unknown as WireMessage
      const author = { peer: 'host', agent: 'shop' }
      await time.run(unsealing.openWithinBudget(message, 'clerk', author), 100_000)
      const late = await unsealing.openDuringOutage(message, 'clerk', author, {}, () => true)
      if (outcome === 'arrives') key.resolve(undefined)
      else key.reject(late)
      await new Promise(setImmediate)
      assert.deepEqual(refused, ['host'])
    })
  }

  it('opens messages with cached keys even after the wait budget is spent', async () => {
    const time = new VirtualTime()
    let silent = true
    const opener = { open: () => (silent ? new Promise<undefined>(() => {}) : Promise.resolve(undefined)) }
    const policy = { demands: () => 0 } as never
    const unsealing = new Unsealer({
      clock: time.clock(),
      opener: { ...opener, reveal: assert.fail as never },
      policy,
      refused: () => {},
      silentFor: () => 0,
      retention: 0
    })
    const message = { type: 'news', declaredSecurity: { proof: new Uint8Array(1) } } as unknown as WireMessage
    const author = { peer: 'host', agent: 'shop' }
    const open = () => time.run(unsealing.openWithinBudget(message, 'clerk', author, true), 100_000)
    for (let i = 0; i < 3; i++) assert.equal((await open())?.code, 'ERR_PEER_UNREACHABLE')
    silent = false
    assert.equal(await open(), undefined)
  })
})
