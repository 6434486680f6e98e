/** A simulated file whose unsynced writes can be lost or torn in a crash. */

import type { Random } from '../base/core/machine.ts'

/** The disk's unit of atomic writing, in bytes. */
const SECTOR = 512

/** A write or a truncation. */
type Operation = { readonly at: number; readonly bytes: Uint8Array } | { readonly size: number }

/** Holds two copies of a file: the bytes that programs read, and the bytes that survive a power loss. */
export class FileContents {
  /** Stands for the creation time. No two files of a disk have the same. */
  readonly createdAt: number
  #visible = new Bytes()
  readonly #durable = new Bytes()
  /** Operations that are visible but not yet durable. */
  #unsynced: Operation[] = []
  /** The number of operations covered by finished syncs. */
  #settled = 0

  constructor(createdAt: number) {
    this.createdAt = createdAt
  }

  get size(): number {
    return this.#visible.size
  }

  read(at: number, length: number): Uint8Array {
    return this.#visible.read(at, length)
  }

  write(bytes: Uint8Array, at: number): void {
    this.#do({ at, bytes: new Uint8Array(bytes) })
  }

  truncate(size: number): void {
    this.#do({ size })
  }

  /** The number of operations so far. A sync covers only those made before it started. */
  get operations(): number {
    return this.#settled + this.#unsynced.length
  }

  sync(operationCount: number): void {
    for (const operation of this.#settle(operationCount)) this.#durable.do(operation)
  }

  /**
   * Simulates a failed fsync. Some writes become durable. The rest never will, because the kernel has marked their
   * pages clean. File systems differ in whether the lost writes stay readable, so that is random.
   */
  failSync(operationCount: number, random: Random): void {
    for (const operation of this.#settle(operationCount)) if (random() < 0.5) this.#durable.do(operation)
    if (random() < 0.5) return
    this.#visible = this.#durable.copy()
    for (const operation of this.#unsynced) this.#visible.do(operation)
  }

  /** Randomly loses, keeps or tears each unsynced operation. */
  crash(random: Random): void {
    for (const operation of this.#unsynced.splice(0)) {
      const draw = random()
      if (draw < 1 / 3) this.#durable.do(operation)
      else if (draw < 2 / 3 && 'bytes' in operation) this.#tear(operation.at, operation.bytes, random)
    }
    this.#visible = this.#durable.copy()
  }

  /** Simulates bit rot by flipping bits in both copies. */
  damage(at: number, length: number, mask = 0x5a): void {
    for (const bytes of [this.#visible, this.#durable])
      bytes.do({ at, bytes: bytes.read(at, length).map((byte) => byte ^ mask) })
  }

  #do(operation: Operation): void {
    this.#visible.do(operation)
    this.#unsynced.push(operation)
  }

  #settle(operationCount: number): Operation[] {
    const settled = this.#unsynced.splice(0, Math.max(0, operationCount - this.#settled))
    this.#settled += settled.length
    return settled
  }

  /** Keeps either a random prefix of the write or a random subset of its sectors. */
  #tear(at: number, bytes: Uint8Array, random: Random): void {
    if (random() < 0.5) {
      this.#durable.do({ at, bytes: bytes.subarray(0, Math.floor(random() * bytes.length)) })
      return
    }
    for (let from = 0; from < bytes.length; ) {
      const to = from + SECTOR - ((at + from) % SECTOR)
      if (random() < 0.5) this.#durable.do({ at: at + from, bytes: bytes.subarray(from, to) })
      from = to
    }
  }
}

class Bytes {
  #bytes = new Uint8Array(1_024)
  size = 0

  read(at: number, length: number): Uint8Array {
    return this.#bytes.slice(at, Math.min(this.size, at + length))
  }

  do(operation: Operation): void {
    if ('size' in operation) {
      this.#bytes.fill(0, operation.size, this.size)
      this.size = Math.min(this.size, operation.size)
      return
    }
    if (operation.bytes.length === 0) return
    const end = operation.at + operation.bytes.length
    this.#reserve(end)
    this.#bytes.set(operation.bytes, operation.at)
    this.size = Math.max(this.size, end)
  }

  copy(): Bytes {
    const copy = new Bytes()
    copy.do({ at: 0, bytes: this.#bytes.subarray(0, this.size) })
    return copy
  }

  #reserve(size: number): void {
    if (size <= this.#bytes.length) return
    const larger = new Uint8Array(Math.max(size, 2 * this.#bytes.length))
    larger.set(this.#bytes.subarray(0, this.size))
    this.#bytes = larger
  }
}
