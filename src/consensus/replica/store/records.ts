import { ByteWriter } from '../../../../protocols/envelope/bytes/bytes.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { Reader } from '../../../../protocols/raft/bytes.ts'
import { MAX_MEMBERS, MAX_NUMBER, MAX_PEER_BYTES, MAX_SNAPSHOT_BYTES } from '../../../../protocols/raft/constants.ts'
import {
  boundOfConfiguration,
  boundOfEntries,
  readConfiguration,
  readEntries,
  writeConfiguration,
  writeEntries
} from '../../../../protocols/raft/entries.ts'
import { readStoreId, readStores, writeStoreId, writeStores } from '../../../../protocols/raft/stores.ts'
import type { KnownStoresState } from '../../core/raft/known-stores.ts'
import { MAX_FORMER_MEMBERS, type RecoveryState } from '../../core/raft/recovery-guard.ts'
import type { Entry, HardState, SnapshotMeta } from '../../core/raft/types.ts'

/** Encoding of a replica's stored records. Each starts with this version. */
const VERSION = 1

/** The stored form of one Raft `Write`. */
export interface LogRecord {
  readonly hardState: HardState | undefined
  readonly entries: readonly Entry[]
}

/** The starting point of the stored log. */
export interface Base {
  /** The number of the first live record. */
  readonly first: number
  /** The hard state when the base was written. */
  readonly hardState: HardState
  /** At index 0 it has no data and holds the initial configuration. */
  readonly snapshot: SnapshotMeta
  readonly snapshotBytes: number
  readonly snapshotParts: number
  /** The voters that the group was first opened with here. */
  readonly voters: readonly string[]
}

/** The result is a view of `reused`, whose earlier content it overwrites. */
export function encodeLogRecord({ hardState, entries }: LogRecord, reused?: ByteWriter): Uint8Array {
  const first = entries[0]
  const writer = reused ?? new ByteWriter(32 + boundOfHardState(hardState) + boundOfEntries(entries))
  writer.length = 0
  writeHardState(writer.number(VERSION), hardState)
  writer.number(first === undefined ? 0 : first.index - 1)
  writeEntries(writer, entries, 0)
  return writer.view()
}

/** Throws `ERR_CORRUPT`. Command data are views into `bytes`. */
export function decodeLogRecord(bytes: Uint8Array): LogRecord {
  return decode(bytes, (reader) => {
    const hardState = readHardState(reader)
    return { hardState, entries: readEntries(reader, reader.number(), 0) }
  })
}

export function encodeBase({ first, hardState, snapshot, snapshotBytes, snapshotParts, voters }: Base): Uint8Array {
  let bound = 64 + boundOfHardState(hardState) + boundOfConfiguration(snapshot.configuration)
  for (const id of voters) bound += 2 + 3 * id.length
  const writer = new ByteWriter(bound).number(VERSION).number(first)
  writeHardState(writer, hardState)
  writer.number(snapshot.index).number(snapshot.term)
  writeConfiguration(writer, snapshot.configuration)
  writer.number(snapshotBytes).number(snapshotParts).number(voters.length)
  for (const id of voters) writer.text(id)
  return writer.view()
}

/** Throws `ERR_CORRUPT`. */
export function decodeBase(bytes: Uint8Array): Base {
  return decode(bytes, (reader) => {
    const first = reader.number(MAX_NUMBER, 1)
    const hardState = readHardState(reader) ?? { term: 0, vote: undefined, commit: 0 }
    const index = reader.number()
    const term = reader.number()
    const snapshot = { index, term, configuration: readConfiguration(reader, 0) }
    const snapshotBytes = reader.number(MAX_SNAPSHOT_BYTES)
    const snapshotParts = reader.number(MAX_SNAPSHOT_BYTES)
    const count = reader.number(MAX_MEMBERS)
    const voters = Array.from({ length: count }, () => reader.text(MAX_PEER_BYTES))
    return { first, hardState, snapshot, snapshotBytes, snapshotParts, voters }
  })
}

