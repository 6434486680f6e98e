import type { Disk } from '../../base/ports.ts'
import { corruptError, storageError } from '../errors.ts'
import type { StorageReport } from '../types.ts'
import { ASIDE_SUFFIX, isSetAside, setAside } from './damage.ts'
import { HEADER_BYTES } from './record.ts'
import { type DamageHandler, recover } from './recovery.ts'
import type { Gap, ScannedRecord } from './scan.ts'
import { createSegment, openSegments, removeUnfinished, type Segment } from './segment.ts'
import { type LogOptions, SegmentLog } from './segment-log.ts'

/**
 * Opens the log of a folder, or creates one. Rejects with `ERR_CORRUPT` if it is damaged, and with `ERR_STORAGE` if the
 * folder cannot be read or written or holds a newer version's log.
 *
 * @example
 * const log = await openLog(new FileDisk('./data/topics'), { report: (event) => console.warn(event) })
 */
export async function openLog(disk: Disk, options: LogOptions = {}): Promise<SegmentLog> {
  const opened: Segment[] = []
  try {
    await removeUnfinished(disk)
    await openSegments(disk, opened)
    return await begin(disk, options, opened)
  } catch (cause) {
    for (const segment of opened) await segment.retire()
    throw storageError('the data folder cannot be opened', cause)
  }
}

/**
 * Recovers the log and starts a new segment, which also proves that the folder is writable. Records after the last
 * known sync may exist only in the page cache, so they are rewritten before they are used.
 */
async function begin(disk: Disk, options: LogOptions, found: readonly Segment[]): Promise<SegmentLog> {
  const { report = () => {}, visit = () => {}, onDamage = refuseDamage(disk) } = options
  const { synced, tail, doubtful } = await recover(found, visit, onDamage)
  const newest = found.findLast(({ first }) => first > 0)
  if (newest !== undefined) {
    await rewrite(newest, tail)
    for (const record of tail) visit(record, newest)
    if (doubtful !== undefined) await saveUnreadableTail(disk, newest, doubtful, report)
  }
  const number = (found.at(-1)?.number ?? 0) + 1
  const create = (): Promise<Segment> => createSegment(disk, number, synced + tail.length + 1)
  const current = await create().catch(
    (error: unknown) =>
      options.reserve?.retry(error, HEADER_BYTES, { intake: 0, normal: 0 }, create) ?? Promise.reject(error)
  )
  const segments: Segment[] = []
  for (const segment of found) {
    if (segment.first > 0 && !segment.isEmpty) segments.push(segment)
    else await segment.retire()
    if (segment.first === 0) await disk.rename(segment.name, segment.name + ASIDE_SUFFIX)
    else if (segment.isEmpty) await disk.remove(segment.name)
  }
  return new SegmentLog(disk, options, [...segments, current], synced + tail.length)
}

function refuseDamage(disk: Disk): DamageHandler {
  return async (segment, gap) => {
    if (!(await isSetAside(disk, segment, gap))) throw corruptError(segment.path, gap.offset)
  }
}

/** Writes the records over themselves, which needs no free space and is harmless if it is interrupted. */
async function rewrite(segment: Segment, records: readonly ScannedRecord[]): Promise<void> {
  const last = records.at(-1)
  if (last === undefined) return
  const from = records[0]!.offset
  await segment.file.write(await segment.read(from, last.offset + HEADER_BYTES + last.payload.length - from), from)
  await segment.file.sync()
}

async function saveUnreadableTail(disk: Disk, segment: Segment, gap: Gap, report: StorageReport): Promise<void> {
  // The copy is only for inspection: a full disk must not prevent the start.
  await setAside(disk, segment, gap).catch(() => {})
  const message = `Discarded the last write before a crash: ${segment.path} is unreadable from byte ${gap.offset}.`
  report({ kind: 'storage-damaged', file: segment.name, ...gap, message })
}
