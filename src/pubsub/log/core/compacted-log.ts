/** The eviction policy of a publication log: the largest topic loses its oldest entries. */

import { fairCuts } from '../../core/fair-cuts.ts'
import { EvictedTopics } from './evicted-topics.ts'
import { type RetentionBounds, type Span, STEPS, type Step } from './retention.ts'
import { CAPACITY, isFamily, TopicUsage, weightOf } from './topic-usage.ts'

/** The rest of the budget holds the newest entries of any topic, so that live readers get through a burst. */
const MAX_WEIGHT = CAPACITY / 2
/** A cut goes well below the maximum, because it may rewrite every pack. */
const WEIGHT_AFTER_CUT = (CAPACITY * 3) / 8
/** Packs are read and written whole, so they are merged only up to these sizes. */
const MAX_PACK_WEIGHT = CAPACITY / 32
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
export interface Pack {
  readonly id: number
  readonly first: number
  readonly last: number
  /** The wall-clock times of its first and last entry. */
  readonly time: number
  readonly until: number
  readonly usage: TopicUsage
}

/** Decides whether an entry is kept. It must be called once for each entry, in order. */
export type EntryFilter = (topic: string, size: number, sequence: number, time: number) => boolean

/** The I/O of an eviction. `select` filters the entries that are leaving the contiguous log, or only those in `spans`. */
export type PackRequest =
  | { kind: 'select'; keeps: EntryFilter; spans: readonly Span[] | undefined }
  | { kind: 'read'; pack: Pack }
  | { kind: 'write'; pack: Pack; entries: readonly PackEntry[] }

type Requests<Result> = Generator<PackRequest, Result, readonly PackEntry[]>

/** The weight that each owner has yet to give up, and the entries given up so far. */
interface Plan {
  readonly ownerOf: (name: string) => string
  readonly cuts: Map<string, number>
  readonly lost: TopicUsage
}

/**
 * The older, sparse part of a log. The contiguous part always gives up its oldest entries, and those whose topics need
 * not pay move here, with their sequence numbers.
 *
 * Invariant: every entry up to `through` is in a pack or is covered by `evicted`.
 */
export class CompactedLog {
  readonly #bounds: RetentionBounds
  readonly evicted = new EvictedTopics()
  /** Oldest first. The array is replaced at each change. */
  packs: readonly Pack[] = []
  through = 0
  nextId = 1
  /** The owners that kept nothing in the last eviction. */
  #flooding = new Set<string>()

  constructor(bounds: RetentionBounds) {
    this.#bounds = bounds
  }

  get first(): number {
    return this.packs[0]?.first ?? this.through + 1
  }

  /** The fraction of the limits that is left for the contiguous part. */
  get room(): number {
    return 1 - Math.min(MAX_WEIGHT, totalWeight(this.packs)) / CAPACITY
  }

