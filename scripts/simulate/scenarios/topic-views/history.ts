/** What the publishers and subscribers of one run did, and the checks of it. */

import { matches } from '../../../../src/base/core/topic-pattern.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { TrackedPromise } from '../../tracked-promise.ts'

/** One process. Times are virtual ms. */
export interface Process {
  readonly name: string
  readonly peer: string
  ended: { how: 'stopped' | 'crashed'; at: number } | undefined
}

export interface Published {
  /** The index in the history, which is also the message's data. */
  readonly id: number
  readonly by: Process
  readonly topic: string
  readonly at: number
  readonly call: TrackedPromise<unknown>
}

export type ReaderKind = 'plain' | 'log' | 'past' | 'queue'

export interface Reader {
  readonly what: string
  readonly on: Process
  readonly kind: ReaderKind
  readonly pattern: string
  readyAt: number
  readonly received: number[]
  /** The peer IDs that its `ERR_GAP` errors named. */
  readonly gaps: Set<string>
}

/** Within this time a reader hears how long a publisher's log is, even if it has no room for the entries. */
const HEAD_DELAY_MS = 15_000

export class History {
  readonly published: Published[] = []
  readonly readers: Reader[] = []
  /** Nobody can know of a publication whose publisher was cut off and then lost. */
  hadPartition = false
  readonly #sim: SimulationRun

  constructor(sim: SimulationRun) {
    this.#sim = sim
  }

  check(): void {
    for (const reader of this.readers) {
      if (reader.kind === 'queue') continue
      this.#checkOrder(reader)
      if (reader.on.ended === undefined) this.#checkComplete([reader])
    }
    const members = this.readers.filter(({ kind }) => kind === 'queue')
    for (const group of Map.groupBy(members, ({ pattern }) => pattern).values()) {
      this.#checkComplete(group)
      if (this.hadPartition || group.some(({ on }) => on.ended !== undefined)) continue
      const received = group.flatMap((member) => member.received)
      const twice = received.find((id, i) => received.indexOf(id) !== i)
      this.#sim.must(twice === undefined, 'a queue group gets each publication once', { group: group[0]!.what, twice })
    }
  }

  #checkOrder({ what, pattern, received }: Reader): void {
    const last = new Map<string, number>()
    for (const id of received) {
      const { by, topic } = this.published[id]!
      const key = `${by.name} ${topic}`
      const details = { reader: what, id, publisher: by.name, topic, before: last.get(key) }
      this.#sim.must(matches(pattern, topic), 'a subscription receives only matching publications', details)
      this.#sim.must(id > (last.get(key) ?? -1), 'publications arrive once and in order', details)
      last.set(key, id)
    }
  }

  /** The readers are one subscription, or the members of one queue group. */
  #checkComplete(readers: readonly Reader[]): void {
    const { what, pattern, kind } = readers[0]!
    const readyAt = Math.min(...readers.map((reader) => reader.readyAt))
    const received = new Set(readers.flatMap((reader) => reader.received))
    const gaps = new Set(readers.flatMap((reader) => [...reader.gaps]))
    const missing = this.published.filter(({ id, topic }) => matches(pattern, topic) && !received.has(id))
    for (const { id, by, topic, at, call } of missing) {
      const isInRange = kind === 'past' ? (by.ended?.at ?? Number.POSITIVE_INFINITY) > readyAt : at > readyAt
      const isOwed = call.resolved && isInRange && this.#canBeKnown(by, Math.max(at, readyAt))
      const details = { reader: what, id, publisher: by.name, topic, at, readyAt, ended: by.ended }
      this.#sim.must(!isOwed || gaps.has(by.peer), 'a subscription gets what it is owed, or ERR_GAP', details)
    }
    if (this.hadPartition) return
    for (const peer of gaps) {
      const isTrue = missing.some(({ by }) => by.peer === peer)
      this.#sim.must(isTrue, 'ERR_GAP is reported only for missing publications', { reader: what, peer })
    }
  }

  #canBeKnown({ ended }: Process, at: number): boolean {
    if (ended === undefined) return true
    return !this.hadPartition && (ended.how === 'stopped' || ended.at - at > HEAD_DELAY_MS)
  }
}
