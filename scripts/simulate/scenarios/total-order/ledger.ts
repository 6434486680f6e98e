import type { SimulationRun } from '../../simulation-run.ts'

/** The reference order: the first message observed at each sequence number. */
export class Ledger {
  readonly #sim: SimulationRun
  readonly #messages = new Map<string, string>()
  readonly #numbers = new Map<string, number>()

  constructor(sim: SimulationRun) {
    this.#sim = sim
  }

  /** Records a message's sequence number. With `once`, the message must have no other number. */
  heard(sequence: string, number: number, id: string, once: boolean): void {
    const place = `${sequence} ${number}`
    const known = this.#messages.get(place) ?? id
    this.#messages.set(place, known)
    this.#sim.must(known === id, 'a number identifies the same message on every node', { place, known, id })
    if (!once) return
    const before = this.#numbers.get(`${sequence} ${id}`) ?? number
    this.#numbers.set(`${sequence} ${id}`, before)
    this.#sim.must(before === number, 'a message has one number', { sequence, id, before, number })
  }

  /** Returns the message with this sequence number, if any node received it. */
  at(sequence: string, number: number): string | undefined {
    return this.#messages.get(`${sequence} ${number}`)
  }
}
