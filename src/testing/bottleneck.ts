/** A rate limit that transmits segments one after another, in the order of their reservation. */
export class Bottleneck {
  /** Bytes per second. */
  readonly rate: number
  #busyUntil = 0

  constructor(rate: number) {
    this.rate = rate
  }

  /** The ms that a new segment would wait. */
  delay(now: number): number {
    return Math.max(0, this.#busyUntil - now)
  }

  /** Queues a segment, and returns the time at which its last byte has been transmitted. */
  reserve(bytes: number, now: number): number {
    this.#busyUntil = Math.max(now, this.#busyUntil) + (bytes / this.rate) * 1_000
    return this.#busyUntil
  }
}
