/** Stores a replica's log and snapshot in the node's key-value store. */

import { ByteWriter } from '../../../../protocols/envelope/bytes/bytes.ts'
import type { Change } from '../../../base/core/change.ts'
import type { Store, StoreSpace } from '../../../storage/types.ts'
import type { KnownStoresState } from '../../core/raft/known-stores.ts'
import type { Write as RaftWrite } from '../../core/raft/ready.ts'
import type { HardState, Snapshot } from '../../core/raft/types.ts'
import {
  type Base,
  encodeBase,
  encodeLogRecord,
  encodeRecovery,
  encodeStores,
  encodeWitness,
  type RecoveryRecord
} from './records.ts'
import { WriteQueue } from './write-queue.ts'

type Write = Pick<RaftWrite, 'hardState' | 'snapshot' | 'entries'>

/** Snapshots are split to keep store records small. */
const PART_BYTES = 1_048_576
/** The buffers of written records that are kept for reuse. New ones would cause full collections on a busy follower. */
const SPARES = { count: 2, bytes: 262_144 }

/** The store keys of one group. */
export class Keys {
  readonly base: string
  /** Holds the number of a record that is known to be on disk. */
  readonly witness: string
  /** The prefix of log records. Their keys sort by number. */
  readonly records: string
  readonly snapshots: string
  /** Holds the number of times the group was opened. */
  readonly generation: string
  readonly recovery: string
  /** Holds the store ids of the members. */
  readonly stores: string

  constructor(group: string) {
    const prefix = `raft/${encodeURIComponent(group)}`
    this.base = `${prefix}/b`
    this.witness = `${prefix}/e`
    this.records = `${prefix}/w/`
    this.snapshots = `${prefix}/s/`
    this.generation = `${prefix}/g`
    this.recovery = `${prefix}/r`
    this.stores = `${prefix}/m`
  }

  record(number: number): string {
    return this.records + digits(number)
  }

  part(index: number, part: number): string {
    return `${this.snapshots}${digits(index)}/${digits(part)}`
  }
}

const digits = (number: number): string => String(number).padStart(16, '0')

/** The state found when the store is opened. */
export interface Stored {
  readonly base: Base
  /** The last entry index of each record from `base.first` on, or 0 for a record without entries. */
  readonly kept: number[]
  readonly hardState: HardState
  /** Whether the store has nothing of the group yet. */
  readonly fresh: boolean
  /** Runs once before the first write, after which peers may rely on this replica. */
  begin?(): Promise<void>
}

/**
 * Store writes are ordered and atomic, and a failure also fails all later ones. The contiguous run of records therefore
 * contains everything that was acknowledged.
 */
export class RaftStore {
  readonly writes = new WriteQueue()
  readonly #store: Store
  readonly #keys: Keys
  #base: Base
  #fresh: boolean
  #hardState: HardState
  readonly #kept: number[]
  readonly #spares: ByteWriter[] = []
  /** `#synced` is the last record on disk, and `#witnessed` the last one named by the marker. */
  #synced = 0
  #witnessed = 0
  /** Set while a leader's snapshot is written. Later writes wait for it. */
  #installing: Promise<void> | undefined
  #begin: (() => Promise<void>) | undefined

  constructor(store: Store, keys: Keys, { base, kept, hardState, fresh, begin }: Stored) {
    this.#store = store
    this.#keys = keys
    this.#base = base
    this.#kept = kept
    this.#hardState = hardState
    this.#fresh = fresh
    this.#begin = fresh ? begin : undefined
  }

  get space(): StoreSpace | undefined {
    return this.#store.space
  }

  get snapshotBytes(): number {
    return this.#base.snapshotBytes
  }

