import assert from 'node:assert/strict'
import { LoneNode, logOf } from './lone-node.ts'

const heartbeat = { kind: 'heartbeat', commit: 0, round: 1 } as const
const vote = { kind: 'vote', pre: false, force: false, lastIndex: 9, lastTerm: 9 } as const

describe('an election', () => {
  it('starts with a pre-vote that does not raise the term (thesis 9.6)', () => {
    const node = new LoneNode()
    node.handle({ kind: 'campaign' })
    const asked = node.sent('vote')
    assert.deepEqual(
      asked.map(({ to, term, pre }) => ({ to, term, pre })),
      ['b', 'c'].map((to) => ({ to, term: 1, pre: true }))
    )
    assert.equal(node.status.term, 0)
    node.receive('b', 1, { kind: 'vote-reply', pre: true, granted: true })
    assert.deepEqual(
      node.sent('vote').map(({ term, pre }) => ({ term, pre })),
      [1, 1].map((term) => ({ term, pre: false }))
    )
    node.receive('b', 1, { kind: 'vote-reply', pre: false, granted: true })
    assert.equal(node.status.role, 'leader')
  })

  it('starts after a random T to 2T ticks without a leader (thesis 3.4)', () => {
    const node = new LoneNode({ options: { electionTicks: 10 } })
    const patience = new Set<number>()
    for (let round = 0; round < 40; round++) {
      node.receive('b', 1, heartbeat)
      node.flush()
      let ticks = 0
      for (; node.status.role === 'follower'; ticks++) node.ticks(1)
      assert.ok(ticks >= 10 && ticks < 20, `${ticks} ticks`)
      patience.add(ticks)
    }
    assert.ok(patience.size > 3)
  })

  it("starts sooner when the leader's link breaks, but leaves time for a heartbeat", () => {
    const node = new LoneNode({ options: { electionTicks: 10 } })
    const patience = new Set<number>()
    for (let round = 0; round < 40; round++) {
      node.receive('b', 1, heartbeat)
      node.handle({ kind: 'unreachable', peer: 'c' })
      node.flush()
      node.handle({ kind: 'unreachable', peer: 'b' })
      let ticks = 0
      for (; node.status.role === 'follower'; ticks++) node.ticks(1)
      assert.ok(ticks >= 2 && ticks < 7, `${ticks} ticks`)
      patience.add(ticks)
    }
    assert.ok(patience.size > 3)
    node.receive('b', 1, heartbeat)
    node.handle({ kind: 'unreachable', peer: 'b' })
    node.ticks(1)
    node.receive('b', 1, heartbeat)
    node.ticks(9)
    assert.equal(node.status.role, 'follower')
  })

  it("grants pre-votes after the leader's link breaks", () => {
    const node = new LoneNode({ options: { electionTicks: 10 } })
    node.receive('b', 1, heartbeat)
    const asks = { kind: 'vote', pre: true, force: false, lastIndex: 9, lastTerm: 9 } as const
    node.receive('c', 2, asks)
    assert.deepEqual(node.sent('vote-reply'), [])
    node.handle({ kind: 'unreachable', peer: 'b' })
    node.receive('c', 2, asks)
    const granted = node.sent('vote-reply').map((reply) => reply.granted)
    assert.deepEqual(granted, [true])
  })

  it("counts the candidate's own vote once it is on disk (thesis, figure 3.1)", () => {
    const node = new LoneNode({ voters: ['a'] })
    node.handle({ kind: 'campaign' })
    const write = node.take()[0]!.write!
    assert.deepEqual(write.hardState, { term: 1, vote: 'a', commit: 0 })
    assert.equal(node.status.role, 'candidate')
    node.handle({ kind: 'persisted', number: write.number })
    assert.equal(node.status.role, 'leader')
  })

  it('grants one vote per term, and persists it before replying (thesis 3.4)', () => {
    const node = new LoneNode()
    node.receive('b', 9, vote)
    node.receive('c', 9, vote)
    const [ready] = node.take()
    assert.deepEqual(ready!.write!.hardState, { term: 9, vote: 'b', commit: 0 })
    assert.equal(ready!.write!.sync, true)
    assert.deepEqual(ready!.atOnce, [])
    const answers = ready!.afterPersist.map(({ to, kind }) => `${kind} ${to}`)
    assert.deepEqual(answers, ['vote-reply b', 'vote-reply c'])
    assert.deepEqual(
      ready!.afterPersist.map((message) => message.kind === 'vote-reply' && message.granted),
      [true, false]
    )
  })

  it('remembers its vote across a restart', () => {
    const node = new LoneNode({ hardState: { term: 9, vote: 'b' } })
    node.receive('c', 9, vote)
    node.receive('b', 9, vote)
    assert.deepEqual(
      node.sent('vote-reply').map(({ to, granted }) => `${to} ${granted}`),
      ['c false', 'b true']
    )
  })

  it('rejects a candidate whose log is behind (thesis 3.6.1)', () => {
    for (const [lastTerm, lastIndex, granted] of [
      [3, 3, true],
      [3, 4, true],
      [4, 1, true],
      [3, 2, false],
      [2, 9, false]
    ] as const) {
      const node = new LoneNode({ log: logOf(1, 3, 3) })
      node.receive('b', 9, { ...vote, lastIndex, lastTerm })
      assert.equal(node.sent('vote-reply')[0]!.granted, granted, `${lastIndex} in ${lastTerm}`)
    }
  })

  it('is ignored while a leader is active, except for a transfer (thesis 4.2.3, 3.10)', () => {
    const node = new LoneNode({ options: { electionTicks: 10 } })
    node.receive('b', 1, heartbeat)
    node.flush()
    node.receive('c', 9, vote)
    assert.deepEqual(node.flush(), [])
    assert.equal(node.status.term, 1)
    node.receive('c', 9, { ...vote, force: true })
    assert.equal(node.sent('vote-reply')[0]!.granted, true)
  })

  it('excludes learners and non-members', () => {
    for (const setting of [{ voters: ['b'], learners: ['a'] }, { voters: ['b', 'c'] }]) {
      const node = new LoneNode(setting)
      node.ticks(50)
      assert.deepEqual(node.flush(), [])
    }
  })

  it('timeout makes a learner report that it has no leader', () => {
    const node = new LoneNode({ voters: ['b'], learners: ['a'] })
    node.receive('b', 1, heartbeat)
    assert.equal(node.status.leader, 'b')
    node.ticks(50)
    assert.equal(node.status.leader, undefined)
  })

  it('includes a voter whose removal is uncommitted (thesis 4.2.2)', () => {
    const configuration = { voters: ['b', 'c'], outgoing: [], learners: [] }
    const log = [...logOf(1), { index: 2, term: 1, kind: 'configuration', configuration } as const]
    const node = new LoneNode({ log })
    node.handle({ kind: 'campaign' })
    assert.deepEqual(
      node.sent('vote').map(({ to }) => to),
      ['b', 'c']
    )
    node.receive('b', 2, { kind: 'vote-reply', pre: true, granted: true })
    assert.equal(node.status.role, 'pre-candidate')
    const settled = new LoneNode({ log, hardState: { commit: 2 } })
    settled.handle({ kind: 'campaign' })
    assert.deepEqual(settled.sent('vote'), [])
  })

  it('timeout deposes a leader without a quorum (thesis 6.2)', () => {
    const node = new LoneNode({ options: { electionTicks: 10 } })
    node.lead()
    node.ticks(10)
    assert.equal(node.status.role, 'leader')
    node.ticks(10)
    assert.equal(node.status.role, 'follower')
  })

  it('informs a stale leader of the new term', () => {
    const node = new LoneNode({ hardState: { term: 7 } })
    node.receive('b', 3, heartbeat)
    assert.deepEqual(
      node.flush().map(({ to, term, kind }) => ({ to, term, kind })),
      [{ to: 'b', term: 7, kind: 'append-reply' }]
    )
    const leader = new LoneNode()
    const term = leader.lead()
    leader.receive('c', term + 1, { kind: 'append-reply', index: 0, rejected: { index: 0, term: 0 } })
    assert.deepEqual([leader.status.role, leader.status.term], ['follower', term + 1])
  })
})

describe('pre-votes that cross on a long path', () => {
  it('leave only the lower ID as a candidate', () => {
    const roleBeside = (rival: string): string => {
      const node = new LoneNode({ voters: ['a', rival, 'c'] })
      node.handle({ kind: 'campaign' })
      node.ticks(3)
      node.receive(rival, 1, { kind: 'vote', pre: true, force: false, lastIndex: 0, lastTerm: 0 })
      node.receive(rival, 1, { kind: 'vote-reply', pre: true, granted: true })
      return node.status.role
    }
    assert.deepEqual([roleBeside('A'), roleBeside('b')], ['follower', 'candidate'])
  })
})
