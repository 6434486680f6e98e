/** Reserves disk space so that a node can still start and drain its backlog on a full disk. */

import { createHash } from 'node:crypto'
import type { Disk, DiskFile } from '../../base/ports.ts'

export const RESERVE_FILE = 'reserve'

/** Enough for a node to start a few times and to drain a small backlog. */
const MIN_BYTES = 98_304
/** Two store segments: compaction can then always copy one, and delivery frees space as it goes. */
const MAX_BYTES = 33_554_432
/** Covers what delivering one message writes: its attempt state, its deletion and its remembered id. */
const BYTES_PER_KEY = 512
/** Keys beyond these count a third: a larger backlog has several segments, which are freed as it drains. */
const FULL_RATE_KEYS = 2_048
/** Share of the live data that compaction may have to copy before it can delete a segment. */
const LIVE_SHARE = 8
/** Free space that the other files of a starting node need. */
const HEADROOM_BYTES = 32_768
/** Released in addition to what a write needs, since file systems allocate whole blocks. */
const SLACK_BYTES = 8_192
const FILLER_BYTES = 262_144

/** Incompressible, because a compressing file system would allocate nothing for zeros. */
let filler: Buffer | undefined

/** The bytes of a write by their `WriteKind`. The rest of it drains the disk. */
export interface Cost {
  intake: number
  normal: number
}

/**
 * A ballast file. Deleting from an append-only log takes space before it frees any, so a full disk would stay full.
 * The reserve shrinks to let such writes through. It releases only what each write needs, because other programs may
 * take whatever is free. Its content is never read and never synced.
 */
export class Reserve {
  readonly #disk: Disk
  #file: DiskFile | undefined
  #low = false
  /** The size before writes began to draw on it. */
  #peak = 0
  /** Bytes of normal writes since then. They may use half of the reserve. */
  #borrowed = 0
  /** Serialises resizing and retries. */
  readonly #exclusive = serialiser()
  /** Serialises the file operations within them, between which `retryNested` may release space. */
  readonly #onFile = serialiser()

  constructor(disk: Disk) {
    this.#disk = disk
  }

  /** The size that suits a store. */
  static sizeFor(keys: number, liveBytes: number): number {
    const counted = Math.min(keys, FULL_RATE_KEYS + (keys - FULL_RATE_KEYS) / 3)
    const needed = Math.max(Math.min(counted * BYTES_PER_KEY, liveBytes), liveBytes / LIVE_SHARE)
    return Math.min(MAX_BYTES, MIN_BYTES + Math.floor(needed / HEADROOM_BYTES) * HEADROOM_BYTES)
  }

  get size(): number {
    return this.#file?.size ?? 0
  }

  /** True from a write that found the disk full until a `resize` succeeds. */
  get low(): boolean {
    return this.#low
  }

  /** Creates the file and makes room for the node to start. Never rejects: the logs report a disk that fails. */
  async open(): Promise<void> {
    this.#file = await this.#disk.open(RESERVE_FILE).catch(() => undefined)
    await this.#grow(Math.max(MIN_BYTES, this.size) + HEADROOM_BYTES).catch(() => {})
    await this.#shrink(this.size - HEADROOM_BYTES)
    this.#peak = this.size
  }

  /** Sets the size, and checks that `free` more bytes would fit. Rejects only if the disk is too full for that. */
  resize(size: number, free = 0): Promise<void> {
    return this.#exclusive(async () => {
      const before = this.size
      try {
        await this.#grow(size + free + (this.#low ? HEADROOM_BYTES : 0))
      } catch (error) {
        await this.#shrink(Math.max(before, Math.min(size, this.#peak, this.size - HEADROOM_BYTES)))
        this.#borrowed = Math.min(this.#borrowed, Math.max(0, this.#peak - this.size))
        if (isDiskFull(error)) throw error
        return
      }
      await this.#shrink(size)
      this.#low = false
      this.#peak = size
      this.#borrowed = 0
    })
  }

  /** Grows back to its former size, or to `size` if that is more, as far as there is room. */
  async refill(size = 0): Promise<void> {
    this.#peak = Math.max(this.#peak, size)
    if (this.#low || this.size < this.#peak) await this.resize(this.#peak, HEADROOM_BYTES).catch(() => {})
  }

  /**
   * Repeats a write of `bytes` that failed with `error`, releasing space before each try. Rejects if the disk is not
   * full, or the write may not have the space.
   */
  async retry<T>(error: unknown, bytes: number, cost: Cost, write: () => Promise<T>): Promise<T> {
    if (!isDiskFull(error)) throw error
    return this.#exclusive(async () => {
      this.#low = true
      const share = ((bytes + SLACK_BYTES) * cost.normal) / bytes
      if (cost.intake > 0 || (share > 0 && this.#borrowed + share > this.#peak / 2)) throw error
      this.#borrowed += share
      return this.#releaseFor(error, bytes, write)
    })
  }

  /** Like `retry`, for a small write that drains the disk and that the write of a `retry` may be waiting for. */
  async retryNested<T>(error: unknown, bytes: number, write: () => Promise<T>): Promise<T> {
    if (!isDiskFull(error)) throw error
    this.#low = true
    return this.#releaseFor(error, bytes, write)
  }

  async #releaseFor<T>(error: unknown, bytes: number, write: () => Promise<T>): Promise<T> {
    while (this.size >= bytes && (await this.#shrink(this.size - bytes - SLACK_BYTES))) {
      try {
        return await write()
      } catch (again) {
        if (!isDiskFull(again)) throw again
      }
    }
    throw error
  }

  close(): Promise<void> {
    return this.#exclusive(async () => {
      await this.#file?.close().catch(() => {})
      this.#file = undefined
    })
  }

  #grow(size: number): Promise<void> {
    return this.#onFile(async () => {
      filler ??= createHash('shake256', { outputLength: FILLER_BYTES }).digest()
      const file = this.#file
      try {
        while (file !== undefined && file.size < size) await file.write(filler.subarray(0, size - file.size), file.size)
      } catch (error) {
        this.#low ||= isDiskFull(error)
        throw error
      }
    })
  }

  /** Returns whether it released anything. */
  #shrink(size: number): Promise<boolean> {
    return this.#onFile(async () => {
      const before = this.size
      if (size < before) await this.#file?.truncate(Math.max(0, size)).catch(() => {})
      return this.size < before
    })
  }
}

/** Returns a function that runs its tasks one after another. */
function serialiser(): <T>(work: () => Promise<T>) => Promise<T> {
  let busy: Promise<unknown> = Promise.resolve()
  return (work) => {
    const done = busy.then(work)
    busy = done.catch(() => {})
    return done
  }
}

/** Takes an error of the operating system, or the `ERR_STORAGE` that it caused. */
export function isDiskFull(error: unknown): boolean {
  const { code, cause } = error as NodeJS.ErrnoException
  return code === 'ENOSPC' || code === 'EDQUOT' || (cause instanceof Error && isDiskFull(cause))
}
