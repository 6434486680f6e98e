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
  readonly sim: SimulationRun
  /** Time in ms. */
  readonly now: number
  after(ms: number, run: () => void): void
  /** Carries a message between the publisher and a reader, in either direction. */
  carry(reader: Reader, run: () => void): void
  give(reader: Reader, id: string): void
  left(reader: Reader): void
}

/** How long key requests are retried, in ms. It outlasts every fault. */
const SETTLE_LIMIT_MS = 600_000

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
  readonly #workload: Publisher
  readonly #calls = new RetryingCalls()
  readonly #asked = new Map<number, { id: string } | 'leave'>()
  #last = 0
  #waiting: Publication[] = []
  #wakesAt = Number.POSITIVE_INFINITY

  constructor(name: string, workload: Publisher) {
    this.name = name
    this.#workload = workload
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
    this.since = this.#workload.now
    this.isKnownToHaveLeft = false
  }

  handle(input: CallInput): void {
    const effects: CallEffect[] = []
    const workload = this.#workload
    this.#calls.handle(input, workload.now, effects)
    for (const effect of effects) {
      if (effect.kind === 'say') workload.carry(this, () => this.#arrive(effect.call))
      else this.#workload.sim.must(false, 'a key request ends in time', { reader: this.name })
    }
    this.#wake()
  }

  #wake(): void {
    const { due } = this.#calls
    if (due >= this.#wakesAt) return
    this.#wakesAt = due
    this.#workload.after(due - this.#workload.now, () => {
      if (this.#wakesAt !== due) return
      this.#wakesAt = Number.POSITIVE_INFINITY
      this.handle({ kind: 'wake' })
    })
  }

  #call(what: { id: string } | 'leave'): void {
    const call = ++this.#last
    this.#asked.set(call, what)
    this.handle({ kind: 'call', call, peer: 'publisher', timeoutMs: SETTLE_LIMIT_MS })
  }

  #done(call: number): void {
    this.#asked.delete(call)
    this.handle({ kind: 'answered', call })
  }

  /** Handles a call's arrival at the publisher. */
  #arrive(call: number): void {
    const asked = this.#asked.get(call)
    if (asked === undefined) return
    const workload = this.#workload
    if (asked === 'leave') {
      workload.left(this)
      this.isKnownToHaveLeft = !this.reads
      workload.carry(this, () => this.#done(call))
    } else {
      workload.give(this, asked.id)
      workload.carry(this, () => this.#take(call, asked.id))
    }
  }

  #take(call: number, id: string): void {
    if (!this.#asked.has(call)) return
    this.#done(call)
    this.held.add(id)
    for (const publication of this.#waiting.splice(0)) this.hear(publication)
  }
}
