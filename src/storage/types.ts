import type { Change } from '../base/core/change.ts'

/**
 * How much of the reserve a write may use on a full disk. `intake` adds to a backlog and gets none. `drain` works a
 * backlog off and may use all of it. `normal` is the default, and may use half.
 */
export type WriteKind = 'intake' | 'normal' | 'drain'

/**
 * What a node remembers: keys and values, any set of which changes at once or not at all. With a data folder it
 * outlives the process; without one it is the same thing in memory.
 */
export interface Store {
  /** False where nothing outlives the process: there is no data folder. */
  readonly durable: boolean
  /**
   * True while the disk is full. Call `makeRoom` before an `intake` write then: a write that fails takes the others of
   * its group with it.
   */
  readonly full?: boolean
  /** Reclaims space. Rejects with `ERR_STORAGE` unless so many more bytes fit. */
  makeRoom?(bytes: number): Promise<void>
  /**
   * Sees writes that are still on their way to disk. Nobody may change the value: it is shared. `ERR_STORAGE`;
   * `ERR_CORRUPT` where the bytes are no longer what was written.
   */
  get(key: string): Promise<Uint8Array | undefined>
  /**
   * 0 where the key is absent; else a number that changes with every write of the key, those included that are on their
   * way to disk. It says nothing across a restart.
   */
  version(key: string): number
  /**
   * All or nothing, in the order of the calls; resolves once it is on disk. The values must never change afterwards.
   * When one fails, every one behind it that is on its way fails too, because it may rest on what it read there:
   * `ERR_STORAGE`, `details.reason` such as `'ENOSPC'`.
   */
  write(changes: readonly Change[], kind?: WriteKind): Promise<void>
  /**
   * For what nobody waits for and a crash may undo: readers see it at once, and it is on disk with the next write, or when
   * the store is closed. So it costs no fdatasync of its own, nor makes the next write wait for one.
   * `onLost` is called if that write fails.
   */
  writeLater(changes: readonly Change[], kind?: WriteKind, onLost?: (changes: readonly Change[]) => void): void
  /** Resolves once all that was written until now is on disk: at once where it is. `ERR_STORAGE`. */
  sync(): Promise<void>
  /** Whatever begins with the prefix when it is asked for, in the order of the keys. */
  entries(prefix: string): AsyncIterable<readonly [key: string, value: Uint8Array]>
  /** Waits for what is on its way; every later call rejects with `ERR_STORAGE`. */
  close(): Promise<void>
}

/** A running node found damaged bytes, or discarded a doubtful last write after a crash. */
export interface StorageEvent {
  kind: 'storage-damaged'
  file: string
  /** Where the damage begins, in bytes from the beginning of the file. */
  offset: number
  /** 0 where the file ends too early: what stood behind `offset` is not there. */
  bytes: number
  /** The file's full path, and what to do. */
  message?: string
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
}
