import assert from 'node:assert/strict'
import { DEFAULT_TYPE, laneOf, Templates } from '../../src/messaging/options/templates.ts'
import { agentOf, sourceOf } from '../../src/messaging/source.ts'
import type { SendOptions } from '../../src/messaging/types.ts'

const templates = () =>
  new Templates('phoenix://peer/me', '0011223344556677', 'point-to-point', { deliveryTimeout: 5_000, maxRetries: 3 })

describe('a message template', () => {
  it('prefers explicit options, then the type, then the defaults', () => {
    const all = templates()
    const plain = all.for('worker', {})
    assert.deepEqual(
      [plain.attributes.type, plain.delivery, plain.lane, plain.timeout],
      [DEFAULT_TYPE, 'at-least-once', 'normal', 5_000]
    )
    assert.deepEqual(plain.policy, { strategy: 'exponential', maxRetries: 3, explicit: [] })
    const join = all.for('worker', { type: 'phoenix.cluster.node.join' })
    assert.deepEqual([join.lane, join.delivery], ['control', 'exactly-once'])
    const own = all.for('worker', { delivery: 'at-most-once', priority: 'low', maxRetries: 9, retryStrategy: 'fixed' })
    assert.deepEqual([own.lane, own.delivery], ['bulk', 'at-most-once'])
    assert.deepEqual(own.policy, { strategy: 'fixed', maxRetries: 9, explicit: ['maxRetries'] })
  })

  it('uses the order of its type, except for real-time at-most-once messages', () => {
    const all = templates()
    const options = { latency: 'realtime', delivery: 'at-most-once' } as const
    assert.equal(all.for('worker', { delivery: 'at-most-once' }).ordering, 'causal')
    assert.equal(all.for('worker', { latency: 'realtime' }).ordering, 'causal')
    assert.equal(all.for('worker', options).ordering, 'none')
    assert.equal(all.for('worker', { ...options, ordering: 'causal' }).ordering, 'causal')
  })

  it('is cached by option values', () => {
    const all = templates()
    const base: SendOptions = { type: 'a' }
    assert.equal(all.for('worker', base), all.for('worker', { type: 'a', timeout: 5, key: 'k' }))
    const different: SendOptions[] = [
      { type: 'b' },
      { type: 'a', delivery: 'at-most-once' },
      { type: 'a', priority: 'low' },
      { type: 'a', subject: 's' },
      { type: 'a', consistency: 'strong' },
      { type: 'a', maxRetries: 1 },
      { type: 'a', retryStrategy: 'linear' },
      { type: 'a', datacontenttype: 'application/json' },
      { type: 'a', dataschema: 'https://example.com/s' }
    ]
    const seen = new Set([all.for('worker', base), all.for('other', base)])
    for (const options of different) seen.add(all.for('worker', options))
    assert.equal(seen.size, 2 + different.length)
  })

  it('is cached by target', () => {
    const all = templates()
    assert.equal(all.for({ name: 'worker' }, {}), all.for('worker', {}))
    const there = { name: 'worker', peer: { toString: () => 'p' }, instance: 'i' }
    assert.equal(all.for(there, {}), all.for({ name: 'worker', peer: 'p', instance: 'i' }, {}))
    const different = [
      { name: 'worker', peer: 'p' },
      { name: 'worker', instance: 'i' },
      { name: 'worker', instance: 'p' },
      { name: 'worker","p', peer: 'i' },
      { name: 'other', peer: 'p', instance: 'i' }
    ]
    const seen = new Set([all.for(there, {}), all.for(there, { type: 'a' })])
    for (const target of different) seen.add(all.for(target, {}))
    assert.equal(seen.size, 2 + different.length)
  })

  it('is unaffected by later changes to the options object', () => {
    const all = templates()
    const options: SendOptions = { type: 'a' }
    const first = all.for('worker', options)
    options.type = 'b'
    assert.notEqual(all.for('worker', options), first)
    assert.equal(all.for('worker', { type: 'a' }), first)
  })

  it('is kept in a bounded cache [slow]', () => {
    const all = templates()
    const first = all.for('worker', { subject: '0' })
    for (let i = 1; i <= 32; i++) all.for('worker', { subject: `${i}` })
    assert.notEqual(all.for('worker', { subject: '0' }), first)
    const named = all.for('name-0', {})
    for (let i = 1; i <= 16_384; i++) all.for(`name-${i}`, {})
    assert.notEqual(all.for('name-0', {}), named)
  })

  it("includes the target's peer and instance when given", () => {
    const { attributes, peer, instance } = templates().for(
      { name: 'worker', peer: { toString: () => 'p' }, instance: 'i' },
      {}
    )
    assert.deepEqual([peer, instance], ['p', 'i'])
    assert.deepEqual(
      [attributes.routing?.peer, attributes.routing?.instance, attributes.routing?.target],
      ['p', 'i', 'worker']
    )
  })

  it('has a lane for each priority', () => {
    assert.deepEqual((['low', 'normal', 'high', 'critical'] as const).map(laneOf), [
      'bulk',
      'normal',
      'control',
      'control'
    ])
  })
})

describe('an agent as a source', () => {
  it('round-trips any name', () => {
    for (const name of ['worker', 'a/b', 'mit Leerzeichen', '100%', '名前']) {
      assert.equal(agentOf(sourceOf('12D3', name)), name)
    }
    assert.equal(agentOf('https://example.com/x'), 'https://example.com/x')
    assert.equal(agentOf('phoenix://p/%zz'), '%zz')
  })
})
