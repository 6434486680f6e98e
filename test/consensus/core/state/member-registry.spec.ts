import assert from 'node:assert/strict'
import { MemberRegistry } from '../../../../src/consensus/core/state/member-registry.ts'
import { codeOf, LoneReplica, told } from './fixtures.ts'

const fixture = () => {
  const replica = new LoneReplica(() => ({ members: new MemberRegistry() }))
  const tell = (body: unknown) => told(replica.tell('members', body))
  const fail = (body: unknown) => codeOf(replica.tell('members', body))
  const ask = (question: unknown) => replica.state.query('members', question)
  return { replica, tell, fail, ask }
}

describe('the member registry', () => {
  it('tracks joins and departures', () => {
    const { tell, ask } = fixture()
    const since = tell({ joined: 'b', info: { zone: 'x' } })
    assert.equal(tell({ joined: 'b', info: { zone: 'y' } }), since)
    const later = tell({ joined: 'a', info: undefined })
    assert.deepEqual(ask({ members: true }), [
      ['a', { since: later, info: undefined }],
      ['b', { since, info: { zone: 'y' } }]
    ])
    assert.equal(tell({ left: 'b' }), true)
    assert.equal(tell({ left: 'b' }), false)
    assert.equal(ask({ member: 'b' }), undefined)
    assert.notEqual(tell({ joined: 'b', info: 1 }), since)
  })
})

describe('the placement registry', () => {
  it('assigns an agent to one peer, with the log index', () => {
    const { tell, fail, ask } = fixture()
    for (const peer of ['a', 'b']) tell({ joined: peer, info: 1 })
    const since = tell({ place: 'agent', at: 'a' })
    assert.equal(tell({ place: 'agent', at: 'a' }), since)
    assert.equal(fail({ place: 'agent', at: 'b' }), 'ERR_CONFLICT')
    assert.deepEqual(ask({ placement: 'agent' }), { at: 'a', since })
    assert.equal(ask({ placement: 'other' }), undefined)
  })

  it('moves an agent only from its current host', () => {
    const { tell, fail, ask, replica } = fixture()
    const since = tell({ place: 'agent', at: 'a' }) as number
    const moved = tell({ move: 'agent', from: 'a', to: 'b' }) as number
    assert.ok(moved > since)
    assert.equal(fail({ move: 'agent', from: 'a', to: 'c' }), 'ERR_CONFLICT')
    assert.equal(fail({ move: 'other', from: 'a', to: 'c' }), 'ERR_CONFLICT')
    assert.deepEqual(ask({ placements: true }), [['agent', { at: 'b', since: moved }]])
    assert.deepEqual(replica.copy().state.query('members', { placements: true }), ask({ placements: true }))
  })

  it('tracks a move until it completes or is cancelled', () => {
    const { tell, fail, ask, replica } = fixture()
    assert.equal(fail({ moving: 'agent', from: 'a', to: 'b' }), 'ERR_CONFLICT')
    const since = tell({ place: 'agent', at: 'a' })
    assert.equal(tell({ moving: 'agent', from: 'a', to: 'b' }), since)
    assert.deepEqual(ask({ placement: 'agent' }), { at: 'a', since, to: 'b' })
    assert.deepEqual(replica.copy().state.query('members', { placements: true }), ask({ placements: true }))
    assert.equal(fail({ moving: 'agent', from: 'b', to: 'a' }), 'ERR_CONFLICT')
    assert.equal(tell({ moving: 'agent', from: 'a', to: 'a' }), since)
    assert.deepEqual(ask({ placement: 'agent' }), { at: 'a', since })
    tell({ moving: 'agent', from: 'a', to: 'b' })
    const moved = tell({ move: 'agent', from: 'a', to: 'b' })
    assert.deepEqual(ask({ placement: 'agent' }), { at: 'b', since: moved })
  })

  it('reassigns an agent whose host has left', () => {
    const { tell, fail, ask } = fixture()
    tell({ place: 'agent', at: 'a' })
    // An empty member list proves no departure.
    assert.equal(fail({ place: 'agent', at: 'b' }), 'ERR_CONFLICT')
    for (const peer of ['a', 'b']) tell({ joined: peer, info: 1 })
    tell({ left: 'a' })
    const since = tell({ place: 'agent', at: 'b' })
    assert.deepEqual(ask({ placement: 'agent' }), { at: 'b', since })
  })

  it('removes an agent only from its current host', () => {
    const { tell, ask } = fixture()
    tell({ place: 'agent', at: 'a' })
    assert.equal(tell({ remove: 'agent', from: 'b' }), false)
    assert.equal(tell({ remove: 'agent', from: 'a' }), true)
    assert.equal(tell({ remove: 'agent', from: 'a' }), false)
    assert.deepEqual(ask({ placements: true }), [])
  })

  it('refuses unknown commands without changes', () => {
    const { replica, fail, ask, tell } = fixture()
    tell({ place: 'agent', at: 'a' })
    const before = replica.state.snapshot()
    for (const body of [
      {},
      7,
      { joined: 1 },
      { place: 'agent' },
      { move: 'agent', from: 'a' },
      { move: 'agent', to: 'a' },
      { remove: 'agent' }
    ]) {
      assert.equal(fail(body), 'ERR_MALFORMED', JSON.stringify(body))
    }
    assert.deepEqual(replica.state.snapshot(), before)
    for (const question of [{}, { members: 1 }]) assert.throws(() => ask(question), { code: 'ERR_MALFORMED' })
    for (const state of [[], [1, ['a', 0, 1]], [0, ['agent', 'a']], [1, 7], [2, ['a', 1, 1]]]) {
      assert.throws(() => new MemberRegistry().restore(state), { code: 'ERR_MALFORMED' })
    }
  })
})
