/** Numbers the exactly-once messages that have a caller-supplied id. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { IdSource } from '../../../protocols/envelope/message/id.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { hashText } from '../../base/core/hash.ts'

const MAX_SERIES = 16_384

/**
 * A group's delivery log keeps only the latest caller-supplied ids, because they have no order. Such a message therefore
 * also gets a serial: a generated id from a series for its source and target. The log stores consecutive serials as one
 * range, so it recognises a retry however many messages have overtaken it.
 */
export class Serials {
  readonly #series = new BoundedMap<string, IdSource>(MAX_SERIES)

  /** `ids` has just generated an id, which gives a new series its own lineage. */
  next({ source, routing }: AttributeSet, ids: IdSource): string {
    const name = `${source} ${routing?.target}`
    const series = this.#series.get(name) ?? new IdSource(entropyOf(ids.text()))
    this.#series.touch(name, series)
    series.next(ids.ms)
    return series.text()
  }
}

function entropyOf(id: string): Uint8Array {
  return Uint8Array.from({ length: 8 }, (_, i) => hashText(i + id))
}
