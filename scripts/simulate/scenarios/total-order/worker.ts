import type { Message } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Ledger } from './ledger.ts'

/** An agent that checks that each sequence's messages are handled one at a time, in order. */
export class Worker {
  readonly #sim: SimulationRun
  readonly #ledger: Ledger
  readonly #name: string
  /** Whether the run has no crashes, so that every number must arrive. */
  readonly #calm: boolean
  readonly #failing: () => boolean
  readonly #work: () => Promise<void>
  readonly #running = new Map<string, number>()
  readonly #last = new Map<string, number>()

  constructor(
    sim: SimulationRun,
    ledger: Ledger,
    name: string,
    calm: boolean,
    failing: () => boolean,
    work: () => Promise<void>
  ) {
    this.#sim = sim
    this.#ledger = ledger
    this.#name = name
    this.#calm = calm
    this.#failing = failing
    this.#work = work
  }

  /** Calls `handled` with the id of each completed message. */
  async handle({ routing, extensions, data }: Message, handled: (id: string) => void): Promise<void> {
    const sequence = `${routing!.target} ${routing!.key}`
    const number = Number(extensions!['sequence'])
    const id = String(data)
    const story = { worker: this.#name, sequence, number, id, last: this.#last.get(sequence) }
    this.#ledger.heard(sequence, number, id, this.#calm)
    const running = this.#running.get(sequence)
    this.#sim.must(running === undefined, 'messages of one sequence are handled one at a time', { ...story, running })
    const last = this.#last.get(sequence) ?? 0
    this.#sim.must(number > last, 'numbers are handled in order', story)
    if (this.#calm) this.#sim.must(number === last + 1, 'no message is handled before its predecessor', story)
    this.#running.set(sequence, number)
    await this.#work()
    this.#running.delete(sequence)
    if (this.#failing()) throw new Error('not now')
    this.#last.set(sequence, number)
    handled(id)
  }
}
