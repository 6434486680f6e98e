import assert from 'node:assert/strict'
import { type Command, encode } from '../../../scripts/simulate/scenarios/raft/commands.ts'
import { History } from '../../../scripts/simulate/scenarios/raft/history.ts'
import { Register } from '../../../scripts/simulate/scenarios/raft/register.ts'
import { SimulationRun } from '../../../scripts/simulate/simulation-run.ts'
import type { Entry } from '../../../src/consensus/core/raft/types.ts'

/** A node, what its clients were told, and a state machine that another test may leave behind. */
class Told {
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

  judge(): void {
    this.history.checkInvariants(new SimulationRun('raft', 1))
  }
}

const notLinearizable = { name: 'Violation', message: /^linearizability/ }

describe('the client history of a simulated Raft group', () => {
  it('is linearizable with correct responses', () => {
    const told = new Told()
    told.read()
    told.propose(1, 1, ['write', 'x', 1])
    told.apply(1, 1, ['write', 'x', 1])
    told.propose(2, 1, ['cas', 'x', 1, 2])
    told.propose(3, 1, ['cas', 'x', 1, 3])
    told.apply(2, 1, ['cas', 'x', 1, 2])
    told.apply(3, 1, ['cas', 'x', 1, 3])
    told.read()
    assert.doesNotThrow(() => told.checkInvariants())
  })

  it('is not linearizable if a read misses an acknowledged write', () => {
    const told = new Told()
    told.propose(1, 1, ['write', 'x', 1])
    told.apply(1, 1, ['write', 'x', 1])
    told.read(new Register())
    assert.throws(() => told.checkInvariants(), notLinearizable)
  })

  it('is linearizable with a write of unknown outcome, observed or not', () => {
    for (const applied of [true, false]) {
      const told = new Told()
      told.propose(1, 1, ['write', 'x', 1])
      told.history.crashed('a')
      told.read()
      if (applied) told.apply(1, 1, ['write', 'x', 1])
      told.read()
      assert.doesNotThrow(() => told.checkInvariants())
    }
  })

  it('is not linearizable if an overwritten entry took effect', () => {
    const told = new Told()
    told.propose(1, 1, ['write', 'x', 1])
    told.apply(1, 2, ['write', 'x', 9])
    const other = new Register()
    other.apply({ index: 1, term: 1, kind: 'command', data: encode(['write', 'x', 1]) })
    told.read(other)
    assert.throws(() => told.checkInvariants(), notLinearizable)
  })

  it('is not linearizable if a matching compare-and-set failed', () => {
    const told = new Told()
    told.propose(1, 1, ['write', 'x', 1])
    told.apply(1, 1, ['write', 'x', 1])
    told.propose(2, 1, ['cas', 'x', 1, 2])
    const entry: Entry = { index: 2, term: 1, kind: 'command', data: encode(['cas', 'x', 1, 2]) }
    told.history.applied('a', entry, { done: false, found: null }, told.register)
    assert.throws(() => told.checkInvariants(), notLinearizable)
  })
})
