import assert from 'node:assert/strict'
import { LoneNode, logOf } from './lone-node.ts'

/** Collects confirmed and abandoned reads. */
function reads(node: LoneNode): { confirmed: string[]; abandoned: number[] } {
  node.readies.length = 0
  node.flush()
  const confirmed = node.readies.flatMap((ready) => ready.reads.map(({ context, index }) => `${context} at ${index}`))
  return { confirmed, abandoned: node.readies.flatMap(({ abandonedReads }) => abandonedReads) }
}

const read = (node: LoneNode, context: number) => node.handle({ kind: 'read', context })

describe('a read (thesis 6.4)', () => {
  it('waits for a quorum to answer a heartbeat sent after it began', () => {
    const node = new LoneNode()
    const term = node.lead()
    node.ticks(1)
    const before = node.sent('heartbeat')[0]!.round
    read(node, 1)
    const { round } = node.sent('heartbeat')[0]!
    assert.ok(round > before)
    node.receive('b', term, { kind: 'heartbeat-reply', round: before })
    assert.deepEqual(reads(node).confirmed, [])
    node.receive('b', term, { kind: 'heartbeat-reply', round })
    assert.deepEqual(reads(node).confirmed, ['1 at 1'])
  })

  it('shares a round with reads that begin before the round is sent', () => {
    const node = new LoneNode()
    const term = node.lead()
    read(node, 1)
    read(node, 2)
    const rounds = node.sent('heartbeat').map(({ to, round }) => `${to} ${round}`)
    assert.equal(rounds.length, 2)
    node.receive('c', term, { kind: 'heartbeat-reply', round: Number(rounds[0]!.slice(2)) })
    assert.deepEqual(reads(node).confirmed, ['1 at 1', '2 at 1'])
  })

  it('waits for the first entry of the leader’s term to be committed', () => {
    const node = new LoneNode({ voters: ['a'], log: logOf(1, 1), hardState: { term: 1 } })
    node.handle({ kind: 'campaign' })
    node.handle({ kind: 'persisted', number: node.take()[0]!.write!.number })
    assert.equal(node.status.role, 'leader')
    read(node, 1)
    const batch = node.take()
    assert.deepEqual(
      batch.flatMap((ready) => ready.reads),
      []
    )
    node.handle({ kind: 'persisted', number: batch.at(-1)!.write!.number })
    assert.deepEqual(reads(node).confirmed, ['1 at 3'])
  })

  it('is abandoned on leadership loss and refused by followers', () => {
    const node = new LoneNode()
    const term = node.lead()
    read(node, 1)
    node.receive('b', term + 1, { kind: 'heartbeat', commit: 1, round: 1 })
    assert.deepEqual(reads(node), { confirmed: [], abandoned: [1] })
    assert.deepEqual(read(node, 2), [{ kind: 'refused', reason: 'not-leader', leader: 'b' }])
  })
})
