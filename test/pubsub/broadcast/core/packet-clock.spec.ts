import assert from 'node:assert/strict'
import fc from 'fast-check'
import { PacketClock } from '../../../../src/pubsub/broadcast/core/packet-clock.ts'

describe('PacketClock', () => {
  it('keeps an earlier setting only for the packets that it has stamped', () => {
    const clock = new PacketClock()
    clock.stamped(1, 50_000, 0)
    clock.stamped(2, 11_000, 1_000)
    assert.deepEqual([clock.read(1, 12_000, 2_000), clock.read(2, 12_000, 2_000)], [52_000, 12_000])
  })

  it('counts the time that the machine was suspended', () => {
    const clock = new PacketClock()
    clock.stamped(1, 50_000, 0)
    assert.equal(clock.read(1, 90_000, 100), 90_000)
  })

  it('never understates an age, however often the clock is set', () => {
    const packet = fc.record({ number: fc.nat(50), lead: fc.nat(100).map((seconds) => seconds * 1_000) })
    fc.assert(
      fc.property(fc.array(packet, { maxLength: 60, size: 'max' }), (packets) => {
        const clock = new PacketClock()
        for (const [at, { number, lead }] of packets.entries()) clock.stamped(number, at + lead, at)
        for (const { number, lead } of packets) assert.ok(clock.read(number, 0, 100) >= 100 + lead)
      })
    )
  })
})
