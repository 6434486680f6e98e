import assert from 'node:assert/strict'
import { type Command, encode } from '../../../scripts/simulate/scenarios/raft/commands.ts'
import { History } from '../../../scripts/simulate/scenarios/raft/history.ts'
import { Register } from '../../../scripts/simulate/scenarios/raft/register.ts'
import { SimulationRun } from '../../../scripts/simulate/simulation-run.ts'
import type { Entry } from '../../../src/consensus/core/raft/types.ts'

/** A node's client history, and a state machine that a test can make stale. */
class RecordedRun {
  readonly history = new History()
  readonly register = new Register()
  #contexts = 0

  propose(index: number, term: number, command: Command): void {
    this.history.proposes('a', [command], () => ({ index, term }))
  }

  apply(index: number, term: number, command: Command): void {
    const entry: Entry = { index, term, kind: 'command', data: encode(command) }
    this.history.applied('a', entry, this.register.apply(entry), this.register)
  }

  read(register = this.register): void {
    const context = ++this.#contexts
    this.history.readBegins(context, 'a', 'x')
    this.history.readConfirmed(context, 0, () => register)
  }

  checkInvariants(): void {
    this.history.checkInvariants(new SimulationRun('raft', 1))
  }
}

const notLinearizable = { name: 'Violation', message: /^linearizability/ }

describe('the client history of a simulated Raft group [fast]', () => {
  it('is linearizable with correct responses', () => {
    const recorded = new RecordedRun()
    recorded.read()
    recorded.propose(1, 1, ['write', 'x', 1])
    recorded.apply(1, 1, ['write', 'x', 1])
    recorded.propose(2, 1, ['cas', 'x', 1, 2])
    recorded.propose(3, 1, ['cas', 'x', 1, 3])
    recorded.apply(2, 1, ['cas', 'x', 1, 2])
    recorded.apply(3, 1, ['cas', 'x', 1, 3])
    recorded.read()
    assert.doesNotThrow(() => recorded.checkInvariants())
  })

  it('is not linearizable if a read misses an acknowledged write', () => {
    const recorded = new RecordedRun()
    recorded.propose(1, 1, ['write', 'x', 1])
    recorded.apply(1, 1, ['write', 'x', 1])
    recorded.read(new Register())
    assert.throws(() => recorded.checkInvariants(), notLinearizable)
  })

  it('is linearizable with a write of unknown outcome, observed or not', () => {
    for (const applied of [true, false]) {
      const recorded = new RecordedRun()
      recorded.propose(1, 1, ['write', 'x', 1])
      recorded.history.crashed('a')
      recorded.read()
      if (applied) recorded.apply(1, 1, ['write', 'x', 1])
      recorded.read()
      assert.doesNotThrow(() => recorded.checkInvariants())
    }
  })

  it('is not linearizable if an overwritten entry took effect', () => {
    const recorded = new RecordedRun()
    recorded.propose(1, 1, ['write', 'x', 1])
    recorded.apply(1, 2, ['write', 'x', 9])
    const other = new Register()
    other.apply({ index: 1, term: 1, kind: 'command', data: encode(['write', 'x', 1]) })
    recorded.read(other)
    assert.throws(() => recorded.checkInvariants(), notLinearizable)
  })

  it('is not linearizable if a matching compare-and-set failed', () => {
    const recorded = new RecordedRun()
    recorded.propose(1, 1, ['write', 'x', 1])
    recorded.apply(1, 1, ['write', 'x', 1])
    recorded.propose(2, 1, ['cas', 'x', 1, 2])
    const entry: Entry = { index: 2, term: 1, kind: 'command', data: encode(['cas', 'x', 1, 2]) }
    recorded.history.applied('a', entry, { done: false, found: null }, recorded.register)
    assert.throws(() => recorded.checkInvariants(), notLinearizable)
  })
})
