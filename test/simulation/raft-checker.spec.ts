import assert from 'node:assert/strict'
import { InvariantChecker } from '../../scripts/simulate/scenarios/raft/invariant-checker.ts'
import { SimulationRun } from '../../scripts/simulate/simulation-run.ts'
import type { Status } from '../../src/consensus/core/raft/raft.ts'
import type { Configuration } from '../../src/consensus/core/raft/types.ts'

const configuration: Configuration = { voters: ['a', 'b', 'c'], outgoing: [], learners: [] }
const snapshot = { index: 0, term: 0, configuration, data: new Uint8Array(0) }

/** Node `a` commits an entry in term 2. Node `b` then becomes leader without it. */
function electWithoutEntry(term: number): void {
  const checker = new InvariantChecker(new SimulationRun('raft', 1))
  checker.started('a', snapshot, [{ kind: 'configuration', index: 1, term: 2, configuration }])
  checker.started('b', snapshot, [])
  checker.stands({ id: 'a', role: 'leader', term: 2, commit: 1, last: 1, configuration } as Status, 1)
  checker.stands({ id: 'b', role: 'leader', term, commit: 0, last: 0, configuration } as Status, 1)
}

describe("the check of Raft's leader completeness [fast]", () => {
  it('rejects a leader of a later term that lacks a committed entry', () => {
    assert.throws(() => electWithoutEntry(3), /leader completeness/)
  })

  it('accepts a leader of an earlier term, whose last vote was delayed', () => {
    electWithoutEntry(1)
  })
})