  /** Resolves once this and all earlier writes are on disk. After a rejection, no further write is allowed. */
  write(write: Write): Promise<void> {
    if (this.#begin !== undefined) {
      this.#installing = this.writes.add(this.#begin)
      this.#begin = undefined
    }
    if (this.#installing === undefined && write.snapshot === undefined) return this.#append(write)
    const before = this.#installing ?? Promise.resolve()
    const done = before.then(() =>
      write.snapshot === undefined ? this.#append(write) : this.#install(write, write.snapshot)
    )
    this.#installing = done
    const over = (): void => {
      if (this.#installing === done) this.#installing = undefined
    }
    // A failed promise stays in place, so that later writes fail too.
    done.then(over, () => {})
    return done
  }

  /**
   * Updates the last-record marker. A gap reveals any other lost record, but only the marker reveals the loss of the
   * last.
   */
  markLastRecord(): void {
    if (this.#synced === this.#witnessed) return
    this.#witnessed = this.#synced
    this.#store.writeLater([{ key: this.#keys.witness, value: encodeWitness(this.#synced) }])
  }

  saveRecovery(record: RecoveryRecord, stores: KnownStoresState): Promise<void> {
    return this.#write([
      { key: this.#keys.recovery, value: encodeRecovery(record) },
      { key: this.#keys.stores, value: encodeStores(stores) }
    ])
  }

  #write(changes: readonly Change[]): Promise<void> {
    return this.writes.add(() => this.#store.write(changes))
  }

  async #append(write: Write): Promise<void> {
    const writer = this.#spares.pop() ?? new ByteWriter()
    const changes = this.#changes(write, writer)
    const number = this.#last
    await this.#write(changes)
    this.#synced = number
    if (this.#store.durable && this.#spares.length < SPARES.count && writer.length <= SPARES.bytes)
      this.#spares.push(writer)
  }

  get #last(): number {
    return this.#base.first + this.#kept.length - 1
  }

  /** Builds the write's record, preceded by the base on first use. */
  #changes({ hardState, entries }: Write, writer?: ByteWriter): Change[] {
    this.#hardState = hardState ?? this.#hardState
    const value = encodeLogRecord({ hardState, entries }, writer)
    const key = this.#keys.record(this.#last + 1)
    this.#kept.push(entries.at(-1)?.index ?? 0)
    const record = { key, value }
    if (!this.#fresh) return [record]
    this.#fresh = false
    return [{ key: this.#keys.base, value: encodeBase(this.#base) }, record]
  }

  /**
   * Atomically replaces the log with the snapshot. The change takes a record number, so that its loss shows as a gap.
   */
  async #install(write: Write, snapshot: Snapshot): Promise<void> {
    const parts = await this.#writeParts(snapshot, (changes) => this.#write(changes))
    this.#hardState = write.hardState ?? this.#hardState
    const changes = this.#replace(snapshot, parts, this.#kept.length, 1)
    if (write.entries.length > 0) changes.push(...this.#changes({ ...write, hardState: undefined }))
    const number = this.#last
    await this.#write(changes)
    this.#synced = number
  }

  /**
   * Stores a local snapshot and deletes the records that it covers. Returns false if another snapshot supersedes it.
   * Parts that cannot be written are not retried, because the log may still fit on the disk.
   */
  async saveSnapshot(snapshot: Snapshot): Promise<boolean> {
    const isNews = (): boolean => this.#installing === undefined && snapshot.index > this.#base.snapshot.index
    if (!isNews()) return false
    const parts = await this.#writeParts(snapshot, (changes) => this.#store.write(changes)).catch((error: unknown) => {
      this.#store.writeLater(this.#partsOf(snapshot.index, Math.ceil(snapshot.data.byteLength / PART_BYTES)))
      throw error
    })
    if (!isNews()) {
      // The leader's snapshot has a higher index, so deleting these parts cannot affect it.
      this.#store.writeLater(this.#partsOf(snapshot.index, parts))
      return false
    }
    // Delete only a prefix of fully covered records, so that the rest stays contiguous.
    const free = this.#kept.findIndex((last) => last > snapshot.index)
    await this.#write(this.#replace(snapshot, parts, free < 0 ? this.#kept.length : free, 0))
    return true
  }

  /**
   * Replaces the previous snapshot and the first `count` records. `own` is how many record numbers the change takes.
   */
  #replace({ index, term, configuration, data }: Snapshot, parts: number, count: number, own: 0 | 1): Change[] {
    const { first, snapshot: former, snapshotParts, voters } = this.#base
    const changes = this.#partsOf(former.index, snapshotParts)
    for (let i = 0; i < count; i++) changes.push({ key: this.#keys.record(first + i), value: undefined })
    this.#kept.splice(0, count)
    this.#base = {
      first: first + count + own,
      hardState: this.#hardState,
      snapshot: { index, term, configuration },
      snapshotBytes: data.byteLength,
      snapshotParts: parts,
      voters
    }
    this.#fresh = false
    changes.push({ key: this.#keys.base, value: encodeBase(this.#base) })
    return changes
  }

  #partsOf(index: number, parts: number): Change[] {
    return Array.from({ length: parts }, (_, part) => ({ key: this.#keys.part(index, part), value: undefined }))
  }

  /** Parts take effect only with the new base. Writing them one at a time avoids a second copy in memory. */
  async #writeParts({ index, data }: Snapshot, write: (changes: Change[]) => Promise<void>): Promise<number> {
    let part = 0
    for (let at = 0; at < data.byteLength; at += PART_BYTES) {
      const value = data.subarray(at, at + PART_BYTES)
      await write([{ key: this.#keys.part(index, part++), value }])
    }
    return part
  }
}
