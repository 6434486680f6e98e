/** Loads and verifies a replica's state from the store. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Change } from '../../../base/core/change.ts'
import type { Disk } from '../../../base/ports.ts'
import type { Store } from '../../../storage/types.ts'
import { isSameSet } from '../../core/raft/configuration.ts'
import type { KnownStoresState } from '../../core/raft/known-stores.ts'
import type { Configuration, Entry, HardState, Snapshot } from '../../core/raft/types.ts'
import { votersMismatch } from '../errors.ts'
import { Generation } from './generation.ts'
import { Keys, RaftStore } from './raft-store.ts'
import {
  type Base,
  corrupt,
  decodeBase,
  decodeLogRecord,
  decodeRecovery,
  decodeStores,
  decodeWitness,
  encodeBase,
  encodeRecovery,
  type RecoveryRecord
} from './records.ts'
import { latestRestore } from './restore-marker.ts'

export interface LoadedReplica {
  readonly store: RaftStore
  readonly hardState: HardState
  readonly snapshot: Snapshot
  readonly entries: readonly Entry[]
  readonly recovery: RecoveryRecord
  readonly storeId: string
  /** The stores of the group's members, as far as they are known. */
  readonly stores: KnownStoresState
}

/**
 * Loads a group, or initialises an unknown one with the configuration `first`.
 *
 * Rejects with `ERR_CORRUPT` if any data is missing. A lost vote or entry may have been part of a quorum, so continuing
 * would be unsafe (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018). The `marks`
 * folder reveals a store that was lost or rolled back as a whole. Rejects with `ERR_VOTERS_MISMATCH` if the group has
 * different voters. A folder that was copied file by file counts as restored.
 *
 * After a restore or repair the replica does not vote, so missing records are tolerated and the intact prefix is kept.
 */
export async function loadReplica(
  store: Store,
  group: string,
  self: string,
  first: Configuration,
  marks?: Disk | undefined,
  beforeCreate?: () => void
): Promise<LoadedReplica> {
  const keys = new Keys(group)
  const generation = new Generation(store, marks, group, keys.generation)
  const found = await inspect(store, group, marks)
  const { fresh, data, log, restoreId } = found
  if (fresh) beforeCreate?.()
  const base = fresh ? newBase(first, self) : found.base
  if (!fresh) checkVoters(group, first.voters, found)
  await dropParts(store, keys, base)
  const newlyRestored = restoreId !== found.recovery.restoreId
  const copied = !fresh && !newlyRestored && (await generation.isCopy())
  const recovery = { ...found.recovery, restoreId, restored: found.recovery.restored || copied }
  // Advancing replaces the marker file, which is the only evidence of the copy.
  if (copied) await store.write([{ key: keys.recovery, value: encodeRecovery(recovery) }])
  if (!fresh || newlyRestored) await generation.advance()
  if (newlyRestored) await acceptRestore(store, keys, found, recovery)
  const { hardState, entries, kept } = log
  const raftStore = new RaftStore(store, keys, { base, kept, hardState, fresh, begin: () => generation.advance() })
  const known = await store.get(keys.stores)
  const stores = known === undefined ? { entries: [], origin: undefined } : decodeStores(known)
  const snapshot = { ...base.snapshot, data }
  return { store: raftStore, hardState, snapshot, entries, recovery, storeId: store.id, stores }
}

interface Contents {
  /** The store has no usable data of the group. */
  fresh: boolean
  base: Base
  /** The snapshot's bytes. */
  data: Uint8Array
  readonly log: Log
}

interface Inspection extends Contents {
  /** The latest one in the log. */
  readonly configuration: Configuration
  readonly recovery: RecoveryRecord
  /** The latest restore of the data folder. It differs from the record's until the group has been opened. */
  readonly restoreId: string
}

const NO_MEMBERS: Configuration = { voters: [], outgoing: [], learners: [] }
const NO_RECOVERY: RecoveryRecord = {
  restored: false,
  request: undefined,
  restoreId: '',
  recoveryIndex: 0,
  announcer: '',
  former: []
}

/** Reads a group without changing the store. Rejects with `ERR_CORRUPT` as `loadReplica` does. */
export async function inspect(store: Store, group: string, marks: Disk | undefined): Promise<Inspection> {
  const keys = new Keys(group)
  const value = await store.get(keys.recovery)
  const record = value === undefined ? NO_RECOVERY : decodeRecovery(value)
  const restoreId = await latestRestore(marks)
  const newlyRestored = restoreId !== record.restoreId
  if (!newlyRestored) await new Generation(store, marks, group, keys.generation).check()
  const contents = emptyContents()
  try {
    await readContents(store, keys, contents)
  } catch (error) {
    if (!newlyRestored || !(error instanceof MeshError) || error.code !== 'ERR_CORRUPT') throw error
    forgetBaseCommit(contents)
  }
  const { base, log } = contents
  const configuration =
    log.entries.findLast((entry) => entry.kind === 'configuration')?.configuration ?? base.snapshot.configuration
  return { ...contents, configuration, restoreId, recovery: { ...record, restored: record.restored || newlyRestored } }
}

function emptyContents(): Contents {
  const base = newBase(NO_MEMBERS, '')
  return { fresh: true, base, data: new Uint8Array(), log: { hardState: base.hardState, entries: [], kept: [] } }
}

