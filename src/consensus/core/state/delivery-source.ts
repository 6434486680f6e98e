/** Deduplication record for coordinated delivery: the message IDs of one source. */

import { DeliveryPage, type PagePosition, pageNameOf } from './delivery-page.ts'
import { GenerationalMap } from './generational-map.ts'
import type { LruNode } from './lru-list.ts'
import { NamedTable } from './named-table.ts'
import { integerOf, listOf, textOf } from './validation.ts'

/** Beyond this, a source evicts its own lowest ranges. */
export const MAX_RANGES = 16_384
/** The generation size for custom IDs, which cannot form ranges. */
export const MAX_TEXTS = 2_048

export class DeliverySource implements LruNode<DeliverySource> {
  readonly name: string
  used = 0
  older: DeliverySource | undefined
  newer: DeliverySource | undefined
  /** The newest timestamp on an evicted page. Older IDs without a page are unknown. */
  #floor = -1
  readonly #pages = new NamedTable<DeliveryPage>()
  #texts: GenerationalMap | undefined
  #ranges = 0

  constructor(name: string) {
    this.name = name
  }

  /** The number of ranges and custom IDs. */
  get weight(): number {
    return this.#ranges + (this.#texts?.size ?? 0)
  }

  /** Returns undefined if the record has been evicted. */
  has(place: PagePosition): boolean | undefined {
    const name = pageNameOf(place)
    const page = this.#pages.get(name)
    const has = page === undefined ? false : page.has(place)
    if (has !== false || place.ms > this.#floor) return has
    // A later ID may have created the evicted page again.
    return page === undefined || name === pageNameOf({ ...place, ms: this.#floor }) ? undefined : false
  }

  /** Requires that `has` returned false. */
  add(place: PagePosition): void {
    const name = pageNameOf(place)
    const page = this.#pages.get(name) ?? new DeliveryPage(name, place.counter)
    const before = page.count
    if (before === 0) this.#pages.set(name, page)
    page.add(place)
    this.#ranges += page.count - before
    while (this.#ranges > MAX_RANGES) this.#shed(this.#pages.first!)
  }

  hasText(id: string): boolean {
    return this.#texts?.get(id) !== undefined
  }

  addText(id: string, index: number): void {
    this.#texts ??= new GenerationalMap(MAX_TEXTS)
    this.#texts.add(id, index)
  }

  /** Evicts all records. Their generated IDs are unknown from now on. */
  clear(): void {
    while (this.#pages.first !== undefined) this.#shed(this.#pages.first)
    this.#texts = undefined
  }

  /** Evicts ranges from the oldest page. */
  #shed(page: DeliveryPage): void {
    const before = page.count
    page.shed()
    this.#ranges += page.count - before
    if (page.count > 0) return
    this.#pages.delete(page.name)
    this.#floor = Math.max(this.#floor, page.latest)
  }

  toData(): unknown[] {
    const pages = Array.from(this.#pages.values(), (page) => page.toData())
    return [this.name, this.used, this.#floor, pages, this.#texts?.toData()]
  }

  static fromData(data: unknown): DeliverySource {
    const [name, used, floor, pages, texts] = listOf(data, 'a source')
    const source = new DeliverySource(textOf(name, 'a source'))
    source.used = integerOf(used, "the source's last-used index", 1)
    source.#floor = integerOf(floor, 'the floor of a source', -1)
    for (const page of listOf(pages, 'the pages').map(DeliveryPage.fromData)) {
      source.#pages.set(page.name, page)
      source.#ranges += page.count
    }
    if (texts === undefined) return source
    source.#texts = new GenerationalMap(MAX_TEXTS)
    source.#texts.restore(texts)
    return source
  }
}
