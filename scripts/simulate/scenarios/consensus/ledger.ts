import type { StateMachine } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'

export interface Line {
  readonly id: string
}

/** The reference log that all replicas must match: the first entry applied at each index. */
export class ReferenceLog {
  readonly #sim: SimulationRun
  readonly #lines = new Map<number, string>()
  readonly #places = new Map<string, number>()

  constructor(sim: SimulationRun) {
    this.#sim = sim
  }

  get last(): number {
    return Math.max(0, ...this.#lines.keys())
  }

  at(index: number): string | undefined {
    return this.#lines.get(index)
  }

  placeOf(id: string): number | undefined {
    return this.#places.get(id)
  }

  /** Returns the first index in the inclusive range that has a ledger line. */
  firstOf(from: number, to: number): number | undefined {
    for (let index = from; index <= to; index++) if (this.#lines.has(index)) return index
    return undefined
  }

  /** Returns all lines up to an index, in order. */
  until(index: number): string[] {
    return [...this.#lines]
      .filter(([at]) => at <= index)
      .sort(([a], [b]) => a - b)
      .map(([, id]) => id)
  }

  applied(index: number, id: string): void {
    const known = this.#lines.get(index)
    this.#sim.must(known === undefined || known === id, 'no two replicas apply different entries at an index', {
      index,
      known,
      id
    })
    if (known !== undefined) return
    const before = this.#places.get(id)
    this.#sim.must(before === undefined, 'a proposal is applied once', { id, before, index })
    this.#lines.set(index, id)
    this.#places.set(id, index)
  }
}

/** A custom state machine that records each command and returns how often it was applied. */
export class Ledger implements StateMachine {
  readonly #sim: SimulationRun
  readonly #reference: ReferenceLog
  #ids: string[] = []
  #last = 0

  constructor(sim: SimulationRun, reference: ReferenceLog) {
    this.#sim = sim
    this.#reference = reference
  }

  apply(command: unknown, { index }: { index: number }): number {
    const { id } = command as Line
    const missing = this.#reference.firstOf(this.#last + 1, index - 1)
    const story = { index, id, missing, before: this.#last }
    this.#sim.must(missing === undefined && index > this.#last, 'a replica applies every entry, in order', story)
    this.#reference.applied(index, id)
    this.#last = index
    this.#ids.push(id)
    return this.#ids.filter((one) => one === id).length
  }

  query(): string[] {
    return this.#ids
  }

  snapshot(): unknown {
    return [this.#last, ...this.#ids]
  }

  restore(state: unknown): void {
    const [last, ...ids] = state as [number, ...string[]]
    this.#last = last
    this.#ids = ids
  }
}
