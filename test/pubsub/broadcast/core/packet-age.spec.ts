import assert from 'node:assert/strict'
import { PacketAge } from '../../../../src/pubsub/broadcast/core/packet-age.ts'

describe('PacketAge', () => {
  it('counts the whole delay of a first packet', () => {
    assert.equal(new PacketAge().of(1_000, 9_000), 8_000)
  })

  it('sees through a clock that is ahead, and forgets the lead after its correction', () => {
    const age = new PacketAge()
    assert.equal(age.of(30_000, 0), 0)
    assert.equal(age.of(31_000, 6_000), 5_000)
    assert.equal(age.of(700_000, 700_010), 10)
  })
})
