import assert from 'node:assert/strict'
import { CongestionController } from '../../../src/datagram/core/congestion.ts'

describe('CongestionController', () => {
  it('doubles per round trip until a loss, then halves once per flight (RFC 9002 §7.3)', () => {
    const congestion = new CongestionController()
    const first = congestion.window
    for (let i = 0; i < 10; i++) congestion.arrived(first / 10, i, first, 0, 10)
    assert.equal(congestion.window, 2 * first)
    for (const sentAt of [11, 12, 13]) congestion.lost(sentAt, 20)
    assert.equal(congestion.window, first)
    congestion.arrived(1_000, 15, 10 * first, 0, 21)
    assert.equal(congestion.window, first, 'it was sent before that')
    congestion.arrived(first, 22, first, 0, 30)
    assert.equal(congestion.window, first + 1_200, 'from there on by one datagram in a round trip')
  })

  it('does not grow an underused window or shrink to zero', () => {
    const congestion = new CongestionController()
    const first = congestion.window
    congestion.arrived(1_000, 1, 1_000, 0, 2)
    assert.equal(congestion.window, first)
    for (let now = 10; now < 1_000; now += 10) congestion.lost(now - 1, now)
    assert.equal(congestion.window, 2_400)
  })

  it('backs off on queueing delay before any loss', () => {
    const congestion = new CongestionController()
    const first = congestion.window
    congestion.arrived(first, 1, first, 99, 2)
    assert.ok(congestion.window > first)
    congestion.arrived(first, 3, 2 * first, 101, 4)
    assert.equal(congestion.window, first)
  })
})
