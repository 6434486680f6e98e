import assert from 'node:assert/strict'
import { TrafficCounters } from '../../src/links/traffic.ts'

describe('the traffic of links', () => {
  const link = { carrier: 'tcp', lane: 'normal', carried: 10, received: 1 } as const

  it('totals open and closed links by transport and lane', () => {
    const traffic = new TrafficCounters()
    traffic.closed(link)
    traffic.closed({ ...link, carrier: 'quic' })
    const open = [link, { ...link, lane: 'bulk' }] as const
    const expected = [
      { transport: 'tcp', lane: 'normal', sent: 20, received: 2 },
      { transport: 'quic', lane: 'normal', sent: 10, received: 1 },
      { transport: 'tcp', lane: 'bulk', sent: 10, received: 1 }
    ]
    assert.deepEqual([...traffic.with(open)], expected)
    // Reading the totals does not change them.
    assert.deepEqual([...traffic.with(open)], expected)
  })
})
