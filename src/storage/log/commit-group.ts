/** A group commit: log records that share one write, one fdatasync and one promise. */

import { HEADER_BYTES, sealRecord } from './record.ts'
import type { Cost } from './reserve.ts'

/** Enough for a few hundred small messages. */
const INITIAL_BYTES = 65_536
/** A buffer that has grown beyond this is released after the commit. */
const KEPT_BYTES = 4_194_304

export class CommitGroup {
  /** Index of the first record. */
  first = 0
  /** Index of the last record, or -1 if the group is empty. */
  last = -1
  readonly cost: Cost = { intake: 0, normal: 0 }
  #buffer = Buffer.allocUnsafeSlow(INITIAL_BYTES)
  #used = 0
  /** Offset of the last record while its header is unwritten, otherwise -1. */
  #unsealed = -1
  #behind = 0
  #ended: PromiseWithResolvers<void> | undefined

  get isEmpty(): boolean {
    return this.#used === 0
  }

  /** Whether a caller is waiting for the commit. */
  get awaited(): boolean {
    return this.#ended !== undefined
  }

  get bytes(): Buffer {
    this.#seal()
    return this.#buffer.subarray(0, this.#used)
  }

  get size(): number {
    return this.#used
  }

  /** Returns the record's offset in the group. */
  add(index: number, behind: number, payload: Uint8Array): number {
    this.#seal()
    const at = this.#used
    if (at === 0) this.first = index
    this.last = index
    this.#behind = behind
    this.#unsealed = at
    this.#used += HEADER_BYTES
    this.#put(payload)
    return at
  }

  /**
   * Appends to the last record, which stays atomic. Returns the offset in its payload, or -1 if there is no open record
   * or it would exceed `maxBytes` bytes.
   */
  extend(payload: Uint8Array, maxBytes: number): number {
    const length = this.#used - this.#unsealed - HEADER_BYTES
    if (this.#unsealed < 0 || length + payload.length > maxBytes) return -1
    this.#put(payload)
    return length
  }

  #put(bytes: Uint8Array): void {
    const end = this.#used + bytes.length
    if (end > this.#buffer.length) this.#grow(end)
    this.#buffer.set(bytes, this.#used)
    this.#used = end
  }

  #seal(): void {
    if (this.#unsealed >= 0) sealRecord(this.#buffer, this.#unsealed, this.last, this.#behind, this.#used)
    this.#unsealed = -1
  }

  /** Settles when the commit succeeds or fails. */
  get ended(): Promise<void> {
    if (this.#ended === undefined) {
      this.#ended = Promise.withResolvers()
      // A failure must not become an unhandled rejection if no caller awaits it.
      this.#ended.promise.catch(() => {})
    }
    return this.#ended.promise
  }

  /** Settles the promise and resets the group for reuse. */
  end(error?: Error): void {
    const ended = this.#ended
    this.#ended = undefined
    this.#used = 0
    this.#unsealed = -1
    this.last = -1
    this.cost.intake = this.cost.normal = 0
    if (this.#buffer.length > KEPT_BYTES) this.#buffer = Buffer.allocUnsafeSlow(INITIAL_BYTES)
    if (error === undefined) ended?.resolve()
    else ended?.reject(error)
  }

  #grow(needed: number): void {
    const larger = Buffer.allocUnsafeSlow(Math.max(needed, 2 * this.#buffer.length))
    this.#buffer.copy(larger, 0, 0, this.#used)
    this.#buffer = larger
  }
}
