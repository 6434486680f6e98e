import assert from 'node:assert/strict'
import { Plumtree, type PlumtreeEffect } from '../../src/overlay/core/plumtree/plumtree.ts'

/** The requests for a payload that 'a' and 'b' announce at time 0, and that never arrives. */
function requests(isArriving: (peer: string, now: number) => boolean, roundTrip = 0): string[] {
  let now = 0
  const tree = new Plumtree<string>({}, { isArriving: (peer) => isArriving(peer, now), roundTrip: () => roundTrip })
  for (const peer of ['parent', 'a', 'b']) tree.handle({ kind: 'neighbour-up', peer, fanout: 1 }, now, [])
  for (const from of ['a', 'b']) tree.handle({ kind: 'have', from, items: [{ id: 'x', hops: 1 }] }, now, [])
  const asked: string[] = []
  for (now = tree.due; now < 60_000; now = tree.due) {
    const effects: PlumtreeEffect<string>[] = []
    tree.handle({ kind: 'wake' }, now, effects)
    for (const effect of effects) if (effect.kind === 'graft') asked.push(`${effect.to} at ${now}`)
  }
  return asked
}

describe('Plumtree behind a slow link', () => {
  it('asks for no copy while payloads arrive', () => {
    assert.deepEqual(
      requests((peer, now) => peer === 'parent' && now < 4_000),
      ['a at 4000', 'b at 4250']
    )
  })

  it('asks one announcer before the payload leaves its cache, and waits for that copy', () => {
    assert.deepEqual(
      requests(() => true),
      ['a at 7500']
    )
  })

  it('allows for the round trips to an announcer', () => {
    assert.deepEqual(
      requests(() => false, 600),
      ['a at 500', 'b at 2550']
    )
  })
})
