import assert from 'node:assert/strict'
import fc from 'fast-check'
import { lastOf, numberIn, REMEMBERED_IDS, Sequences } from '../../../../src/consensus/core/state/sequences.ts'
import { codeOf, LoneReplica, told } from './fixtures.ts'

const fixture = () => {
  const replica = new LoneReplica(() => ({ sequences: new Sequences() }))
  const next = (key: string, id: string) => told(replica.tell('sequences', { next: key, id, data: { id } }))
  const ask = (question: unknown) => replica.state.query('sequences', question)
  return { replica, next, ask }
}

describe('a sequence', () => {
  it('assigns contiguous numbers per key', () => {
    const { next, ask } = fixture()
    assert.deepEqual([next('a', 'x'), next('b', 'x'), next('a', 'y'), next('a', 'z'), next('b', 'z')], [1, 1, 2, 3, 2])
    assert.deepEqual([ask({ last: 'a' }), ask({ last: 'b' }), ask({ last: 'c' })], [3, 2, 0])
    assert.deepEqual([ask({ number: 'a', id: 'y' }), ask({ number: 'b', id: 'y' })], [2, undefined])
  })

  it('returns the same number for a repeated ID', () => {
    const { replica, next, ask } = fixture()
    next('a', 'x')
    next('a', 'y')
    assert.deepEqual(next('a', 'x'), { again: 1 })
    assert.deepEqual(told(replica.copy().tell('sequences', { next: 'a', id: 'y', data: 1 })), { again: 2 })
    assert.equal(ask({ last: 'a' }), 2)
  })

  it('does not mistake keys and ids for each other', () => {
    const { next } = fixture()
    next('ab', 'x')
    next('1', 'x')
    assert.deepEqual([next('a', 'bc'), next('ab', 'c'), next('', 'abc')], [1, 2, 1])
    assert.deepEqual([next('1 a', 'b'), next('1', ' ab'), next('', '1 ab')], [1, 2, 2])
  })

  it('remembers the documented number of IDs [slow]', () => {
    const { replica, next } = fixture()
    for (let i = 0; i < 2 * REMEMBERED_IDS; i++) next('a', `${i}`)
    next('a', 'one more')
    const again = { next: 'a', id: `${REMEMBERED_IDS}`, data: 1 }
    for (const one of [replica.copy(), replica]) {
      assert.deepEqual(told(one.tell('sequences', again)), { again: REMEMBERED_IDS + 1 })
    }
    assert.equal(next('a', '0'), 2 * REMEMBERED_IDS + 2)
  }).timeout(60_000)

  it('evicts idle keys without reusing their numbers [slow]', () => {
    const most = 8
    fc.assert(
      fc.property(fc.array(fc.nat({ max: 40 }), { minLength: 50, maxLength: 300 }), fc.nat(), (keys, at) => {
        const group = new Sequences(most)
        const copy = new Sequences(most)
        const given = new Map<number, number>()
        const lately: number[] = []
        for (const [index, key] of keys.entries()) {
          if (index === at % keys.length) copy.restore(structuredClone(group.snapshot()))
          const command = { next: `${key}`, id: `${index}` }
          const result = group.apply(command, { index: index + 1, term: 1 })
          if (index >= at % keys.length) assert.deepEqual(copy.apply(command, { index: index + 1, term: 1 }), result)
          const before = given.get(key)
          const number = numberIn(result)
          if (typeof result === 'object') assert.ok(!lately.includes(key) && number > (before ?? 0))
          else assert.equal(number, (before ?? 0) + 1)
          given.set(key, number)
          if (lately.includes(key)) lately.splice(lately.indexOf(key), 1)
          if (lately.push(key) > most) lately.shift()
          assert.ok([...lastOf(group.snapshot())].length <= 2 * most)
        }
        assert.deepEqual(copy.snapshot(), group.snapshot())
      })
    )
  })

  it('refuses unknown commands', () => {
    const { replica, ask } = fixture()
    const before = replica.state.snapshot()
    for (const body of [{}, undefined, { next: 'a' }, { next: 1, id: 'x' }]) {
      assert.equal(codeOf(replica.tell('sequences', body)), 'ERR_MALFORMED')
    }
    assert.deepEqual(replica.state.snapshot(), before)
    for (const question of [{}, { number: 'a' }]) assert.throws(() => ask(question), { code: 'ERR_MALFORMED' })
    const none = [[], []]
    for (const state of [[], [none, 'a', 0, 1], [none, 'a', 1, 0], [none, 'a', 1], [[['a', 'b'], []]], 7]) {
      assert.throws(() => new Sequences().restore(state), { code: 'ERR_MALFORMED' })
    }
  })
})
