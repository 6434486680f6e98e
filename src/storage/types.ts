/** The `Store` interface, and the types of storage events and backups. */

import type { Change } from '../base/core/change.ts'

/**
 * How much of the reserve a write may use on a full disk. `intake` adds to a backlog and gets none. `drain` works a
 * backlog off and may use all of it. `normal` is the default, and may use half.
 */
export type WriteKind = 'intake' | 'normal' | 'drain'

/** A store's disk space, in bytes. */
export interface StoreSpace {
  readonly free: number
  readonly live: number
  /** What the store has or could take. Garbage that compaction cannot reach counts only up to the free space. */
  readonly capacity: number
  /** Whether writes have outrun the compaction that is in progress. */
  readonly isBehind: boolean
}

/** A key-value store with atomic batches. It is durable with a data folder, and in memory without one. */
export interface Store {
  /** 32 random hexadecimal digits. It is new when the store is created empty. Restarts, backups and copies keep it. */
  readonly id: string
  /** False for the in-memory store. */
  readonly durable: boolean
  /**
   * True while the disk is full. Call `reclaimSpace` before an `intake` write then: a write that fails takes the others
   * of its group with it.
   */
  readonly full?: boolean
  /** The last measurement, adjusted for the store's own writes since then. */
  readonly space?: StoreSpace | undefined
  /** Measures the free disk space. From then on the store compacts before its disk is full. Never rejects. */
  measure?(): Promise<void>
  /** Reclaims space. Rejects with `ERR_STORAGE` unless the requested bytes then fit. */
  reclaimSpace?(bytes: number): Promise<void>
  /**
   * Also sees uncommitted writes. The value is shared and must not be modified. Rejects with `ERR_STORAGE`, or with
   * `ERR_CORRUPT` if its checksum fails.
   */
  get(key: string): Promise<Uint8Array | undefined>
  /** Caches the small values of these keys with combined disk reads. Never rejects: `get` reports any failure. */
  prefetch?(keys: readonly string[]): Promise<void>
  /**
   * A number that changes with every write of the key, including uncommitted ones. 0 if the key is absent. Not
   * comparable across restarts.
   */
  version(key: string): number
  /**
   * Applies a batch atomically, in call order, and resolves once it is on disk. The values must not be modified
   * afterwards, except that a durable store lets go of a written value whose key was never read. If a write fails, all
   * later pending writes fail too, because they may depend on it. Rejects with `ERR_STORAGE` and a `details.reason`
   * such as `'ENOSPC'`.
   */
  write(changes: readonly Change[], kind?: WriteKind): Promise<void>
  /**
   * Applies a batch that a crash may undo. Readers see it immediately, and it reaches the disk with the next write or
   * at close, without an fdatasync of its own. `onLost` is called if that write fails.
   */
  writeLater(changes: readonly Change[], kind?: WriteKind, onLost?: (changes: readonly Change[]) => void): void
  /**
   * Called first by `write`, `sync` and any `writeLater` other than a `drain`. The outbox submits its deferred records
   * there, so that changes which may depend on them do not reach the disk first.
   */
  beforeWrite?: (() => void) | undefined
  /** Resolves once all earlier writes are on disk. Rejects with `ERR_STORAGE`. */
  sync(): Promise<void>
  /** Yields the entries with the prefix in key order. The set of keys is fixed when iteration starts. */
  entries(prefix: string): AsyncIterable<readonly [key: string, value: Uint8Array]>
  /** The keys with the prefix, in no particular order. It reads no values. */
  keys(prefix: string): string[]
  /** Waits for pending writes. Later calls reject with `ERR_STORAGE`. */
  close(): Promise<void>
}

/** A running node found damaged bytes, or discarded a doubtful last write after a crash. */
export interface StorageEvent {
  kind: 'storage-damaged'
  file: string
  /** Where the damage begins, in bytes from the beginning of the file. */
  offset: number
  /** 0 if the file is truncated at `offset`. */
  bytes: number
  /** The file's full path, and what to do. */
  message?: string
}

/** The disk has begun to refuse the records of handled messages, or the writes of a spill queue. */
export interface WriteFailedEvent {
  kind: 'storage-write-failed'
  code: string
  message: string
}

/** A starting node found that its data folder is a copy, which may lack the latest writes. */
export interface RestoredEvent {
  kind: 'storage-restored'
  /** Log files that were newer than the copy, under their new names. They can be deleted. */
  setAside: string[]
  /** What revealed the copy, and what follows from it. */
  message: string
}

export type StorageReport = (event: StorageEvent) => void

export interface DataProgress {
  readonly phase: 'verify' | 'backup' | 'restore'
  /** Bytes read in this phase. */
  readonly done: number
  readonly total: number
}

/** Options of long operations on a data folder. */
export interface DataOptions {
  readonly signal?: AbortSignal | undefined
  readonly onProgress?: ((progress: DataProgress) => void) | undefined
}

export interface BackupResult {
  /** The archive's absolute path. */
  readonly path: string
  readonly files: number
  /** The archive's size. */
  readonly bytes: number
  /** The archive's SHA-256, in hexadecimal. */
  readonly sha256: string
  /** The new name of the previous archive, if the store has been repaired, restored or replaced since it was written. */
  readonly kept?: string
}
