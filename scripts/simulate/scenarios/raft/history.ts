/** Records client operations and their results for the linearizability check. */

import type { Entry } from '../../../../src/consensus/core/raft/types.ts'
import { check } from '../../linearizability/check.ts'
import type { Operation } from '../../linearizability/history.ts'
import { verdictText } from '../../linearizability/report.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { asked, type Command } from './commands.ts'
import type { Applied, Register } from './register.ts'

/** Search limit: a hundred times the configurations that a linearizable history of this length needs. */
const LIMIT = 200_000

interface Proposed {
  readonly term: number
  readonly operation: Operation
}

interface Read {
  readonly reader: string
  readonly operation: Operation
  /** The index to apply before serving the read. Undefined until the leader confirms it. */
  index: number | undefined
}

export class History {
  /** Logical clock that gives every start and end a distinct time. */
  #time = 0
  #clients = 0
  readonly #ended: Operation[] = []
  /** Pending proposals, by node and log index. */
  readonly #proposed = new Map<string, Map<number, Proposed>>()
  readonly #reads = new Map<number, Read>()

  #begin(): Pick<Operation, 'client' | 'start' | 'end'> {
    return { client: ++this.#clients, start: ++this.#time, end: null }
  }

  #end(operation: Operation, result: unknown): void {
    this.#ended.push({ ...operation, end: ++this.#time, result })
  }

  /** `propose` returns the log position, or undefined if the proposal was rejected without effect. */
  proposes(
    node: string,
    commands: readonly Command[],
    propose: () => { index: number; term: number } | undefined
  ): void {
    const operations = commands.map((command) => ({ ...this.#begin(), ...asked(command) }))
    const accepted = propose()
    if (accepted === undefined) return
    const waiting = this.#proposed.get(node) ?? new Map<number, Proposed>()
    this.#proposed.set(node, waiting)
    const { index, term } = accepted
    for (const [i, operation] of operations.entries()) {
      // An earlier proposal at this index was truncated here, so its outcome is unknown.
      this.givesUp(node, index + i)
      waiting.set(index + i, { term, operation })
    }
  }

  /** Resolves a proposal. A different entry at its index proves that it never takes effect. */
  applied(node: string, { index, term }: Entry, { done, found }: Applied, register: Register): void {
    const waiting = this.#proposed.get(node)
    const proposed = waiting?.get(index)
    if (proposed?.term === term) {
      const { operation } = proposed
      // A failed compare-and-set returns the current value, so record it as a read.
      if (done) this.#end(operation, true)
      else this.#end({ ...operation, op: 'read', value: undefined }, found)
    }
    waiting?.delete(index)
    this.#serve(node, register)
  }

  /** Proposals covered by a snapshot get an unknown outcome. */
  restored(node: string, register: Register): void {
    for (const index of this.#proposed.get(node)?.keys() ?? []) if (index <= register.index) this.givesUp(node, index)
    this.#serve(node, register)
  }

  /** Records that a client stopped waiting, so its outcome is unknown. */
  givesUp(node: string, index: number): void {
    const waiting = this.#proposed.get(node)
    const proposed = waiting?.get(index)
    if (proposed !== undefined) this.#ended.push(proposed.operation)
    waiting?.delete(index)
  }

  crashed(node: string): void {
    for (const index of this.#proposed.get(node)?.keys() ?? []) this.givesUp(node, index)
    for (const [context, { reader }] of this.#reads) if (reader === node) this.#reads.delete(context)
  }

  readBegins(context: number, reader: string, key: string): void {
    this.#reads.set(context, { reader, operation: { ...this.#begin(), op: 'read', key }, index: undefined })
  }

  /** `registerOf` returns a node's register if the node is up. */
  readConfirmed(context: number, index: number, registerOf: (node: string) => Register | undefined): void {
    const read = this.#reads.get(context)
    if (read === undefined) return
    read.index = index
    const register = registerOf(read.reader)
    if (register === undefined) this.#reads.delete(context)
    else this.#serve(read.reader, register)
  }

  readAbandoned(context: number): void {
    this.#reads.delete(context)
  }

  #serve(node: string, register: Register): void {
    for (const [context, { reader, operation, index }] of this.#reads) {
      if (reader !== node || index === undefined || index > register.index) continue
      this.#end(operation, register.get(operation.key))
      this.#reads.delete(context)
    }
  }

  /** Checks the history, treating pending operations as having unknown outcomes. */
  checkInvariants(sim: SimulationRun): void {
    for (const node of this.#proposed.keys()) this.crashed(node)
    for (const verdict of check(this.#ended, LIMIT)) {
      const story = { verdict: verdictText(verdict) }
      sim.must(verdict.answer !== 'undecided', "the check of every key's history is conclusive", story)
      sim.must(verdict.answer === 'linearizable', 'linearizability: a sequential order explains the history', story)
    }
  }
}
