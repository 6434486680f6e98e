/** Bounded set of delivered message IDs, for deduplication across hosts. */

import { parseId } from '../../../../protocols/envelope/message/id.ts'
import { DeliverySource } from './delivery-source.ts'
import { LruList } from './lru-list.ts'
import { NamedTable } from './named-table.ts'
import { listOf, malformed } from './validation.ts'

const MAX_SOURCES = 65_536
/** Limit on the ranges and custom IDs of all sources: 16 to 50 MB. */
const MAX_WEIGHT = 262_144

/**
 * Messages are identified by source and ID.
 *
 * - Generated IDs and other UUIDv7 values are stored as up to 16,384 ranges per source. Consecutive IDs take one range
 *   per page; with gaps, at least the last 12,288 are known. For evicted IDs the answer is undefined, and the caller
 *   must refuse the message to be safe.
 * - Custom IDs have no order. At least the last 2,048 per source are known, and older ones count as undelivered.
 *   Their senders therefore add a generated serial, which is recorded too.
 * - Beyond 262,144 ranges and custom IDs, the least recently used source is cleared, as if all its IDs were evicted.
 * - Beyond 65,536 sources, the least recently used one is deleted. Its messages count as undelivered.
 */
export class DeliveredIds {
  readonly #sources = new NamedTable<DeliverySource>()
  readonly #recency = new LruList<DeliverySource>()
  /** The sources without records, which are older than all others. */
  readonly #cleared = new LruList<DeliverySource>()
  #weight = 0

  /** Returns undefined if the record has been evicted. */
  has(delivery: string): boolean | undefined {
    const { name, id } = split(delivery)
    const source = this.#sources.get(name)
    if (source === undefined) return false
    const place = parseId(id)
    return place === undefined ? source.hasText(id) : source.has(place)
  }

  /** Requires that `has` returned false. */
  add(delivery: string, index: number): void {
    const { name, id } = split(delivery)
    const source = this.#sources.get(name) ?? new DeliverySource(name)
    if (this.#sources.get(name) === undefined) this.#sources.set(name, source)
    else this.#unlist(source)
    const place = parseId(id)
    if (place === undefined) source.addText(id, index)
    else source.add(place)
    this.#list(source, index)
    // A single source cannot exceed this limit, because it has lower ones of its own.
    while (this.#weight > MAX_WEIGHT) this.#clear(this.#recency.oldest!)
    if (this.#sources.size <= MAX_SOURCES) return
    const oldest = this.#cleared.oldest ?? this.#recency.oldest!
    this.#unlist(oldest)
    this.#sources.delete(oldest.name)
  }

  #clear(source: DeliverySource): void {
    this.#unlist(source)
    source.clear()
    this.#list(source, source.used)
  }

  #list(source: DeliverySource, index: number): void {
    this.#listOf(source).add(source, index)
    this.#weight += source.weight
  }

  #unlist(source: DeliverySource): void {
    this.#listOf(source).delete(source)
    this.#weight -= source.weight
  }

  #listOf({ weight }: DeliverySource): LruList<DeliverySource> {
    return weight === 0 ? this.#cleared : this.#recency
  }

  /** Least recently used first. */
  toData(): unknown[] {
    return [...this.#cleared, ...this.#recency].map((source) => source.toData())
  }

  restore(data: unknown): void {
    this.#sources.clear()
    this.#recency.clear()
    this.#cleared.clear()
    this.#weight = 0
    for (const item of listOf(data, 'the sources')) {
      const source = DeliverySource.fromData(item)
      if (this.#sources.get(source.name) !== undefined) throw malformed('duplicate source')
      this.#sources.set(source.name, source)
      this.#list(source, source.used)
    }
  }
}

/** Splits `<source> <id>`. A source is a URI and has no spaces. */
function split(delivery: string): { name: string; id: string } {
  const at = delivery.indexOf(' ')
  return { name: delivery.slice(0, Math.max(at, 0)), id: delivery.slice(at + 1) }
}
