import assert from 'node:assert/strict'
import { candidateKey, ORPHANS_KEY, PlacedNames } from '../../../src/routing/core/placed-names.ts'

const create = () => new PlacedNames({ mayHost: (_, peer) => peer === 'host', mayVote: (peer) => peer === 'voter' })

describe('the names of placed agents', () => {
  it('come only from permitted hosts and voters', () => {
    const names = create()
    for (const peer of ['host', 'voter', 'other']) {
      names.update(peer, candidateKey(`offered-by-${peer}`), {}, 0)
      names.update(peer, ORPHANS_KEY, [`listed-by-${peer}`], 0)
    }
    names.update('other', candidateKey('offered-by-other'), undefined, 0)
    assert.deepEqual(names.all(0), ['offered-by-host', 'listed-by-voter'])
  })

  it('outlive their last candidate briefly, unless their placement was removed', () => {
    const names = create()
    for (const value of [{}, undefined]) names.update('host', candidateKey('a'), value, 0)
    for (const value of [{}, { unplaced: true }, undefined]) names.update('host', candidateKey('b'), value, 0)
    assert.deepEqual([names.all(9_999), names.all(10_000)], [['a'], []])
  })

  it('ignore an invalid list', () => {
    const names = create()
    for (const value of [null, 'a', { length: 1 }, [1, null, ['a']]]) {
      names.update('voter', ORPHANS_KEY, value, 0)
      assert.deepEqual(names.all(0), [])
    }
  })
})
