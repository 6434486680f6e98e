import assert from 'node:assert/strict'
import { encodeHyParView } from '../../protocols/hyparview/codec.ts'
import type { Clock, Host } from '../../src/base/ports.ts'
import type { Link, Links } from '../../src/links/types.ts'
import { NeighbourManager } from '../../src/overlay/neighbour-manager.ts'

describe('NeighbourManager', () => {
  it('accepts second-hand addresses only for non-members', () => {
    const learned: string[] = []
    const neighbours = new NeighbourManager({
      host: { peer: 'self', learn: (peer: string) => learned.push(peer) } as unknown as Host,
      links: { register: () => {} } as unknown as Links,
      clock: { monotonic: () => 0 } as Clock,
      addressesOf: (peer) => (peer === 'member' ? ['/ip4/192.0.2.1/tcp/1'] : undefined),
      up: () => {},
      down: () => {},
      parting: () => {}
    })
    const message = { kind: 'shuffle', path: ['a'], ttl: 1, peers: ['member', 'stranger'] } as const
    const { kind, body } = encodeHyParView(message, 'a', () => ['/ip4/203.0.113.9/tcp/9'])
    neighbours.frame({ peer: 'a' } as Link, kind, body)
    assert.deepEqual(learned, ['stranger'])
  })
})