/** Fills `contents` step by step, so that it holds the intact prefix if this rejects. */
async function readContents(store: Store, keys: Keys, contents: Contents): Promise<void> {
  const value = await store.get(keys.base)
  if (value !== undefined) {
    const base = decodeBase(value)
    contents.data = await readSnapshot(store, keys, base)
    contents.base = base
    contents.fresh = false
    contents.log.hardState = base.hardState
  }
  await readRecords(store, keys, contents)
}

/** The base may be newer than the records that are left, so its commit index may cover entries that were replaced. */
function forgetBaseCommit(contents: Contents): void {
  const { base, log } = contents
  contents.base = { ...base, hardState: { ...base.hardState, commit: base.snapshot.index } }
  if (log.hardState === base.hardState) log.hardState = contents.base.hardState
}

/** Atomically records the restore and deletes the records after the intact prefix. */
async function acceptRestore(
  store: Store,
  keys: Keys,
  { fresh, base, log }: Contents,
  recovery: RecoveryRecord
): Promise<void> {
  const changes: Change[] = [
    { key: keys.recovery, value: encodeRecovery(recovery) },
    { key: keys.base, value: fresh ? undefined : encodeBase(base) },
    { key: keys.witness, value: undefined }
  ]
  const [from, end] = [keys.record(base.first), keys.record(base.first + log.kept.length)]
  for await (const [key] of store.entries(keys.records)) {
    if (key < from || key >= end) changes.push({ key, value: undefined })
  }
  await store.write(changes)
}

/** A node that is not an initial member starts with an empty configuration. It can vote but cannot campaign. */
function newBase(first: Configuration, self: string): Base {
  const known = first.voters.includes(self) || first.learners.includes(self)
  const configuration = known ? first : NO_MEMBERS
  return {
    first: 1,
    hardState: { term: 0, vote: undefined, commit: 0 },
    snapshot: { index: 0, term: 0, configuration },
    snapshotBytes: 0,
    snapshotParts: 0,
    voters: first.voters
  }
}

async function readSnapshot(store: Store, keys: Keys, base: Base): Promise<Uint8Array> {
  const { snapshot, snapshotBytes, snapshotParts } = base
  const data = new Uint8Array(snapshotBytes)
  let at = 0
  for (let part = 0; part < snapshotParts; part++) {
    const bytes = await store.get(keys.part(snapshot.index, part))
    if (bytes === undefined || at + bytes.byteLength > snapshotBytes)
      throw corrupt(`part ${part} of the snapshot at index ${snapshot.index} is missing or too large`)
    data.set(bytes, at)
    at += bytes.byteLength
  }
  if (at !== snapshotBytes)
    throw corrupt(`found ${at} of ${snapshotBytes} bytes of the snapshot at index ${snapshot.index}`)
  return data
}

/** Deletes snapshot parts that a crash left behind. */
async function dropParts(store: Store, keys: Keys, { snapshot, snapshotParts }: Base): Promise<void> {
  const current = new Set(Array.from({ length: snapshotParts }, (_, part) => keys.part(snapshot.index, part)))
  for await (const [key] of store.entries(keys.snapshots))
    if (!current.has(key)) store.writeLater([{ key, value: undefined }])
}

interface Log {
  hardState: HardState
  readonly entries: Entry[]
  readonly kept: number[]
}

/** Replays the records in order. Each replaces all entries from its first index on. */
async function readRecords(store: Store, keys: Keys, { base, fresh, log }: Contents): Promise<void> {
  for await (const [key, value] of store.entries(keys.records)) {
    const number = base.first + log.kept.length
    if (fresh || key !== keys.record(number)) throw corrupt(`record ${number} is missing before ${key}`)
    // The entries are views of the record, which would otherwise keep the store's read buffer alive.
    const { hardState, entries } = decodeLogRecord(new Uint8Array(value))
    for (const entry of entries) replay(log.entries, entry, base.snapshot.index)
    log.hardState = hardState ?? log.hardState
    log.kept.push(entries.at(-1)?.index ?? 0)
  }
  const witness = await store.get(keys.witness)
  const last = base.first + log.kept.length - 1
  if (witness !== undefined && (fresh || decodeWitness(witness) > last))
    throw corrupt(`record ${decodeWitness(witness)} is missing after ${last}`)
}

function replay(entries: Entry[], entry: Entry, snapshot: number): void {
  if (entry.index <= snapshot) return
  const at = entry.index - snapshot - 1
  if (at > entries.length) throw corrupt(`entry ${snapshot + entries.length + 1} is missing before ${entry.index}`)
  entries.length = at
  entries.push(entry)
}

/** A node that has never been a member accepts any voters. */
function checkVoters(
  group: string,
  given: readonly string[],
  { base, configuration: now, recovery }: Inspection
): void {
  const first = base.voters
  if (now.voters.length === 0) return
  if ([first, now.voters, now.outgoing].some((voters) => isSameSet(voters, given))) return
  // After a recovery the program may still name the voters from before it.
  if (given.every((peer) => recovery.former.includes(peer))) return
  throw votersMismatch(group, { voters: now.voters, first, given })
}