export function encodeWitness(number: number): Uint8Array {
  return new ByteWriter(32).number(VERSION).number(number).view()
}

/** Throws `ERR_CORRUPT`. */
export function decodeWitness(bytes: Uint8Array): number {
  return decode(bytes, (reader) => reader.number())
}

/** Stored for every group that has heard from another member, or was restored or recovered. */
export interface RecoveryRecord extends RecoveryState {
  /** The latest restore of the data folder that this group has noticed. */
  readonly restoreId: string
  /**
   * Set if the operator has confirmed a recovery, which the next open completes. It holds the folder's restore id at
   * that time, so that restoring a backup cannot replay the request.
   */
  readonly request: string | undefined
}

const MAX_RESTORE_ID_BYTES = 4_096

export function encodeRecovery({
  restored,
  request,
  restoreId,
  recoveryIndex,
  announcer,
  former
}: RecoveryRecord): Uint8Array {
  const writer = new ByteWriter()
    .number(VERSION)
    .number(Number(restored))
    .number(Number(request !== undefined))
  if (request !== undefined) writer.text(request)
  writer.text(restoreId).number(recoveryIndex).text(announcer).number(former.length)
  for (const peer of former) writer.text(peer)
  return new Uint8Array(writer.view())
}

/** Throws `ERR_CORRUPT`. */
export function decodeRecovery(bytes: Uint8Array): RecoveryRecord {
  return decode(bytes, (reader) => ({
    restored: reader.number(1) === 1,
    request: reader.number(1) === 1 ? reader.text(MAX_RESTORE_ID_BYTES, 0) : undefined,
    restoreId: reader.text(MAX_RESTORE_ID_BYTES, 0),
    recoveryIndex: reader.number(),
    announcer: reader.text(MAX_PEER_BYTES, 0),
    former: Array.from({ length: reader.number(MAX_FORMER_MEMBERS) }, () => reader.text(MAX_PEER_BYTES))
  }))
}

export function encodeStores({ entries, origin }: KnownStoresState): Uint8Array {
  const writer = new ByteWriter().number(VERSION).number(Number(origin !== undefined))
  if (origin !== undefined) writeStoreId(writer, origin)
  writeStores(writer, entries)
  return new Uint8Array(writer.view())
}

/** Throws `ERR_CORRUPT`. */
export function decodeStores(bytes: Uint8Array): KnownStoresState {
  return decode(bytes, (reader) => ({
    origin: reader.number(1) === 1 ? readStoreId(reader) : undefined,
    entries: readStores(reader)
  }))
}

function decode<T>(bytes: Uint8Array, read: (reader: Reader) => T): T {
  try {
    const reader = new Reader(bytes)
    const version = reader.number()
    if (version !== VERSION) throw corrupt(`unsupported record version ${version}`)
    const value = read(reader)
    reader.end()
    return value
  } catch (cause) {
    if (cause instanceof MeshError && cause.code === 'ERR_CORRUPT') throw cause
    throw corrupt('unreadable record', cause)
  }
}

function boundOfHardState(hardState: HardState | undefined): number {
  return 32 + 3 * (hardState?.vote?.length ?? 0)
}

/** The tag is 0 for no hard state, 1 for one without a vote, and 2 for one with a vote. */
function writeHardState(writer: ByteWriter, hardState: HardState | undefined): void {
  if (hardState === undefined) {
    writer.number(0)
    return
  }
  const { term, vote, commit } = hardState
  writer
    .number(vote === undefined ? 1 : 2)
    .number(term)
    .number(commit)
  if (vote !== undefined) writer.text(vote)
}

function readHardState(reader: Reader): HardState | undefined {
  const kind = reader.number(2)
  if (kind === 0) return undefined
  const term = reader.number()
  const commit = reader.number()
  return { term, vote: kind === 2 ? reader.text(MAX_PEER_BYTES) : undefined, commit }
}

export function corrupt(what: string, cause?: unknown): MeshError {
  return new MeshError('ERR_CORRUPT', `consensus: ${what}`, { cause })
}
