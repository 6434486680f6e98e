/** The eviction policy of a publication log: the oldest entries go, unless a cursor needs them or a flood displaces them. */

import { addUse, type RetentionBounds, STEPS, type Step, type TopicUses, weightOf } from './retention.ts'
import type { TopicIndex } from './topic-index.ts'

/** The newest entries keep this fraction of the limits, whatever the packs hold. */
const MIN_ROOM = 1 / 8
/** Packs are read and written whole, so they are merged only up to these sizes. */
const MAX_PACK_SHARE = 1 / 16
const MAX_PACK_BYTES = 2 * 2 ** 20

export interface PackEntry {
  readonly sequence: number
  readonly time: number
  readonly topic: string
  /** The bytes that it is charged. */
  readonly size: number
  /** The start of the message. Entries with the same array store it once. */
  readonly head: Uint8Array | undefined
  readonly rest: Uint8Array
}

/** Describes an immutable, ordered and non-empty list of entries, which the driver stores. */
export interface Pack extends Pick<Step, 'last' | 'until' | 'topics'> {
  readonly id: number
  readonly first: number
  /** The wall-clock time of its first entry. */
  readonly time: number
  readonly weight: number
}

/** What the cursors of a log still need. */
export interface LogNeeds {
  /** The weight of all needed entries. */
  readonly weight: number
  /** A cursor that needs an entry also needs the later ones of its topic. */
  needs(topic: string, sequence: number): boolean
  /** An entry was found in storage, or has moved to a pack. A cursor that began before it may not have counted it yet. */
  weigh(topic: string, sequence: number, size: number): void
}

/** Decides whether an entry is kept. It must be called once for each entry, in order. */
export type EntryFilter = (topic: string, size: number, sequence: number, time: number) => boolean

/** The I/O of an eviction. `select` filters the entries that are leaving the contiguous log. */
export type PackRequest =
  | { kind: 'select'; keeps: EntryFilter }
  | { kind: 'read'; pack: Pack }
  | { kind: 'write'; pack: Pack; entries: readonly PackEntry[] }

type Requests<Result> = Generator<PackRequest, Result, readonly PackEntry[]>

/**
 * The older, sparse part of a log. The contiguous part always gives up its oldest entries. Those that a cursor needs
 * move here with their sequence numbers, so that one cursor does not keep the entries of other topics. So do those of quiet
 * topics, so that a flood pays for itself.
 *
 * Invariant: every entry up to `through` is in a pack, or the topic index has it as evicted.
 */
export class CompactedLog {
  readonly #bounds: RetentionBounds
  readonly #maxHistory: number
  readonly #topics: TopicIndex
  readonly #cursors: LogNeeds
  /** Oldest first. The array is replaced at each change. */
  packs: readonly Pack[] = []
  through = 0
  nextId = 1

  /** `maxHistory` is the weight that packs may keep for no cursor. */
  constructor(bounds: RetentionBounds, maxHistory: number, topics: TopicIndex, cursors: LogNeeds) {
    this.#maxHistory = maxHistory
    this.#bounds = bounds
    this.#topics = topics
    this.#cursors = cursors
  }

  get first(): number {
    return this.packs[0]?.first ?? this.through + 1
  }

  /** The fraction of the limits that is left for the contiguous part. */
  get room(): number {
    return Math.max(MIN_ROOM, 1 - totalWeight(this.packs))
  }

