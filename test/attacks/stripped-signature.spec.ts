import assert from 'node:assert/strict'
import type { Message } from '../../src/index.ts'
import { SigningEncoder } from '../../src/security/channel/signing-codec.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'

const policy = [{ type: 'pay.>', to: 'bank', sign: true }]

describe('attack: a signature stripped off', () => {
  it("is rejected where a signature is required, regardless of the message's claims", async () => {
    await using victim = await openInternals({ security: { policy } })
    await using attacker = await openInternals({ bootstrap: victim.node.multiaddrs })
    const events = record(victim.node.events())
    const got: unknown[] = []
    await victim.node.agent('bank', {
      receive: ({ data }) => void got.push(data),
      handle: { 'pay.now': ({ data }) => void got.push(data) }
    })
    const mallory = await attacker.node.agent('mallory')
    await withHonestTraffic(attacker.node, victim.node, async () => {
      // The attacker's node has no such policy, so it can send unsigned messages.
      const refused = { code: 'ERR_UNTRUSTED' }
      for (const weaker of [{}, { authenticate: true }, { encrypt: true }]) {
        await assert.rejects(mallory.send('bank', 1, { type: 'pay.now', ...weaker }), refused)
        await assert.rejects(mallory.request('bank', 1, { type: 'pay.now', ...weaker }), refused)
      }
      await mallory.send('bank', 2, { type: 'pay.now', delivery: 'at-most-once' })
      const event = await events.first((one) => one.kind === 'unprotected')
      assert.deepEqual([event.peer, event.agent, event.type], [attacker.peer, 'bank', 'pay.now'])
      await mallory.send('bank', 3, { type: 'pay.now', sign: true })
      assert.deepEqual(got, [3])
      assert.ok(victim.services.counters.unprotected >= 7)
    })
  })

  it('cannot be replaced by a signature over other content', async () => {
    await using victim = await openInternals({ security: { policy } })
    await using attacker = await openInternals({ bootstrap: victim.node.multiaddrs })
    const got: unknown[] = []
    const receive = ({ data, security }: Message): void => void got.push([data, security?.signed, security?.proof])
    await victim.node.agent('bank', { receive })
    await victim.node.agent('shop', { receive })
    const mallory = await attacker.node.agent('mallory')
    const { take } = SigningEncoder.prototype
    SigningEncoder.prototype.take = function (this: SigningEncoder) {
      return take.call(this)?.map((byte) => byte ^ 1)
    }
    try {
      await withHonestTraffic(attacker.node, victim.node, async () => {
        const refused = { code: 'ERR_UNTRUSTED' }
        await assert.rejects(mallory.send('bank', 1, { type: 'pay.now', sign: true }), refused)
        await mallory.send('shop', 2, { type: 'pay.now', sign: true })
      })
    } finally {
      SigningEncoder.prototype.take = take
    }
    assert.deepEqual(got, [[2, false, undefined]])
    assert.equal(victim.services.counters.unprotected, 1)
  })

  it('does not affect senders with the same policy or on the same node', async () => {
    await using victim = await openInternals({ security: { policy } })
    await using sender = await openInternals({ bootstrap: victim.node.multiaddrs, security: { policy } })
    const got: (boolean | undefined)[] = []
    await victim.node.agent('bank', { receive: ({ security }) => void got.push(security?.signed) })
    const planner = await sender.node.agent('planner')
    const neighbour = await victim.node.agent('neighbour')
    await planner.send('bank', 1, { type: 'pay.now' })
    await neighbour.send('bank', 1, { type: 'pay.now' })
    assert.deepEqual(got, [true, true])
  })
})
