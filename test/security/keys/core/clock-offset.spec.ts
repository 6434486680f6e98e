import assert from 'node:assert/strict'
import { clockOffset } from '../../../../src/security/keys/core/clock-offset.ts'

describe('clockOffset', () => {
  it('excludes the uncertainty of the round trip', () => {
    const reading = { asked: 1_000, answered: 1_100, roundTrip: 100 }
    assert.equal(clockOffset({ ...reading, theirs: 1_050 }), 0)
    assert.equal(clockOffset({ ...reading, theirs: 1_100 }), 0)
    assert.equal(clockOffset({ ...reading, theirs: 61_100 }), 60_000)
    assert.equal(clockOffset({ ...reading, theirs: 900 }), -100)
  })
})
