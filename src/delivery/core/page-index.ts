/** A compact index from the fingerprints of message ids to the stored pages that hold them. */

const INITIAL_CAPACITY = 1_024
/** Marks a free slot. Fingerprints are stored plus one. */
const FREE = 0

/**
 * A slot takes 12 bytes, about a tenth of a `Map` entry. Pages have increasing numbers and expire oldest first. The
 * 48-bit fingerprints can collide, so callers must check the page.
 *
 * Uses open addressing with linear probing, at most half full. Expired entries are removed when the table is rebuilt.
 */
export class PageIndex {
  #fingerprints = new Float64Array(INITIAL_CAPACITY)
  #pages = new Uint32Array(INITIAL_CAPACITY)
  #used = 0
  #first = 0

  /** Slots in memory. */
  get slots(): number {
    return this.#pages.length
  }

  /** `fingerprint` is an integer below 2^48 with uniform low bits. */
  add(fingerprint: number, page: number): void {
    if (2 * ++this.#used > this.#pages.length) this.#rebuild()
    this.#put(fingerprint + 1, page)
  }

  /** The unexpired pages that may hold the id. */
  pagesOf(fingerprint: number): number[] {
    const found: number[] = []
    const mask = this.#pages.length - 1
    for (let at = homeSlot(fingerprint + 1, mask); this.#fingerprints[at] !== FREE; at = (at + 1) & mask) {
      const page = this.#pages[at]!
      if (this.#fingerprints[at] === fingerprint + 1 && page >= this.#first && !found.includes(page)) found.push(page)
    }
    return found
  }

  forgetBefore(page: number): void {
    this.#first = Math.max(this.#first, page)
  }

  #put(key: number, page: number): void {
    const mask = this.#pages.length - 1
    let at = homeSlot(key, mask)
    while (this.#fingerprints[at] !== FREE) at = (at + 1) & mask
    this.#fingerprints[at] = key
    this.#pages[at] = page
  }

  /** Rebuilds the table with space for twice the live entries. */
  #rebuild(): void {
    const fingerprints = this.#fingerprints
    const pages = this.#pages
    let live = 1
    for (let at = 0; at < pages.length; at++) if (fingerprints[at] !== FREE && pages[at]! >= this.#first) live++
    let length = INITIAL_CAPACITY
    while (length < 4 * live) length *= 2
    this.#fingerprints = new Float64Array(length)
    this.#pages = new Uint32Array(length)
    this.#used = live
    for (let at = 0; at < pages.length; at++) {
      if (fingerprints[at] !== FREE && pages[at]! >= this.#first) this.#put(fingerprints[at]!, pages[at]!)
    }
  }
}

function homeSlot(key: number, mask: number): number {
  return (key % 0x100000000) & mask
}
