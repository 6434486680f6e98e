/** Path MTU discovery for datagrams (DPLPMTUD, RFC 8899). */

import { BASE_BYTES, MAX_BYTES } from '../../../protocols/datagram/constants.ts'

/**
 * Probe sizes (RFC 8899 §5.3.2): UDP payloads for Ethernet with IPv4 and IPv6, PPPoE, WireGuard and the IPv6 minimum.
 */
const SIZES = [MAX_BYTES, 1_452, 1_444, 1_392, 1_232] as const
/** PMTU_RAISE_TIMER (RFC 8899 §5.1.1). */
const RAISE_MS = 600_000
/** Consecutive losses of large packets that reset the size to the base. */
const BLACK_HOLE = 3

/**
 * Each size is probed once per search. After an ICMP "too big" the kernel would fragment a retry, and its arrival would
 * prove nothing.
 */
export class PathMtu {
  /** The largest confirmed UDP payload, in bytes. */
  size: number = BASE_BYTES
  readonly #maxBytes: number
  #next = 0
  #probeSize = 0
  #raiseAt = Number.POSITIVE_INFINITY
  #lostInARow = 0

  /** `maxBytes` is the local interface's limit. */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** Returns the next probe size, if a probe is due. */
  probe(now: number): number | undefined {
    if (now >= this.#raiseAt) this.#search()
    if (this.#probeSize !== 0) return undefined
    while (SIZES[this.#next]! > this.#maxBytes) this.#next++
    const size = SIZES[this.#next]
    if (size === undefined || size <= this.size) {
      if (this.#raiseAt === Number.POSITIVE_INFINITY) this.#raiseAt = now + RAISE_MS
      return undefined
    }
    this.#next++
    this.#probeSize = size
    return size
  }

  arrived(bytes: number): void {
    if (bytes === this.#probeSize) this.#probeSize = 0
    if (bytes > this.size) this.size = bytes
    if (bytes > BASE_BYTES) this.#lostInARow = 0
  }

  lost(bytes: number): void {
    if (bytes === this.#probeSize && bytes > this.size) this.#probeSize = 0
    else if (bytes > BASE_BYTES && ++this.#lostInARow >= BLACK_HOLE) {
      this.size = BASE_BYTES
      this.#lostInARow = 0
      this.#search()
    }
  }

  /** Abandons the outstanding probe. */
  forget(): void {
    this.#probeSize = 0
  }

  #search(): void {
    this.#next = 0
    this.#probeSize = 0
    this.#raiseAt = Number.POSITIVE_INFINITY
  }
}
