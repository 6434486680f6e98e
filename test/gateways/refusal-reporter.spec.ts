import assert from 'node:assert/strict'
import { MeshError } from '../../protocols/errors.ts'
import { RefusalReporter } from '../../src/gateways/refusal-reporter.ts'
import type { NodeEventBody } from '../../src/node/events.ts'
import { systemClock } from '../../src/system/clock.ts'

describe('RefusalReporter', () => {
  it('counts every refusal and coalesces the events', () => {
    const events: NodeEventBody[] = []
    // The clock does not advance.
    const clock = { ...systemClock, after: () => ({ cancel: () => {} }) }
    let counted = 0
    const inside = { clock, emit: (event: NodeEventBody) => void events.push(event), refused: () => void counted++ }
    const refusals = new RefusalReporter(inside, 'http2')
    for (let port = 1; port <= 500; port++) {
      refusals.note(`192.0.2.1:${port}`, new MeshError('ERR_PROTOCOL', 'no TLS'))
    }
    refusals.note('192.0.2.2:1', new MeshError('ERR_PROTOCOL', 'no TLS'))
    refusals.stop()
    assert.equal(counted, 501)
    const told = events.map((event) => event.kind === 'refused' && 'message' in event && [event.peer, event.message])
    assert.deepEqual(told, [
      ['192.0.2.1:1', 'no TLS'],
      ['192.0.2.2:1', 'no TLS'],
      ['192.0.2.1:500', 'no TLS (499 times)']
    ])
  })
})