  /**
   * Takes over the oldest step of the contiguous part. `remaining` is the usage of the other steps. The log changes
   * only after the last request, so a driver may abandon the generator.
   */
  *evict(step: Step, remaining: readonly TopicUsage[]): Requests<void> {
    const expected = step.last - this.through
    const lost = new TopicUsage()
    const plan = this.#plan(step.usage, remaining, lost)
    let packs = yield* this.#cut(this.packs, plan)
    const { kept, found } = yield* this.#select(step, plan)
    packs.push(...(yield* this.#write(kept)))
    if (totalWeight(packs) > MAX_WEIGHT) packs = yield* this.#shrink(packs, lost)
    packs = yield* this.#merge(packs)
    if (packs.length !== this.packs.length || packs.some((pack, i) => pack !== this.packs[i])) this.packs = packs
    this.evicted.add(lost.names)
    if (found < expected) this.evicted.addUnknown(step.last)
    this.through = Math.max(this.through, step.last)
    // Cuts of families are estimates, and may have fallen short.
    while (totalWeight(this.packs) > MAX_WEIGHT) this.#dropOldest()
  }

  /** Like `evict`, but keeps nothing. */
  discard({ last, messages, usage }: Step): void {
    this.evicted.add(usage.names)
    if (messages < last - this.through) this.evicted.addUnknown(last)
    this.through = Math.max(this.through, last)
  }

  expire(now: number): void {
    while (this.packs.length > 0 && this.packs[0]!.until < now - this.#bounds.age) this.#dropOldest()
  }

  /** Returns a sequence number below all entries here from `time` on, or undefined if there are none. */
  before(time: number): number | undefined {
    const pack = this.packs.find(({ until }) => until >= time)
    return pack && pack.first - 1
  }

  describe(id: number, entries: readonly PackEntry[]): Pack {
    const usage = new TopicUsage()
    for (const { topic, size, sequence, time } of entries)
      usage.add(topic, weightOf(size, this.#bounds), sequence, time)
    const [first, last] = [entries[0]!, entries.at(-1)!]
    return { id, first: first.sequence, last: last.sequence, time: first.time, until: last.time, usage: usage.folded() }
  }

  #dropOldest(): void {
    this.evicted.add(this.packs[0]!.usage.names)
    this.packs = this.packs.slice(1)
  }

  /**
   * An owner that has to pay keeps nothing here for as long as it has half as much in the contiguous part as the largest
   * owner has in all. Otherwise busy topics would have every entry copied, to gain less than a factor of two.
   */
  #plan(leaving: TopicUsage, remaining: readonly TopicUsage[], lost: TopicUsage): Plan {
    const recent = TopicUsage.sum(remaining)
    const all = TopicUsage.sum([...this.packs.map(({ usage }) => usage), leaving, recent])
    const ownerOf = all.owners()
    const weights = weightsOf(all, ownerOf)
    const cuts = fairCuts(weights, leaving.weight)
    const largest = weights.reduce((max, [owner, weight]) => Math.max(max, weight - (cuts.get(owner) ?? 0)), 0)
    const flooding = weightsOf(recent, ownerOf).filter(
      ([owner, weight]) => 2 * weight >= largest && (cuts.has(owner) || this.#flooding.has(owner))
    )
    this.#flooding = new Set(flooding.map(([owner]) => owner))
    for (const owner of this.#flooding) cuts.set(owner, Number.POSITIVE_INFINITY)
    return { ownerOf, cuts, lost }
  }

  /** Reads as little of a step as possible. `found` counts the entries whose topics are known. */
  *#select({ usage, spans, messages }: Step, plan: Plan): Requests<{ kept: readonly PackEntry[]; found: number }> {
    // The usage of a family may include a topic that pays for itself, so only topics settle a loss without a read.
    const names = usage.names.keys().some(isFamily) ? [] : [...usage.names]
    const doomed = new Map(names.filter(([topic, { weight }]) => losesAll(plan, topic, weight)))
    for (const [topic, { last, time }] of doomed) plan.lost.add(topic, 0, last, time)
    if (doomed.size === usage.names.size) return { kept: [], found: messages }
    const wanted = spans?.filter(({ topic }) => !doomed.has(topic))
    let found = wanted?.reduce((unread, { first, last }) => unread - (last - first + 1), messages) ?? 0
    const filter = this.#filter(plan)
    const keeps: EntryFilter = (topic, size, sequence, time) => {
      found++
      return !doomed.has(topic) && filter(topic, size, sequence, time)
    }
    const kept = yield { kind: 'select', keeps, spans: wanted }
    return { kept, found }
  }

  #shrink(packs: readonly Pack[], lost: TopicUsage): Requests<Pack[]> {
    const all = TopicUsage.sum(packs.map(({ usage }) => usage))
    const ownerOf = all.owners()
    return this.#cut(packs, { ownerOf, cuts: fairCuts(weightsOf(all, ownerOf), all.weight - WEIGHT_AFTER_CUT), lost })
  }

  #filter({ ownerOf, cuts, lost }: Plan): EntryFilter {
    return (topic, size, sequence, time) => {
      const owner = ownerOf(topic)
      const cut = cuts.get(owner)
      if (cut === undefined) return true
      lost.add(topic, 0, sequence, time)
      if (cut === Number.POSITIVE_INFINITY) return false
      const left = cut - weightOf(size, this.#bounds)
      if (left > 0) cuts.set(owner, left)
      else cuts.delete(owner)
      return false
    }
  }

  *#cut(packs: readonly Pack[], plan: Plan): Requests<Pack[]> {
    const keeps = this.#filter(plan)
    const result: Pack[] = []
    for (const pack of packs) {
      if (pack.usage.names.keys().some((name) => plan.cuts.has(plan.ownerOf(name)))) {
        const entries = yield { kind: 'read', pack }
        const kept = entries.filter(({ topic, size, sequence, time }) => keeps(topic, size, sequence, time))
        result.push(...(yield* this.#write(kept)))
      } else result.push(pack)
    }
    return result
  }

  /** Size-tiered merging: there are few packs, and an entry is rewritten a logarithmic number of times. */
  *#merge(packs: readonly Pack[]): Requests<Pack[]> {
    const max = Math.min(MAX_PACK_WEIGHT, weightOf(MAX_PACK_BYTES, this.#bounds))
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

function losesAll({ ownerOf, cuts }: Plan, topic: string, weight: number): boolean {
  const owner = ownerOf(topic)
  return (cuts.get(owner) ?? 0) >= (owner === topic ? weight : Number.POSITIVE_INFINITY)
}

function totalWeight(packs: readonly Pack[]): number {
  return packs.reduce((sum, { usage }) => sum + usage.weight, 0)
}

function weightsOf(usage: TopicUsage, ownerOf: (name: string) => string): [owner: string, weight: number][] {
  return Array.from(TopicUsage.sum([usage], ownerOf).names, ([owner, { weight }]) => [owner, weight])
}
