/** Takes snapshots of the state machine and compacts the log. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Clock } from '../../../base/ports.ts'
import { isRetryableWrite } from '../../../storage/write-retry.ts'
import type { Snapshot, SnapshotMeta } from '../../core/raft/types.ts'
import { join } from '../../core/state/snapshot.ts'
import type { RaftStore } from '../store/raft-store.ts'
import type { ReplicaOptions, Replicated } from '../types.ts'
import type { AppliedHistory } from './applied-history.ts'

/** Encoding yields to the event loop after this long. */
const SLICE_MS = 2
/** Time between attempts while the state is too large. Deletions are too small to trigger one. */
const OVERSIZE_RETRY_MS = 10_000

/** On a small disk, the log is compacted at this share of the store's capacity. */
const LOG_SHARE = 1 / 32

export interface SnapshotterComponents {
  readonly clock: Clock
  readonly store: RaftStore
  readonly state: Replicated
  readonly history: AppliedHistory
  readonly options: ReplicaOptions
  /** The latest stored snapshot. */
  readonly snapshot: Snapshot
  /** Returns undefined if a leader's snapshot has replaced the entry. */
  describe(index: number): SnapshotMeta | undefined
  compact(index: number, snapshot: Snapshot): void
  /** Throws if the replica has stopped. */
  checkAlive(): void
  /** Reports a permanent disk failure, which stops the replica. */
  failed(error: unknown): void
  /** Reports that an automatic snapshot failed. */
  refused(error: unknown): void
}

export class Snapshotter {
  readonly #components: SnapshotterComponents
  #latest: Snapshot
  /** Serialises snapshots. */
  #taking: Promise<unknown> | undefined
  /** The index of the last snapshot attempt, from which log growth is measured. */
  #counted: number
  #bytesBefore = 0
  /** When the state was last found too large, in monotonic ms. Undefined if it fitted at the last attempt. */
  #oversizedAt: number | undefined

  constructor(components: SnapshotterComponents) {
    this.#components = components
    this.#latest = components.snapshot
    this.#counted = components.snapshot.index
  }

  get latest(): Snapshot {
    return this.#latest
  }

  /** Whether the state exceeded the size limit at the last attempt. */
  get isOversized(): boolean {
    return this.#oversizedAt !== undefined
  }

  /** Whether the log should stop growing until a snapshot or the store's compaction has freed disk space. */
  get isBehind(): boolean {
    const { store, history } = this.#components
    const { isBehind = false, capacity = Infinity } = store.space ?? {}
    return isBehind || (this.#taking !== undefined && history.bytes - this.#bytesBefore > LOG_SHARE * capacity)
  }

  take(trailingBytes = this.#components.options.trailingBytes): Promise<SnapshotMeta> {
    const before = this.#taking ?? Promise.resolve()
    const taken = before.then(() => this.#take(trailingBytes))
    const over = (): void => {
      if (this.#taking === ended) this.#taking = undefined
    }
    const ended = taken.then(over, over)
    this.#taking = ended
    return taken
  }

  /** Serializes the current state without storing it. Rejects with `ERR_LIMIT` if it is too large. */
  capture(): Promise<Uint8Array> {
    return this.#joined(this.#components.state.capture())
  }

  /** Takes a snapshot if one is due. Call it after reporting the applied index to Raft. */
  consider(): void {
    if (this.#taking !== undefined || !this.#due) return
    this.take().catch((error) => {
      // Avoid an immediate retry.
      this.#countFromHere()
      this.#components.refused(error)
    })
  }

  /** Records that a leader's snapshot was stored and restored. */
  installed(snapshot: Snapshot): void {
    this.#latest = snapshot
    this.#oversizedAt = undefined
    this.#countFromHere()
  }

  get #due(): boolean {
    const { clock, history, options, store, state } = this.#components
    if (this.#oversizedAt !== undefined)
      return history.last > this.#counted && clock.monotonic() - this.#oversizedAt >= OVERSIZE_RETRY_MS
    const { snapshotEntries, snapshotFactor, snapshotBytes, maxSnapshotBytes } = options
    const bytes = history.bytes - this.#bytesBefore
    const { byteLength } = this.#latest.data
    if (bytes >= Math.max(snapshotBytes, snapshotFactor * byteLength)) return true
    const { capacity = Infinity, free = 0 } = store.space ?? {}
    const fits = Math.min(bytes, state.bytes ?? 0) + byteLength < free
    if (fits && bytes > Math.max(LOG_SHARE * capacity, byteLength)) return true
    // Rewriting a large state for a few small changes would dominate a busy group's work.
    if (bytes < byteLength / snapshotFactor) return false
    // Only a snapshot measures the state, so take one as soon as the state may have outgrown the limit.
    return history.last - this.#counted >= snapshotEntries || byteLength + bytes > maxSnapshotBytes
  }

  #countFromHere(): void {
    this.#counted = this.#components.history.last
    this.#bytesBefore = this.#components.history.bytes
  }

  async #take(trailingBytes: number): Promise<SnapshotMeta> {
    const { store, history, options, describe, checkAlive } = this.#components
    checkAlive()
    const meta = describe(this.#components.state.boundary ?? history.last)
    if (meta === undefined || meta.index <= this.#latest.index) return metaOf(this.#latest)
    // Capture synchronously, so that the state matches `meta.index`.
    const captured = this.#components.state.capture()
    this.#countFromHere()
    const snapshot = { ...meta, data: await this.#joined(captured) }
    checkAlive()
    // The log may be compacted only once the snapshot is on disk.
    const kept = await store.saveSnapshot(snapshot).catch((error) => {
      if (!isRetryableWrite(error)) this.#components.failed(error)
      throw error
    })
    checkAlive()
    if (!kept || snapshot.index <= this.#latest.index) return metaOf(this.#latest)
    this.#latest = snapshot
    const index = Math.min(snapshot.index, history.trailing(options.trailingEntries, trailingBytes))
    history.compact(index)
    this.#components.compact(Math.max(0, index), snapshot)
    return metaOf(snapshot)
  }

  async #joined(pieces: Iterable<Uint8Array>): Promise<Uint8Array> {
    const { clock, options } = this.#components
    const made: Uint8Array[] = []
    let bytes = 0
    let since = clock.monotonic()
    for (const piece of pieces) {
      made.push(piece)
      bytes += piece.byteLength
      if (bytes > options.maxSnapshotBytes) {
        this.#oversizedAt = clock.monotonic()
        throw oversizeError(options.maxSnapshotBytes)
      }
      if (clock.monotonic() - since < SLICE_MS) continue
      await new Promise<void>((resolve) => clock.endOfIteration(resolve))
      since = clock.monotonic()
    }
    this.#oversizedAt = undefined
    await this.#components.state.flush?.()
    return made.length === 1 ? made[0]! : join(made)
  }
}

export function oversizeError(limit: number): MeshError {
  return new MeshError(
    'ERR_LIMIT',
    `The group's state exceeds the limit of ${limit} bytes, so its log cannot be compacted. Delete data from it.`
  )
}

function metaOf({ index, term, configuration }: SnapshotMeta): SnapshotMeta {
  return { index, term, configuration }
}
