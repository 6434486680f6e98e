import { BASE_BYTES, MAX_BYTES } from '../../../protocols/datagram/constants.ts'

/**
 * Sizes that are tried, the largest first: UDP payloads of Ethernet over IPv4 and IPv6, of PPPoE, of WireGuard, of IPv6's
 * least MTU. RFC 8899 §5.3.2 allows a table.
 */
const SIZES = [MAX_BYTES, 1_452, 1_444, 1_392, 1_232] as const
/** ms after which larger ones are tried again: PMTU_RAISE_TIMER, RFC 8899 §5.1.1. */
const RAISE = 600_000
/** Large datagrams lost in a row, with none between that came, after which the path does not take them any longer. */
const BLACK_HOLE = 3

/**
 * How large a datagram may be so that it passes whole: the search of RFC 8899 (DPLPMTUD), from a size that every path takes.
 * A size is tried once: a kernel that was told that it is too large would cut the next such datagram into fragments, which
 * arrive and prove nothing.
 */
export class PathMtu {
  /** Bytes of UDP payload that pass. */
  size: number = BASE_BYTES
  readonly #most: number
  #next = 0
  #trying = 0
  #raiseAt = Number.POSITIVE_INFINITY
  #lostInARow = 0

  /** `most`: bytes that leave this host in one piece. */
  constructor(most: number) {
    this.#most = most
  }

  /** The size of the next probe; undefined while there is nothing to try. */
  probe(now: number): number | undefined {
    if (now >= this.#raiseAt) this.#search()
    if (this.#trying !== 0) return undefined
    while (SIZES[this.#next]! > this.#most) this.#next++
    const size = SIZES[this.#next]
    if (size === undefined || size <= this.size) {
      if (this.#raiseAt === Number.POSITIVE_INFINITY) this.#raiseAt = now + RAISE
      return undefined
    }
    this.#next++
    this.#trying = size
    return size
  }

  arrived(bytes: number): void {
    if (bytes === this.#trying) this.#trying = 0
    if (bytes > this.size) this.size = bytes
    if (bytes > BASE_BYTES) this.#lostInARow = 0
  }

  lost(bytes: number): void {
    if (bytes === this.#trying && bytes > this.size) this.#trying = 0
    else if (bytes > BASE_BYTES && ++this.#lostInARow >= BLACK_HOLE) {
      this.size = BASE_BYTES
      this.#lostInARow = 0
      this.#search()
    }
  }

  /** Nobody will hear what became of the last probe: the next is of another size. */
  forget(): void {
    this.#trying = 0
  }

  #search(): void {
    this.#next = 0
    this.#trying = 0
    this.#raiseAt = Number.POSITIVE_INFINITY
  }
}
