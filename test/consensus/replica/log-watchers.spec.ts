import assert from 'node:assert/strict'
import type { Clock } from '../../../src/base/ports.ts'
import type { AppliedHistory } from '../../../src/consensus/replica/apply/applied-history.ts'
import { LogWatchers } from '../../../src/consensus/replica/apply/log-watchers.ts'

describe('log watchers', () => {
  it('get one snapshot per turn, and retained entries immediately', () => {
    const turns: (() => void)[] = []
    const clock = { endOfIteration: (run: () => void) => turns.push(run) } as unknown as Clock
    const history = {
      first: 5,
      last: 9,
      read: () => ({ applied: [{}], index: 9 })
    } as unknown as AppliedHistory
    const data = new Uint8Array(1)
    const snapshot = () => ({ index: 4, term: 1, configuration: { voters: ['a'], outgoing: [], learners: [] }, data })
    const followers = new LogWatchers({ clock, history, snapshot })
    const told: string[] = []
    for (const [name, from] of [
      ['far', 1],
      ['near', 7],
      ['far too', 2]
    ] as const) {
      followers.add(from, (followed) => told.push(`${name} ${'snapshot' in followed ? 'snapshot' : 'entries'}`))
    }
    const perTurn: string[][] = []
    while (turns.length > 0) {
      for (const run of turns.splice(0)) run()
      perTurn.push(told.splice(0))
    }
    assert.deepEqual(perTurn, [
      ['far snapshot', 'near entries'],
      ['far entries', 'far too snapshot'],
      ['far too entries']
    ])
  })
})
