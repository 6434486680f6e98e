import assert from 'node:assert/strict'
import type { SpanReport } from '../../../protocols/monitoring/messages.ts'
import { waterfall } from '../../../src/monitoring/core/waterfall.ts'

function span(spanId: string, parentId: string | undefined, start: number, more: Partial<SpanReport> = {}): SpanReport {
  const names = { traceId: 't', peer: 'a', node: 'a', operation: 'process', destination: 'x' }
  return { ...names, spanId, parentId, start, duration: 10, ...more }
}

describe('waterfall()', () => {
  it('shows each span once, even with a missing parent or a cycle', () => {
    const rows = waterfall([
      span('late', 'root', 3),
      span('root', 'gone', 1),
      span('early', 'root', 2),
      span('x', 'y', 4),
      span('y', 'x', 5)
    ])
    assert.deepEqual(
      rows.map(({ spanId, depth }) => `${spanId} ${depth}`),
      ['root 0', 'early 1', 'late 1', 'x 0', 'y 1']
    )
  })

  it('leaves a message that is handled long after it was sent where it is', () => {
    const rows = waterfall([
      span('send', undefined, 0, { operation: 'send', target: 'b' }),
      span('run', 'send', 60_000, { peer: 'b' })
    ])
    assert.equal(rows[1]!.start, 60_000)
  })
})
