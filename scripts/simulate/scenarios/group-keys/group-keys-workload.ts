/** A restarting publisher and its readers on a network with loss, delay and partitions. */

import { type Reader as GivenReader, GroupKeys } from '../../../../src/security/sealed/core/group-keys.ts'
import { EventSchedule } from '../../event-schedule.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { type Publication, type Publisher, Reader } from './reader.ts'

const READERS = 6
/** Time until an unreachable reader counts as dead, in ms. */
const FAILURE = 5_000
const TOPIC = 'topic agent'
const OPTIONS = { rotateAfter: 20_000, messages: 50, groups: 8 }

export class GroupKeysWorkload implements Publisher {
  readonly trace: string[] = []
  messages = 0
  faults = 0
  readonly sim: SimulationRun
  readonly readers: readonly Reader[]
  readonly published: Publication[] = []
  readonly #schedule = new EventSchedule()
  readonly #cut = new Set<Reader>()
  #drawn = 0
  #keys = this.#life()

  constructor(sim: SimulationRun) {
    this.sim = sim
    this.readers = Array.from({ length: READERS }, (_, i) => new Reader(`reader-${i}`, this))
  }

  get now(): number {
    return this.#schedule.now
  }

  get elapsed(): number {
    return this.now
  }

  after(ms: number, run: () => void): void {
    this.#schedule.after(ms, run)
  }

  run(ms: number): void {
    this.#schedule.run(ms)
  }

  /** Restarts the publisher, which forgets the holders of its keys. */
  restart(): void {
    this.faults++
    this.#note('the publisher restarts')
    this.#keys = this.#life()
  }

  carry(reader: Reader, run: () => void): void {
    const { chance } = this.sim
    if (chance.happens(0.1)) return
    // Duplicate some messages.
    for (let copies = chance.happens(0.1) ? 2 : 1; copies > 0; copies--) {
      this.after(chance.between(1, 300), () => {
        if (!this.#cut.has(reader)) run()
      })
    }
  }

  part(reader: Reader, ms: number): void {
    if (this.#cut.has(reader)) return
    this.faults++
    this.#note(`${reader.name} is cut off`)
    this.#cut.add(reader)
    this.after(FAILURE, () => {
      if (this.#cut.has(reader)) this.#keys.review((_group, { peer }) => peer !== reader.name)
    })
    this.after(ms, () => {
      this.#cut.delete(reader)
      reader.handle({ kind: 'reachable', peer: 'publisher' })
    })
  }

  give(reader: Reader, id: string): void {
    this.#keys.given(TOPIC, id, nameOf(reader))
  }

  left(reader: Reader): void {
    this.#keys.left(TOPIC, nameOf(reader))
  }

  publish(): void {
    const publication = { ...this.#keys.next(TOPIC, this.now), at: this.now }
    const { id, number } = publication
    this.messages++
    this.#note(`${id}, ${number}`)
    this.published.push(publication)
    for (const reader of this.readers) {
      // Readers that have left keep eavesdropping.
      this.#bring(reader, publication)
      const isShut = reader.reads || !reader.isKnownToHaveLeft || !reader.held.has(id)
      this.sim.must(isShut, 'a reader that has left cannot decrypt later publications', { reader: reader.name, id })
    }
  }

  /** Delivers a publication at least once, however long it takes. */
  #bring(reader: Reader, publication: Publication): void {
    const ms = this.sim.chance.between(1, 500)
    this.after(ms, () => (this.#cut.has(reader) ? this.#bring(reader, publication) : reader.hear(publication)))
  }

  #life(): GroupKeys<GivenReader> {
    return new GroupKeys(() => `key ${++this.#drawn}`, OPTIONS)
  }

  #note(text: string): void {
    this.trace.push(`${this.now.toFixed(3)} ${text}`)
  }
}

function nameOf({ name }: Reader): GivenReader {
  return { peer: name, agent: 'agent' }
}
