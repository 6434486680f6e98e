import assert from 'node:assert/strict'
import {
  ACCEPT_TIMEOUT_MS,
  CONFIRM_TIMEOUT_MS,
  Formation,
  type FormationPeer,
  type FormationRecord,
  type FormationView,
  MINORITY_TIMEOUT_MS,
  SETTLE_MS
} from '../../../../src/consensus/core/control-plane/formation.ts'

const voters = ['a', 'b', 'c']
const IDLE = { phase: 'idle' } as const
const ACCEPTED = { phase: 'accepted', id: 'm', voters } as const
const CONFIRMED = { ...ACCEPTED, phase: 'confirmed' } as const
const SEEN = { ...ACCEPTED, phase: 'seen' } as const
const JOINED = { ...ACCEPTED, phase: 'joined' } as const

const idle = (peer: string, expect = 3): FormationPeer => ({ peer, expect })
const holds = (peer: string, confirmed = false, id = 'm', founders = voters): FormationPeer => ({
  ...idle(peer),
  proposal: { id, founders, confirmed }
})

/** The decision of a node whose view has been the same from time 0 until `now`. */
function decide(
  self: string,
  record: FormationRecord,
  peers: FormationPeer[],
  now = SETTLE_MS,
  more: Partial<FormationView> = {}
): FormationRecord | undefined {
  const formation = new Formation({ self, expect: 3, newId: () => 'm' }, record, 0)
  const view = { peers, informed: true, witnessed: [], alone: false, votersOf: () => voters, ...more }
  return formation.next(view, 0) ?? formation.next(view, now)
}

describe('Formation', () => {
  it('lets only the lowest candidate propose, once enough candidates have settled', () => {
    const others = ['d', 'c', 'b'].map((peer) => idle(peer))
    assert.deepEqual(decide('a', IDLE, others), ACCEPTED)
    assert.equal(decide('a', IDLE, others, SETTLE_MS - 1), undefined)
    assert.equal(decide('a', IDLE, others, SETTLE_MS, { informed: false }), undefined)
    assert.equal(decide('a', IDLE, [idle('b'), { peer: 'c' }]), undefined)
    assert.equal(decide('b', IDLE, [idle('a'), idle('c'), idle('d')]), undefined)
  })

  it('neither proposes nor accepts while the expect values differ', () => {
    assert.equal(decide('a', IDLE, [idle('b'), idle('c'), idle('d', 5)]), undefined)
    assert.equal(decide('b', IDLE, [holds('a'), idle('c'), idle('d', 5)]), undefined)
  })

  it('accepts only a list that its proposer holds, and whose founders it sees', () => {
    assert.deepEqual(decide('b', IDLE, [holds('a'), idle('c')]), ACCEPTED)
    assert.deepEqual(decide('d', IDLE, [holds('a'), idle('b'), idle('c')]), ACCEPTED)
    assert.equal(decide('b', IDLE, [idle('a'), holds('c')]), undefined)
    assert.equal(decide('b', IDLE, [holds('a')]), undefined)
  })

  it('confirms when all have accepted, and founds when a majority has confirmed', () => {
    assert.equal(decide('a', ACCEPTED, [holds('b'), idle('c'), holds('d')]), undefined)
    assert.deepEqual(decide('a', ACCEPTED, [holds('b'), holds('c')]), CONFIRMED)
    assert.deepEqual(decide('a', ACCEPTED, [holds('b', true)]), CONFIRMED)
    assert.equal(decide('a', CONFIRMED, [holds('b'), holds('c')]), undefined)
    assert.deepEqual(decide('a', CONFIRMED, [holds('b', true)]), JOINED)
  })

  it('confirms only as a founder, and once the other candidates cannot found a group', () => {
    const founders = [holds('b'), holds('c')]
    assert.equal(decide('a', ACCEPTED, [...founders, idle('d'), idle('e'), idle('f')]), undefined)
    assert.deepEqual(decide('a', ACCEPTED, [...founders, holds('d'), idle('e'), idle('f')]), CONFIRMED)
    assert.equal(decide('d', ACCEPTED, [holds('a', true), holds('b', true), holds('c')]), undefined)
  })

  it('abandons a stalled proposal, but late if a majority of the founders is out of sight', () => {
    assert.deepEqual(decide('a', ACCEPTED, [holds('b')], ACCEPT_TIMEOUT_MS), IDLE)
    assert.deepEqual(decide('b', ACCEPTED, [idle('a')], 0), IDLE)
    assert.equal(decide('a', CONFIRMED, [idle('b')], ACCEPT_TIMEOUT_MS), undefined)
    assert.deepEqual(decide('a', CONFIRMED, [idle('b')], CONFIRM_TIMEOUT_MS), IDLE)
    assert.equal(decide('a', ACCEPTED, [idle('d'), idle('e')], MINORITY_TIMEOUT_MS - 1), undefined)
    assert.deepEqual(decide('a', ACCEPTED, [], MINORITY_TIMEOUT_MS), IDLE)
  })

  it('gives way to a confirmed rival, and otherwise to a lower id', () => {
    const rival = (confirmed: boolean, id: string): FormationPeer[] => [holds('d', confirmed, id, ['d', 'e', 'f'])]
    assert.deepEqual(decide('a', ACCEPTED, rival(false, 'k')), IDLE)
    assert.deepEqual(decide('a', ACCEPTED, rival(true, 'z')), IDLE)
    assert.equal(decide('a', ACCEPTED, rival(false, 'z')), undefined)
    assert.equal(decide('a', CONFIRMED, rival(false, 'k')), undefined)
  })

  it('joins the only group, refuses two, and never leaves its own', () => {
    const [first, second] = [
      { peer: 'x', id: 'm' },
      { peer: 'y', id: 'n' }
    ]
    assert.deepEqual(decide('a', IDLE, [first, idle('b'), idle('c')]), SEEN)
    assert.equal(decide('a', SEEN, [first], SETTLE_MS - 1), undefined)
    assert.deepEqual(decide('a', SEEN, [first]), JOINED)
    assert.deepEqual(decide('a', SEEN, [first, second]), IDLE)
    assert.equal(decide('a', SEEN, [idle('b'), idle('c')]), undefined)
    assert.equal(decide('a', IDLE, [first, second, idle('b'), idle('c')]), undefined)
    assert.deepEqual(decide('a', ACCEPTED, [first, second]), JOINED)
    assert.deepEqual(decide('a', CONFIRMED, [second, holds('b', true)]), { ...SEEN, id: 'n' })
    assert.equal(decide('a', JOINED, [second]), undefined)
  })
})
