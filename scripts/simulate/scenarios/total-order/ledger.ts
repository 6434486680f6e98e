import type { SimulationRun } from '../../simulation-run.ts'

/** The reference order: the first message observed at each sequence number. */
export class Ledger {
  readonly #play: SimulationRun
  readonly #messages = new Map<string, string>()
  readonly #numbers = new Map<string, number>()

  constructor(play: SimulationRun) {
    this.#play = play
  }

  /** Records a message's sequence number. With `once`, the message must have no other number. */
  heard(sequence: string, number: number, id: string, once: boolean): void {
    const place = `${sequence} ${number}`
    const known = this.#messages.get(place) ?? id
    this.#messages.set(place, known)
    this.#play.must(known === id, 'a number identifies the same message on every node', { place, known, id })
    if (!once) return
    const before = this.#numbers.get(`${sequence} ${id}`) ?? number
    this.#numbers.set(`${sequence} ${id}`, before)
    this.#play.must(before === number, 'a message has one number', { sequence, id, before, number })
  }

  /** Returns the message with this sequence number, if any node received it. */
  at(sequence: string, number: number): string | undefined {
    return this.#messages.get(`${sequence} ${number}`)
  }
}
