import assert from 'node:assert/strict'
import { Plumtree, type PlumtreeEffect, type PlumtreeInput } from '../../../src/overlay/core/plumtree/plumtree.ts'

/** A machine with the neighbours a, b and c, and its effects. */
function tree(...neighbours: string[]) {
  const machine = new Plumtree<string>()
  let now = 0
  const tell = (input: PlumtreeInput<string>): PlumtreeEffect<string>[] => {
    const effects: PlumtreeEffect<string>[] = []
    machine.handle(input, now, effects)
    return effects
  }
  const wait = (ms: number): PlumtreeEffect<string>[] => {
    now += ms
    return tell({ kind: 'wake' })
  }
  for (const peer of neighbours) tell({ kind: 'neighbour-up', peer })
  return { machine, tell, wait }
}

describe('Plumtree', () => {
  const payload = 'news'

  it('pushes a new payload to all neighbours except its sender, increments hops, and delivers once (algorithm 1)', () => {
    const { tell } = tree('a', 'b', 'c')
    const gossip = { kind: 'gossip', from: 'a', id: 'm', hops: 2, payload } as const
    assert.deepEqual(tell(gossip), [
      { kind: 'push', to: ['b', 'c'], id: 'm', hops: 3, payload },
      { kind: 'deliver', id: 'm', hops: 2, payload }
    ])
    assert.deepEqual(tell({ ...gossip, from: 'b' }), [{ kind: 'prune', to: 'b' }])
  })

  it('batches announcements to lazy neighbours', () => {
    const { machine, tell, wait } = tree('a', 'b')
    tell({ kind: 'prune', from: 'b' })
    assert.deepEqual([[...machine.eager], [...machine.lazy]], [['a'], ['b']])
    assert.deepEqual(tell({ kind: 'publish', id: 'm', payload }), [
      { kind: 'push', to: ['a'], id: 'm', hops: 1, payload }
    ])
    tell({ kind: 'publish', id: 'n', payload })
    const items = [
      { id: 'm', hops: 0 },
      { id: 'n', hops: 0 }
    ]
    assert.deepEqual(wait(50), [{ kind: 'announce', to: ['b'], items }])
  })

  it('requests a missing payload from each announcer in turn (algorithm 2)', () => {
    const { machine, tell, wait } = tree('a', 'b')
    for (const from of ['a', 'b']) tell({ kind: 'prune', from })
    for (const from of ['a', 'b']) tell({ kind: 'have', from, items: [{ id: 'm', hops: 1 }] })
    assert.deepEqual(wait(499), [])
    assert.deepEqual(wait(1), [{ kind: 'graft', to: 'a', id: 'm' }])
    assert.ok(machine.eager.has('a'))
    assert.deepEqual(wait(250), [{ kind: 'graft', to: 'b', id: 'm' }])
    tell({ kind: 'gossip', from: 'b', id: 'm', hops: 2, payload })
    assert.deepEqual(
      wait(250).filter(({ kind }) => kind === 'graft'),
      []
    )
  })

  it('asks every announcer despite repeated and bogus announcements from one', () => {
    const { tell, wait } = tree('liar', 'b')
    const lies = Array.from({ length: 20_000 }, (_, i) => ({ id: `lie ${i}`, hops: 1 }))
    const items = Array.from({ length: 20 }, () => ({ id: 'm', hops: 1 }))
    tell({ kind: 'have', from: 'liar', items: [...items, ...lies] })
    tell({ kind: 'have', from: 'b', items: [...items, { id: 'n', hops: 1 }] })
    const asked = [...wait(500), ...wait(250)].filter(
      (effect) => effect.kind === 'graft' && !effect.id?.startsWith('lie')
    )
    assert.deepEqual(asked, [
      { kind: 'graft', to: 'liar', id: 'm' },
      { kind: 'graft', to: 'b', id: 'n' },
      { kind: 'graft', to: 'b', id: 'm' }
    ])
  })

  it('answers a graft with the payload, as long as it is kept', () => {
    const { tell, wait } = tree('a')
    tell({ kind: 'publish', id: 'm', payload })
    assert.deepEqual(tell({ kind: 'graft', from: 'a', id: 'm' }), [
      { kind: 'push', to: ['a'], id: 'm', hops: 1, payload }
    ])
    wait(10_000)
    tell({ kind: 'publish', id: 'n', payload })
    wait(10_000)
    tell({ kind: 'publish', id: 'o', payload })
    assert.deepEqual(tell({ kind: 'graft', from: 'a', id: 'm' }), [])
  })

  it('switches only to a path at least seven hops shorter (algorithm 3)', () => {
    for (const [hops, changes] of [
      [9, true],
      [8, false]
    ] as const) {
      const { tell } = tree('far', 'near')
      tell({ kind: 'prune', from: 'near' })
      tell({ kind: 'have', from: 'near', items: [{ id: 'm', hops: 1 }] })
      const effects = tell({ kind: 'gossip', from: 'far', id: 'm', hops, payload })
      assert.equal(
        effects.some((effect) => effect.kind === 'graft' && effect.to === 'near'),
        changes,
        `${hops} hops`
      )
      assert.equal(
        effects.some((effect) => effect.kind === 'prune' && effect.to === 'far'),
        changes,
        `${hops} hops`
      )
    }
  })

  it('announces only recent broadcasts to a new neighbour', () => {
    const { tell, wait } = tree()
    tell({ kind: 'publish', id: 'm', payload })
    wait(50)
    assert.deepEqual(tell({ kind: 'neighbour-up', peer: 'a' }), [
      { kind: 'announce', to: ['a'], items: [{ id: 'm', hops: 0 }] }
    ])
    wait(2_000)
    assert.deepEqual(tell({ kind: 'neighbour-up', peer: 'b' }), [])
  })

  it('stops forwarding after 64 hops', () => {
    const { tell } = tree('a', 'b')
    const effects = tell({ kind: 'gossip', from: 'a', id: 'm', hops: 64, payload })
    assert.deepEqual(
      effects.map(({ kind }) => kind),
      ['deliver']
    )
  })
})
