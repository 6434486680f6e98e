/** The causal history: the unconfirmed dependencies that this host attaches to its next message. */

import { DestinationKind, LOG_SIZE } from '../../../protocols/causality/constants.ts'
import type { ChangeLog, Dependency, Keeper } from '../../../protocols/causality/messages.ts'
import { type Destination, Entry } from './destination.ts'

class Log implements ChangeLog {
  count = 0
  readonly ring: Entry[] = []
  steady = 0
  period = 0
  growth = 0

  add(entry: Entry, growth: number): void {
    const period = this.count - entry.changed
    // A re-added entry breaks the steady pattern, because streams may have missed its previous change.
    if (period !== this.period || growth !== this.growth || entry.changed < 0) {
      this.steady = 0
      this.period = period
      this.growth = growth
    } else this.steady++
    entry.changed = this.count++
    this.ring[entry.changed & (LOG_SIZE - 1)] = entry
  }
}

/**
 * An unordered set with the latest sequence number per destination and producer.
 *
 * Sending to a destination replaces the inherited entries for it with our own, because our message waits there for
 * theirs (Schiper, Eggli and Sandoz, 1989).
 */
export class CausalHistory {
  readonly entries: Entry[] = []
  /** Inherited entries by key, so that the same dependency from another stream finds them. */
  readonly #known = new Map<string, Entry>()
  readonly #free: number[] = []
  #slots = 0
  /** Counts of the entries without a slot, and of the entries for topics. */
  #unexposed = 0
  #topics = 0
  /** Recent changes. Each stream encodes only the changes since its last message. */
  readonly log = new Log()

  /** Holds received dependencies that are not merged yet. */
  keeper: Keeper | undefined

  /** Merges deferred dependencies. Call it before reading the entries. */
  settle(): void {
    const { keeper } = this
    this.keeper = undefined
    keeper?.settle()
  }

  /** A snapshot of the topic entries. */
  topics(): readonly Dependency[] {
    return this.#topics === 0 ? NOTHING : this.entries.filter(isTopic).map(copyOf)
  }

  /** Adds the entry or updates its sequence number. */
  hold(entry: Entry, number: number, now: number): void {
    if (entry.target.released > now && entry === entry.target.own) return
    this.#raise(entry, number, now)
    if (entry.historyIndex < 0) {
      this.#unexposed++
      if (isTopic(entry)) this.#topics++
      entry.historyIndex = this.entries.push(entry) - 1
      entry.since = now
    }
  }

  #raise(entry: Entry, number: number, now: number): void {
    this.log.add(entry, number - entry.number)
    entry.number = number
    entry.stillSince = now
  }

  /** Finds or creates the inherited entry for a dependency, without adding it to `entries`. */
  find({ producer, epoch }: Dependency, target: Destination): Entry {
    const { found } = target
    if (found !== undefined && found.historyIndex >= 0 && found.epoch === epoch && found.producer === producer)
      return found
    const key = keyOf(target.kind, target.name, producer, epoch)
    let entry = this.#known.get(key)
    if (entry === undefined) {
      entry = new Entry(target, producer, epoch)
      this.#known.set(key, entry)
    }
    target.found = entry
    return entry
  }

  held(kind: DestinationKind, destination: string, producer: string, epoch: number): Entry | undefined {
    return this.#known.get(keyOf(kind, destination, producer, epoch))
  }

  /** Merges a dependency from a received message. */
  inherit(entry: Entry, number: number, now: number): void {
    if (entry.historyIndex >= 0) {
      if (number > entry.number) this.#raise(entry, number, now)
      return
    }
    entry.target.inherited++
    this.hold(entry, number, now)
  }

  /** Assigns each entry a slot in the streams' compression tables, before a stamp is encoded. */
  expose(): void {
    if (this.keeper !== undefined) this.settle()
    for (let i = this.entries.length - 1; this.#unexposed > 0; i--) {
      const entry = this.entries[i]!
      if (entry.slot >= 0) continue
      entry.slot = this.#free.pop() ?? this.#slots++
      this.#unexposed--
    }
  }

  drop(entry: Entry, own: boolean): void {
    const { historyIndex, slot } = entry
    if (historyIndex < 0) return
    entry.historyIndex = -1
    if (isTopic(entry)) this.#topics--
    const last = this.entries.pop()!
    if (last !== entry) {
      this.entries[historyIndex] = last
      last.historyIndex = historyIndex
    }
    if (slot >= 0) this.#free.push(slot)
    else this.#unexposed--
    entry.slot = -1
    entry.changed = -1
    if (own) return
    entry.target.inherited--
    const { kind, destination, producer, epoch } = entry
    this.#known.delete(keyOf(kind, destination, producer, epoch))
  }
}

function keyOf(kind: DestinationKind, destination: string, producer: string, epoch: number): string {
  return `${kind}${destination}\n${producer}\n${epoch}`
}

const NOTHING: readonly Dependency[] = []

function isTopic({ kind }: Dependency): boolean {
  return kind !== DestinationKind.host
}

function copyOf({ kind, destination, producer, epoch, number }: Dependency): Dependency {
  return { kind, destination, producer, epoch, number }
}
