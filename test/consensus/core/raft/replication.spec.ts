import assert from 'node:assert/strict'
import type { Entry } from '../../../../src/consensus/core/raft/types.ts'
import { seeded } from '../../../base/core/seeded.ts'
import { bytes, LoneNode, logOf } from './lone-node.ts'

const append = (prevIndex: number, prevTerm: number, entries: readonly Entry[], commit = 0) =>
  ({ kind: 'append', prevIndex, prevTerm, entries, commit }) as const

describe('replication', () => {
  it('sends entries before the local write, but counts them only after it (thesis 10.2.1)', () => {
    const node = new LoneNode()
    node.lead()
    assert.deepEqual(node.propose('x'), [{ kind: 'accepted', index: 2, term: 1 }])
    const [ready] = node.take()
    assert.equal(ready!.atOnce.filter(({ kind }) => kind === 'append').length, 2)
    assert.deepEqual(ready!.write!.entries, [{ index: 2, term: 1, kind: 'command', data: bytes('x') }])
    node.agree('b')
    assert.equal(node.status.commit, 1)
    node.handle({ kind: 'persisted', number: ready!.write!.number })
    assert.equal(node.status.commit, 2)
  })

  it('refuses an empty proposal', () => {
    const node = new LoneNode()
    node.lead()
    assert.deepEqual(node.propose(), [{ kind: 'refused', reason: 'invalid', leader: 'a' }])
    assert.equal(node.status.last, 1)
  })

  it("commits with a majority that excludes the leader's disk", () => {
    const node = new LoneNode()
    node.lead()
    node.propose('x')
    const [ready] = node.take()
    node.agree('b')
    node.agree('c')
    assert.equal(node.status.commit, 2)
    assert.deepEqual(
      node.take().flatMap(({ committed }) => committed),
      [],
      'nothing is applied that is not on disk'
    )
    node.handle({ kind: 'persisted', number: ready!.write!.number })
    assert.deepEqual(
      node.take().flatMap(({ committed }) => committed.map(({ index }) => index)),
      [2]
    )
  })

  it("does not commit an earlier term's entry by counting replicas (thesis 3.6.2, figure 3.7)", () => {
    const node = new LoneNode({ log: logOf(1, 2), hardState: { term: 3 } })
    node.handle({ kind: 'campaign' })
    node.flush()
    for (const pre of [true, false]) {
      node.receive('b', 4, { kind: 'vote-reply', pre, granted: true })
      node.flush()
    }
    assert.equal(node.status.role, 'leader')
    node.agree('b', 2)
    assert.equal(node.status.commit, 0)
    node.agree('b', 3)
    assert.equal(node.status.commit, 3)
  })

  it('fails on a follower that has lost acknowledged entries', () => {
    const node = new LoneNode({ log: logOf(1, 1) })
    node.receive('b', 1, { kind: 'heartbeat', commit: 2, round: 1 })
    assert.equal(node.status.commit, 2)
    assert.throws(() => node.receive('b', 1, { kind: 'heartbeat', commit: 3, round: 2 }), RangeError)
  })

  it('rejects a mismatch with a hint that skips a term (thesis 3.5)', () => {
    const node = new LoneNode({ log: logOf(1, 1, 4, 4, 4) })
    node.receive('b', 6, append(9, 6, []))
    node.receive('b', 6, append(5, 3, []))
    assert.deepEqual(
      node.sent('append-reply').map(({ index, rejected }) => ({ index, rejected })),
      [
        { index: 9, rejected: { index: 5, term: 4 } },
        { index: 5, rejected: { index: 2, term: 1 } }
      ]
    )
  })

  it('shrinks the window when appends are reordered', () => {
    const node = new LoneNode({ voters: ['a', 'b'], options: { maxAppendBytes: 1, maxInflight: 100 } })
    const term = node.lead()
    node.propose(...Array.from({ length: 100 }, (_, i) => String(i)))
    const random = seeded(1)
    let has = 1
    let sent = 0
    let underWay: (() => void)[] = []
    const answer = (index: number, rejected?: { index: number; term: number }): void =>
      void underWay.push(() => node.receive('b', term, { kind: 'append-reply', index, rejected }))
    for (let round = 0; has < node.status.last; round++) {
      assert.ok(round < 1_000, `it has ${has} of ${node.status.last}`)
      for (const { prevIndex, entries } of node.sent('append')) {
        sent++
        underWay.push(() => {
          if (prevIndex > has) answer(prevIndex, { index: has, term })
          else answer((has = Math.max(has, prevIndex + entries.length)))
        })
      }
      // Each message is delayed by a random number of rounds.
      const arrived = underWay.filter(() => random() < 0.2)
      underWay = underWay.filter((one) => !arrived.includes(one))
      for (const one of arrived) one()
      if (round % 10 === 0) node.receive('b', term, { kind: 'heartbeat-reply', round: 0 })
    }
    assert.ok(sent < 1_000, `${sent} appends for 100 entries`)
  })

  it('ignores stale rejections', () => {
    const node = new LoneNode({ voters: ['a', 'b'], options: { maxAppendBytes: 1, maxInflight: 2 } })
    const term = node.lead()
    node.propose('2', '3', '4', '5', '6', '7')
    const prevs = (): number[] => node.sent('append').map(({ prevIndex }) => prevIndex)
    assert.deepEqual(prevs(), [1, 2])
    const rejected = { index: 1, term }
    node.agree('b', 3)
    assert.deepEqual(prevs(), [3, 4])
    node.receive('b', term, { kind: 'append-reply', index: 4, rejected: { index: 3, term } })
    assert.deepEqual(prevs(), [3], 'looked for, one at a time')
    node.agree('b', 4)
    assert.deepEqual(prevs(), [4], 'one append is in flight instead of two')
    node.receive('b', term, { kind: 'append-reply', index: 6, rejected })
    assert.deepEqual(prevs(), [])
    node.agree('b', 5)
    assert.deepEqual(prevs(), [5, 6], 'two again')
  })

  it('finds the divergence of two logs in a few steps', () => {
    const node = new LoneNode({ log: logOf(1, 1, 1, 5, 5, 5, 5, 5, 5) })
    const term = node.lead(['b'])
    node.receive('c', term, { kind: 'append-reply', index: 9, rejected: { index: 9, term: 4 } })
    const { prevIndex, prevTerm } = node.sent('append').filter(({ to }) => to === 'c')[0]!
    assert.deepEqual({ prevIndex, prevTerm }, { prevIndex: 3, prevTerm: 1 })
  })

  it('truncates only conflicting entries (thesis, figure 3.1)', () => {
    const node = new LoneNode({ log: logOf(1, 1, 1), hardState: { commit: 1 } })
    const log = logOf(1, 2)
    node.receive('b', 2, append(1, 1, [log[1]!]))
    assert.deepEqual(
      node.take().flatMap(({ write }) => write!.entries.map(({ index, term }) => `${index} in ${term}`)),
      ['2 in 2']
    )
    node.receive('b', 2, append(2, 2, logOf(1, 2, 2).slice(2)))
    node.receive('b', 2, append(1, 1, [log[1]!]))
    assert.equal(node.status.last, 3, 'a late append takes away nothing')
  })

  it('never truncates committed entries', () => {
    const node = new LoneNode({ log: logOf(1, 1), hardState: { commit: 2 } })
    node.receive('b', 2, append(0, 0, logOf(1)))
    assert.equal(node.sent('append-reply')[0]!.index, 2, 'the leader learns the commit index')
    assert.throws(() => node.receive('b', 2, append(0, 0, logOf(2, 2))), /The leader lacks committed entry 2/)
    assert.throws(() => node.receive('b', 2, append(2, 1, [logOf(2, 2)[1]!])), RangeError)
  })

  it('counts writes in order, excluding truncated entries', () => {
    const node = new LoneNode({ voters: ['a', 'b'] })
    node.receive('b', 1, append(0, 0, logOf(1, 1, 1), 3))
    const before = node.take()[0]!.write!
    node.handle({ kind: 'persisted', number: before.number })
    assert.deepEqual(
      node.take()[0]!.committed.map(({ index }) => index),
      [1, 2, 3]
    )
    const other = new LoneNode({ voters: ['a', 'b', 'c'] })
    other.receive('b', 1, append(0, 0, logOf(1, 1)))
    const overtaken = other.take()[0]!.write!
    other.receive('c', 2, append(0, 0, logOf(2), 1))
    const last = other.take()[0]!.write!
    other.handle({ kind: 'persisted', number: overtaken.number })
    assert.deepEqual(other.take(), [], 'the entry on disk is another')
    other.handle({ kind: 'persisted', number: last.number })
    assert.deepEqual(
      other.take()[0]!.committed.map(({ term }) => term),
      [2]
    )
  })

  it('limits the appends and bytes in flight', () => {
    const node = new LoneNode({ options: { maxInflight: 2, maxAppendBytes: 1 } })
    node.lead()
    node.flush()
    for (const data of ['1', '2', '3', '4']) node.propose(data)
    const toB = (): string =>
      node
        .sent('append')
        .filter(({ to, entries }) => to === 'b' && entries.length > 0)
        .map(({ entries }) => entries[0]!.index)
        .join()
    assert.equal(toB(), '2,3')
    node.agree('b', 3)
    assert.equal(toB(), '4,5')
    const heavy = new LoneNode({ options: { maxInflightBytes: 50, maxAppendBytes: 1 } })
    heavy.lead()
    for (let i = 0; i < 5; i++) heavy.propose('x')
    assert.equal(heavy.sent('append').filter(({ to, entries }) => to === 'b' && entries.length > 0).length, 2)
  })

  it('resends lost entries once the follower replies', () => {
    const node = new LoneNode()
    const term = node.lead()
    node.propose('lost')
    node.flush()
    node.handle({ kind: 'unreachable', peer: 'b' })
    node.receive('b', term, { kind: 'heartbeat-reply', round: 1 })
    const [again] = node.sent('append')
    assert.deepEqual([again!.to, again!.prevIndex, again!.entries.length], ['b', 1, 1])
  })

  it('refuses proposals on a follower and names the leader', () => {
    const node = new LoneNode()
    node.receive('b', 1, { kind: 'heartbeat', commit: 0, round: 1 })
    assert.deepEqual(node.propose('x'), [{ kind: 'refused', reason: 'not-leader', leader: 'b' }])
  })

  it("caps a heartbeat's commit index at the follower's match index (thesis, figure 3.1)", () => {
    const node = new LoneNode({ options: { heartbeatTicks: 2 } })
    node.lead()
    node.ticks(1)
    assert.deepEqual(node.sent('heartbeat'), [])
    node.ticks(1)
    assert.deepEqual(
      node.sent('heartbeat').map(({ to, commit }) => `${to} ${commit}`),
      ['b 1', 'c 1']
    )
  })
})