  isNeeded({ topics }: Pick<Step, 'topics'>): boolean {
    return topics.entries().some(([topic, { last }]) => this.#cursors.needs(topic, last))
  }

  /**
   * Takes over the oldest step of the contiguous part. The log changes only after the last request, so a driver may
   * abandon the generator.
   */
  *evict(step: Step, isExpired = false): Requests<void> {
    const lost: Pick<PackEntry, 'topic' | 'sequence' | 'time' | 'size'>[] = []
    const isQuiet = isExpired ? () => false : this.#topics.quiet()
    const filter =
      (spares: (topic: string) => boolean): EntryFilter =>
      (topic, size, sequence, time) => {
        const isKept = spares(topic) || this.#cursors.needs(topic, sequence)
        if (!isKept) lost.push({ topic, sequence, time, size })
        return isKept
      }
    let packs = [...this.packs]
    if (this.#excess(packs) > 0) {
      const largest = largestBranch(packs)
      for (const spares of [isQuiet, (topic: string) => branchOf(topic) !== largest, () => false])
        packs = yield* this.#collect(packs, spares, filter)
    }
    const isRead = this.isNeeded(step) || step.topics.keys().some(isQuiet)
    const keeps = filter(isQuiet)
    let found = 0
    const kept = isRead ? yield { kind: 'select', keeps: (...entry) => ++found > 0 && keeps(...entry) } : []
    packs.push(...(yield* this.#write(kept)))
    const merged = yield* this.#merge(packs)
    if (merged.length !== this.packs.length || merged.some((pack, i) => pack !== this.packs[i])) this.packs = merged
    for (const { topic, sequence, time, size } of lost)
      this.#topics.evict(topic, sequence, time, weightOf(size, this.#bounds))
    for (const { topic, sequence, size } of kept) this.#cursors.weigh(topic, sequence, size)
    this.discard(isRead ? { ...step, messages: found, topics: new Map() } : step)
  }

  /** Like `evict`, but keeps nothing. */
  discard(step: Step): void {
    this.#forget(step)
    if (step.messages < step.last - this.through) this.#topics.evictUnknown(step.last)
    this.through = Math.max(this.through, step.last)
  }

  expire(now: number): void {
    const isOver = (pack: Pack): boolean => pack.until < now - this.#bounds.age && !this.isNeeded(pack)
    if (!this.packs.some(isOver)) return
    for (const pack of this.packs.filter(isOver)) this.#forget(pack)
    this.packs = this.packs.filter((pack) => !isOver(pack))
  }

  /** Returns a sequence number below all entries here from `time` on, or undefined if there are none. */
  before(time: number): number | undefined {
    const pack = this.packs.find(({ until }) => until >= time)
    return pack && pack.first - 1
  }

  describe(id: number, entries: readonly PackEntry[]): Pack {
    const topics: TopicUses = new Map()
    for (const { topic, sequence, size } of entries) addUse(topics, topic, sequence, weightOf(size, this.#bounds))
    const weight = entries.reduce((sum, { size }) => sum + weightOf(size, this.#bounds), 0)
    const { sequence: last, time: until } = entries.at(-1)!
    return { id, first: entries[0]!.sequence, time: entries[0]!.time, last, until, topics, weight }
  }

  #forget({ topics, until }: Pick<Step, 'topics' | 'until'>): void {
    for (const [topic, { last, weight }] of topics) this.#topics.evict(topic, last, until, weight)
  }

  #excess(packs: readonly Pack[]): number {
    return totalWeight(packs) - Math.max(this.#maxHistory, this.#cursors.weight + this.#maxHistory / 4)
  }

  /** While the packs hold too much that no cursor needs, removes the oldest such entries of the topics that are not spared. */
  *#collect(
    packs: readonly Pack[],
    spares: (topic: string) => boolean,
    filter: (spares: (topic: string) => boolean) => EntryFilter
  ): Requests<Pack[]> {
    const keeps = filter(spares)
    const hasGarbage = ({ topics, first }: Pack): boolean =>
      topics.keys().some((topic) => !spares(topic) && !this.#cursors.needs(topic, first))
    let excess = this.#excess(packs)
    const result: Pack[] = []
    for (const pack of packs) {
      const entries = excess > 0 && hasGarbage(pack) ? yield { kind: 'read', pack } : undefined
      const kept = entries?.filter(({ topic, size, sequence, time }) => keeps(topic, size, sequence, time))
      const left =
        kept === undefined || (kept.length > 0 && kept.length === entries!.length) ? [pack] : yield* this.#write(kept)
      excess -= pack.weight - totalWeight(left)
      result.push(...left)
    }
    return result
  }

  /** Size-tiered merging: there are few packs, and an entry is rewritten a logarithmic number of times. */
  *#merge(packs: readonly Pack[]): Requests<Pack[]> {
    const max = Math.min(this.#maxHistory * MAX_PACK_SHARE, MAX_PACK_BYTES / this.#bounds.bytes)
    const groups: Pack[][] = []
    const canMerge = (older: Pack[], newer: Pack[]): boolean =>
      totalWeight(older) <= 2 * totalWeight(newer) &&
      totalWeight(older) + totalWeight(newer) <= max &&
      (newer.at(-1)!.until - older[0]!.time) * STEPS <= this.#bounds.age
    for (const pack of packs) {
      const group = [pack]
      while (groups.length > 0 && canMerge(groups.at(-1)!, group)) group.unshift(...groups.pop()!)
      groups.push(group)
    }
    for (const [i, group] of groups.entries()) {
      if (group.length === 1) continue
      let entries: PackEntry[] = []
      for (const pack of group) entries = entries.concat(yield { kind: 'read', pack })
      groups[i] = yield* this.#write(entries)
    }
    return groups.flat()
  }

  *#write(entries: readonly PackEntry[]): Requests<Pack[]> {
    if (entries.length === 0) return []
    const pack = this.describe(this.nextId++, entries)
    yield { kind: 'write', pack, entries }
    return [pack]
  }
}

function branchOf(topic: string): string {
  return topic.split('.', 1)[0]!
}

/** The first token whose topics weigh most. */
function largestBranch(packs: readonly Pack[]): string {
  const weights = new Map<string, number>()
  for (const [topic, { weight }] of packs.values().flatMap(({ topics }) => topics))
    weights.set(branchOf(topic), (weights.get(branchOf(topic)) ?? 0) + weight)
  return weights.entries().reduce((a, b) => (b[1] > a[1] ? b : a))[0]
}

function totalWeight(packs: readonly Pack[]): number {
  return packs.reduce((sum, { weight }) => sum + weight, 0)
}
