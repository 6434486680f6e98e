/** Caches decoded attribute sets by their encoded bytes. */

import { type AttributeSet, decodeAttributes } from './attributes.ts'

/** Estimated to be well above the number of attribute sets that a node sees. */
const MAX_SETS = 1024

/** Bounded FIFO cache of decoded attribute sets, for input in which every message repeats its definition. */
export class AttributeCache {
  readonly #sets = new Map<string, CachedSet>()
  /** Consecutive messages usually share their set, and comparing bytes is cheaper than building a key. */
  #last: CachedSet | undefined

  /** Throws `ERR_MALFORMED`. */
  decode(definition: Uint8Array): AttributeSet {
    if (this.#last !== undefined && Buffer.compare(definition, this.#last.definition) === 0) return this.#last.set
    const key = Buffer.from(definition.buffer, definition.byteOffset, definition.length).toString('latin1')
    let cached = this.#sets.get(key)
    if (cached === undefined) {
      cached = { definition: new Uint8Array(definition), set: decodeAttributes(definition) }
      if (this.#sets.size >= MAX_SETS) this.#sets.delete(this.#sets.keys().next().value!)
      this.#sets.set(key, cached)
    }
    this.#last = cached
    return cached.set
  }
}

interface CachedSet {
  readonly definition: Uint8Array
  readonly set: AttributeSet
}
