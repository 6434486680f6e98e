import assert from 'node:assert/strict'
import { type Holder, MapSources, type ReplicaState } from '../../../src/gossip/core/map-sources.ts'

const holdersOf = (state: ReplicaState, count: number, isAlive = true): Holder[] =>
  Array.from({ length: count }, (_, i) => ({ peer: `${state}-${i}`, state, isAlive }))

/** Returns the holders that were asked, and the last step. Holders that are not `silent` answer at once. */
function play(holders: Holder[], silent: string[] = []): [asked: string[], last: string] {
  const sources = new MapSources()
  const asked: string[] = []
  for (;;) {
    const step = sources.next(holders, undefined)
    if (step.kind !== 'fetch' || asked.length === 100) return [asked, step.kind]
    asked.push(step.of)
    if (!silent.includes(step.of)) sources.merged(step.of, step.of.startsWith('ready'))
  }
}

describe('the sources of a newly opened map', () => {
  it('are three ready replicas, of which one has to answer', () => {
    const holders = [...holdersOf('ready', 9), ...holdersOf('opening', 2)]
    assert.deepEqual(play(holders, ['ready-1']), [['ready-0', 'ready-1', 'ready-2'], 'ready'])
  })

  it('include up to eight live stored replicas beside the ready ones, each with one attempt', () => {
    const stored = holdersOf('stored', 20).map((holder, i) => ({ ...holder, isAlive: i > 0 }))
    const [asked, last] = play([...holdersOf('ready', 9), ...stored], ['stored-1'])
    const expected = ['ready-0', ...stored.slice(1, 9).map(({ peer }) => peer), 'ready-1', 'ready-2']
    assert.deepEqual([asked, last], [expected, 'ready'])
  })

  it('include a stored replica that becomes ready meanwhile', () => {
    const sources = new MapSources()
    const ready = holdersOf('ready', 9)
    sources.next([...ready, ...holdersOf('stored', 1)], undefined)
    sources.merged('ready-0', true)
    const step = sources.next([...ready, { peer: 'stored-0', state: 'ready', isAlive: true }], undefined)
    assert.deepEqual(step, { kind: 'fetch', of: 'stored-0' })
  })

  it('exclude the other replicas while a ready one is reconnecting', () => {
    const [asked, last] = play([...holdersOf('stored', 1), ...holdersOf('ready', 1, false)], ['ready-0'])
    assert.deepEqual([new Set(asked), last], [new Set(['ready-0']), 'fetch'])
  })

  it('are all stored replicas and a few opening ones if none is ready', () => {
    const [asked, last] = play([...holdersOf('opening', 50), ...holdersOf('stored', 20)])
    assert.deepEqual([asked.filter((peer) => peer.startsWith('stored')).length, last], [20, 'no-source'])
    assert.ok(asked.length <= 28)
  })
})

describe('a holder that has taken over the changes of an absent node', () => {
  it('is fetched again, once', () => {
    const sources = new MapSources()
    const holders = [{ peer: 'office', state: 'stored', isAlive: true }] as const
    const steps = [['office', 'laptop'], ['laptop'], ['office'], ['office']].map((ahead) => {
      const { kind } = sources.next(holders, undefined, ahead)
      if (kind === 'fetch') sources.merged('office', false)
      return kind
    })
    assert.deepEqual(steps, ['fetch', 'wait', 'fetch', 'no-source'])
  })
})
