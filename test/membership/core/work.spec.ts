import assert from 'node:assert/strict'
import type { MembershipEffect } from '../../../src/membership/core/effects.ts'
import { Network } from './network.ts'

const nameOf = (i: number): string => `n${String(i).padStart(2, '0')}`

function surge(count: number): Network {
  const network = new Network({ seed: 1, delay: [1, 5] })
  for (let i = 0; i < count; i++) {
    network.start(nameOf(i), { bootstrap: ['n00'] })
    network.run(100)
  }
  return network
}

describe('membership work', () => {
  it('postpones the full mesh during a surge of joins, and completes it afterwards [slow]', () => {
    const network = surge(40)
    assert.ok(network.dials.length < 6 * 40, `${network.dials.length} dials`)
    const isFull = () => network.live().every(({ peer }) => network.neighbours(peer).length === 39)
    assert.ok(network.runUntil(isFull, 10_000, 500) !== undefined)
    assert.ok(network.converged())
  })

  it('dials during a surge if a caller is waiting [slow]', () => {
    const network = surge(30)
    for (let i = 0; i < 10; i++) {
      network.run(50)
      network.feed(network.nodes.get('n29')!, { kind: 'tick', lag: 0, awaited: true })
    }
    assert.ok(network.neighbours('n29').length > 10, `${network.neighbours('n29').length} connections`)
  })

  it('answers few differing summaries while a sparse overlay keeps changing', () => {
    const network = surge(2)
    network.run(5_000)
    const node = network.nodes.get('n00')!
    network.feed(node, { kind: 'sparse', sparse: true })
    const digestsIn = (seconds: number, changes: boolean): number => {
      const effects: MembershipEffect[] = []
      for (let i = 0; i < 2 * seconds; i++) {
        if (changes) network.set('n01', 'count', network.now)
        network.run(500)
        node.machine.handle(
          { kind: 'receive', from: 'n01', message: { kind: 'heartbeat', hash: 1, next: 1_000 } },
          network.now,
          effects
        )
      }
      return effects.filter((effect) => effect.kind === 'send' && effect.message.kind === 'digest').length
    }
    assert.equal(digestsIn(9, true), 3)
    network.run(2_000)
    assert.equal(digestsIn(4, false), 4)
  })

  it('forwards frequent changes in shared rounds [slow]', () => {
    const network = new Network({ seed: 2, membership: { fullMeshLimit: 4 } })
    for (let i = 0; i < 30; i++) network.start(nameOf(i), { bootstrap: ['n00'] })
    network.run(20_000)
    const frames = () => network.live().reduce((sum, node) => sum + node.framesSent, 0)
    const before = frames()
    for (let i = 0; i < 300; i++) {
      network.set(nameOf(i % 30), 'load', i)
      network.run(10)
    }
    assert.ok(network.runUntil(() => network.converged(), 10_000) !== undefined)
    // A round of its own would cost each change three frames from every node.
    assert.ok(frames() - before < 300 * 30 * 1.5, `${frames() - before} frames`)
  })
})
