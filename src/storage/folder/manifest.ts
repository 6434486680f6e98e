/** The manifest's format: JSON in a checked file. */

import { MeshError } from '../../../protocols/errors.ts'
import { corruptError } from '../errors.ts'

/** The manifest lies outside `store`, so that it reveals the loss of that folder. */
export const MANIFEST_PATH = 'groups/manifest'

const FORMAT = 1
const LOG_PATH = /^store\/(?:[\w-]+\/)*\d{12}\.log$/
const SMALL_PATH = /^(?:store\/(?:[\w-]+\/)*epoch|groups\/(?:restored|mesh|[\da-f]{32}))$/
const MARKER_PATH = /^groups\/[\da-f]{32}$/

export interface LogEntry {
  /** The first index in the file's header, or 0 if the header was unreadable. */
  readonly first: number
  /** The stamp in the file's header. */
  readonly stamp: number
  /** The file's creation time, if the file system records it. */
  readonly createdAt?: number | undefined
  /** A length that the file has had after a sync. No crash can leave it shorter. */
  readonly syncedBytes?: number | undefined
}

/** What a data folder must contain. Paths are relative to the folder, with forward slashes. */
export interface Manifest {
  /** The store id: 32 hexadecimal digits. */
  readonly id: string
  /** Empty if the folder had no identity when it was repaired. */
  readonly peer: string
  /** Goes into the header of each new log file. Never 0, which is what releases without a manifest write. */
  readonly stamp: number
  /** The creation time of the manifest file itself. A copy of the file has a different one. */
  readonly createdAt?: number | undefined
  readonly logs: Map<string, LogEntry>
  /** The small files, and whether each ends with a checksum. */
  readonly files: Map<string, boolean>
}

export function isLogPath(path: string): boolean {
  return LOG_PATH.test(path)
}

/** Whether a path is one of the node's small files, which are replaced as a whole. */
export function isSmallPath(path: string): boolean {
  return SMALL_PATH.test(path)
}

/** Whether a path is the marker of a consensus group. */
export function isMarkerPath(path: string): boolean {
  return MARKER_PATH.test(path)
}

export function encodeManifest({ id, peer, stamp, createdAt, logs, files }: Manifest): Buffer {
  const lists = { logs: Object.fromEntries(logs), files: Object.fromEntries(files) }
  return Buffer.from(JSON.stringify({ format: FORMAT, id, peer, stamp, createdAt, ...lists }))
}

/** Throws `ERR_CORRUPT` naming `file`, or `ERR_STORAGE` if a newer version wrote it. */
export function parseManifest(bytes: Buffer, file: string): Manifest {
  const { format, id, peer, stamp, createdAt, logs, files } = parseObject(bytes)
  if (isCount(format) && format > FORMAT) {
    const message = `${file} was written by a newer version (format ${format}, this one reads up to ${FORMAT})`
    throw new MeshError('ERR_STORAGE', message, { details: { key: 'dataDir', reason: 'format', file } })
  }
  const valid =
    format === FORMAT &&
    typeof id === 'string' &&
    /^[\da-f]{32}$/.test(id) &&
    typeof peer === 'string' &&
    isStamp(stamp) &&
    stamp > 0 &&
    isTime(createdAt) &&
    isObject(logs) &&
    isObject(files)
  if (!valid) throw corruptError(file, 0)
  const manifest: Manifest = { id, peer, stamp, createdAt, logs: new Map(), files: new Map() }
  for (const [path, entry] of Object.entries(logs)) {
    const { first, stamp, createdAt, syncedBytes } = isObject(entry) ? entry : ({} as Record<string, unknown>)
    if (!isLogPath(path) || !isCount(first) || !isStamp(stamp) || !isTime(createdAt)) throw corruptError(file, 0)
    if (syncedBytes !== undefined && !isCount(syncedBytes)) throw corruptError(file, 0)
    manifest.logs.set(path, { first, stamp, createdAt, ...(syncedBytes !== undefined && { syncedBytes }) })
  }
  for (const [path, checked] of Object.entries(files)) {
    if (!isSmallPath(path) || typeof checked !== 'boolean') throw corruptError(file, 0)
    manifest.files.set(path, checked)
  }
  return manifest
}

function parseObject(bytes: Buffer): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(bytes.toString())
    return isObject(value) ? value : {}
  } catch {
    return {}
  }
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

function isStamp(value: unknown): value is number {
  return isCount(value) && value < 2 ** 32
}

function isTime(value: unknown): value is number | undefined {
  return value === undefined || Number.isSafeInteger(value)
}
