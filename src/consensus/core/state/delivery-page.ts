/** Deduplication record for coordinated delivery: one sender's message IDs in one time window, as counter ranges. */

import { RangeSet } from '../../../base/core/collections/range-set.ts'
import { integerOf, listOf, malformed, textOf } from './validation.ts'

/** The fields of a generated message ID. */
export interface PagePosition {
  readonly ms: number
  readonly counter: number
  readonly lineage: string
}

/** 35 minutes. Exhausting the 32-bit counter range within a page would take a million IDs per second. */
const PAGE_MS = 2 ** 21
/** Counters are signed 32-bit offsets from the page's base. */
const LOWEST = -(2 ** 31)

/** The name of the page that holds an ID. */
export function pageNameOf({ ms, lineage }: PagePosition): string {
  return `${Math.floor(ms / PAGE_MS)} ${lineage}`
}

/** Counters are relative to the first one recorded, so they keep increasing across a wraparound. */
export class DeliveryPage {
  readonly name: string
  readonly #base: number
  /** The timestamp of the newest recorded ID, in ms. */
  #latest = 0
  /** Records below this offset have been evicted. */
  #floor = LOWEST
  #ranges = new RangeSet()

  constructor(name: string, base: number) {
    this.name = name
    this.#base = base
  }

  get latest(): number {
    return this.#latest
  }

  get count(): number {
    return this.#ranges.count
  }

  /** Returns undefined if the record has been evicted. */
  has({ counter }: PagePosition): boolean | undefined {
    const number = this.#numberOf(counter)
    return number < this.#floor ? undefined : this.#ranges.has(number)
  }

  add({ counter, ms }: PagePosition): void {
    this.#ranges.add(this.#numberOf(counter))
    if (ms > this.#latest) this.#latest = ms
  }

  /** Evicts the lowest quarter of the ranges. */
  shed(): void {
    const { bounds, count } = this.#ranges
    this.#floor = bounds[2 * Math.ceil(count / 4) - 1]! + 1
    this.#ranges.dropBelow(this.#floor)
  }

  #numberOf(counter: number): number {
    return (counter - this.#base) | 0
  }

  toData(): unknown[] {
    return [this.name, this.#base, this.#latest, this.#floor, [...this.#ranges.bounds]]
  }

  static fromData(data: unknown): DeliveryPage {
    const [name, base, latest, floor, bounds] = listOf(data, 'a page')
    const page = new DeliveryPage(textOf(name, 'a page'), integerOf(base, 'the base'))
    page.#latest = integerOf(latest, "the page's latest timestamp")
    page.#floor = integerOf(floor, "the page's lowest retained offset", LOWEST)
    page.#ranges = rangesOf(bounds)
    return page
  }
}

function rangesOf(data: unknown): RangeSet {
  const bounds = listOf(data, 'the ranges').map((bound) => integerOf(bound, 'a bound', LOWEST))
  const rising = bounds.every(
    (bound, i) => i === 0 || (i % 2 === 1 ? bound >= bounds[i - 1]! : bound > bounds[i - 1]! + 1)
  )
  if (bounds.length % 2 !== 0 || !rising) throw malformed('ranges must be sorted, disjoint pairs')
  return new RangeSet(bounds)
}
