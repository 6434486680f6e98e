/** Records how far each topic has been evicted from this node's log. */

import { matches } from '../../../base/core/topic-pattern.ts'
import { groupNames, isFamily, mayMatchFamily, TopicUsage, type Use } from './topic-usage.ts'

const MAX_NAMES = 4_096
/** Larger than a family that shares a budget, because a short prefix causes false gaps on unrelated topics. */
const FAMILY_NAMES = 256

/** What a pattern has lost. Each number is 0 if there is no such entry. */
export interface Eviction {
  /** No evicted entry above this sequence number matches. */
  through: number
  /** The newest evicted entry that is known to match. */
  certain: number
  /** The wall-clock time of the newest recorded entry that may match, and a topic that stands for it. */
  time: number
  topic: string | undefined
}

/** A bounded index that may overstate a loss but never understates it. The oldest names are merged into families. */
export class EvictedTopics {
  #usage = new TopicUsage()
  /** Entries up to this sequence number are gone without a record of their topics. */
  unknownThrough = 0

  get names(): ReadonlyMap<string, Use> {
    return this.#usage.names
  }

  add(names: Iterable<readonly [string, Omit<Use, 'weight'>]>): void {
    for (const [name, { last, time }] of names) this.#usage.add(name, 0, last, time)
    if (this.names.size <= MAX_NAMES) return
    const sorted = [...this.names].sort(([, a], [, b]) => a.last - b.last)
    const old = sorted.slice(0, -MAX_NAMES / 4).map(([name]) => name)
    const familyOf = groupNames(old, FAMILY_NAMES)
    this.#usage = new TopicUsage()
    for (const [i, [name, { last, time }]] of sorted.entries())
      this.#usage.add(i < old.length ? familyOf(name) : name, 0, last, time)
  }

  addUnknown(through: number): void {
    this.unknownThrough = Math.max(this.unknownThrough, through)
  }

  of(pattern: string): Eviction {
    const found: Eviction = { through: this.unknownThrough, certain: 0, time: 0, topic: undefined }
    for (const [name, { last, time }] of this.names) {
      const isTopic = !isFamily(name)
      if (!(isTopic ? matches(pattern, name) : mayMatchFamily(pattern, name))) continue
      found.through = Math.max(found.through, last)
      if (isTopic) found.certain = Math.max(found.certain, last)
      if (time < found.time) continue
      found.time = time
      found.topic = isTopic ? name : pattern.replace(/[*>]/g, '_')
    }
    return found
  }
}
