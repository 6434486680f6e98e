/** A simulated reader that subscribes, leaves, and requests the keys of the publications that it receives. */

import { type CallEffect, type CallInput, RetryingCalls } from '../../../../src/security/sealed/core/retrying-calls.ts'
import type { SimulationRun } from '../../simulation-run.ts'

export interface Publication {
  /** The id of the encryption key, and the sequence number under that key. */
  readonly id: string
  readonly number: number
  /** Time in ms. */
  readonly at: number
}

/** The simulated publisher and its network. */
export interface Publisher {
  readonly play: SimulationRun
  /** Time in ms. */
  readonly now: number
  after(ms: number, run: () => void): void
  /** Carries a message between the publisher and a reader, in either direction. */
  carry(reader: Reader, run: () => void): void
  give(reader: Reader, id: string): void
  left(reader: Reader): void
}

/** How long key requests are retried, in ms. It outlasts every fault. */
const PATIENCE = 600_000

export class Reader {
  readonly name: string
  /** Ids of the keys that the reader holds. */
  readonly held = new Set<string>()
  readonly opened = new Set<Publication>()
  reads = true
  /** The time at which it started reading, in ms. */
  since = 0
  /** Whether the publisher knows that it left, or considers it dead. */
  isKnownToHaveLeft = false
  readonly #paper: Publisher
  readonly #calls = new RetryingCalls()
  readonly #asked = new Map<number, { id: string } | 'leave'>()
  #last = 0
  #waiting: Publication[] = []
  #wakesAt = Number.POSITIVE_INFINITY

  constructor(name: string, paper: Publisher) {
    this.name = name
    this.#paper = paper
  }

  hear(publication: Publication): void {
    if (this.held.has(publication.id)) this.opened.add(publication)
    else if (this.reads) {
      this.#waiting.push(publication)
      const isAsked = [...this.#asked.values()].some((asked) => asked !== 'leave' && asked.id === publication.id)
      if (!isAsked) this.#call({ id: publication.id })
    }
  }

  leave(): void {
    this.reads = this.isKnownToHaveLeft = false
    this.#waiting = []
    for (const [call, asked] of this.#asked) if (asked !== 'leave') this.#done(call)
    this.#call('leave')
  }

  join(): void {
    this.reads = true
    this.since = this.#paper.now
    this.isKnownToHaveLeft = false
  }

  handle(input: CallInput): void {
    const effects: CallEffect[] = []
    const paper = this.#paper
    this.#calls.handle(input, paper.now, effects)
    for (const effect of effects) {
      if (effect.kind === 'say') paper.carry(this, () => this.#arrive(effect.call))
      else this.#paper.play.must(false, 'a key request ends in time', { reader: this.name })
    }
    this.#wake()
  }

  #wake(): void {
    const { due } = this.#calls
    if (due >= this.#wakesAt) return
    this.#wakesAt = due
    this.#paper.after(due - this.#paper.now, () => {
      if (this.#wakesAt !== due) return
      this.#wakesAt = Number.POSITIVE_INFINITY
      this.handle({ kind: 'wake' })
    })
  }

  #call(what: { id: string } | 'leave'): void {
    const call = ++this.#last
    this.#asked.set(call, what)
    this.handle({ kind: 'call', call, peer: 'publisher', timeoutMs: PATIENCE })
  }

  #done(call: number): void {
    this.#asked.delete(call)
    this.handle({ kind: 'answered', call })
  }

  /** Handles a call's arrival at the publisher. */
  #arrive(call: number): void {
    const asked = this.#asked.get(call)
    if (asked === undefined) return
    const paper = this.#paper
    if (asked === 'leave') {
      paper.left(this)
      this.isKnownToHaveLeft = !this.reads
      paper.carry(this, () => this.#done(call))
    } else {
      paper.give(this, asked.id)
      paper.carry(this, () => this.#take(call, asked.id))
    }
  }

  #take(call: number, id: string): void {
    if (!this.#asked.has(call)) return
    this.#done(call)
    this.held.add(id)
    for (const publication of this.#waiting.splice(0)) this.hear(publication)
  }
}
