/** Verifies and repairs the files of a data folder. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { Disk } from '../../base/ports.ts'
import { ASIDE_SUFFIX, copyRange, isSetAside, setAside } from '../log/damage.ts'
import { openLog } from '../log/open-log.ts'
import { HEADER_BYTES } from '../log/record.ts'
import { type DamageHandler, recover } from '../log/recovery.ts'
import { RESERVE_FILE } from '../log/reserve.ts'
import { isSegmentName, openSegments, type Segment } from '../log/segment.ts'
import { salvageKeys } from '../store/batch.ts'
import { readCheckedFile } from './checked-file.ts'

/** A damaged range of a file. */
export interface Damage {
  /** Path relative to the folder that was checked. */
  readonly file: string
  readonly offset: number
  /** 0 if the file ends too early, or is damaged as a whole. */
  readonly bytes: number
  /** Store keys that are still legible in the damaged bytes. The list may be incomplete. */
  readonly keys: readonly string[]
  /** Present if the whole file is missing or belongs to another data folder. */
  readonly reason?: 'missing' | 'foreign'
}

/** Whether the content of a small file makes sense. A truncated file, or one from version 0.1.0, has no checksum. */
export type ContentCheck = (name: string, content: Buffer) => boolean

/**
 * Checks every log and checksummed file in a folder and its subfolders, and changes nothing. A torn tail and repaired
 * damage are not reported. Nothing may write to the folder meanwhile.
 */
export async function verifyDisk(disk: Disk, check?: ContentCheck): Promise<Damage[]> {
  const found: Damage[] = []
  for await (const [prefix, folder] of walk(disk, '')) {
    for (const damage of await verifyFolder(folder, check)) found.push({ ...damage, file: prefix + damage.file })
  }
  return found
}

/**
 * Gives up the damaged records so that the rest opens again, and returns what was damaged. Each damaged file is kept
 * as `<file>.original.corrupt`. The node must be stopped. An interrupted repair can be run again.
 */
export async function repairDisk(disk: Disk, check?: ContentCheck): Promise<Damage[]> {
  const repaired: Damage[] = []
  for await (const [prefix, folder] of walk(disk, '')) {
    const found = await verifyFolder(folder, check)
    for (const name of new Set(found.map(({ file }) => file))) await keepOriginal(folder, name)
    if (found.some(({ file }) => isSegmentName(file))) await repairLog(folder)
    for (const damage of found) repaired.push({ ...damage, file: prefix + damage.file })
  }
  return repaired
}

/** Where a repair keeps a damaged file. */
export function originalOf(file: string): string {
  return `${file}.original${ASIDE_SUFFIX}`
}

/** Whether a file holds nothing that a node reads back. */
export function isDisposable(name: string): boolean {
  return name === RESERVE_FILE || name.endsWith('.new') || name.endsWith(originalOf(''))
}

async function* walk(disk: Disk, prefix: string): AsyncGenerator<[prefix: string, folder: Disk]> {
  yield [prefix, disk]
  for (const name of ((await disk.folders?.()) ?? []).sort()) yield* walk(disk.folder(name), `${prefix}${name}/`)
}

async function verifyFolder(disk: Disk, check: ContentCheck = () => true): Promise<Damage[]> {
  const found = await verifyLog(disk)
  for (const file of await disk.list()) {
    if (isSegmentName(file) || isDisposable(file) || file.endsWith(ASIDE_SUFFIX)) continue
    const content = await readCheckedFile(disk, file).catch((error: MeshError) => {
      if (error.code !== 'ERR_CORRUPT') throw error
    })
    if (!content || !check(file, content)) found.push({ file, offset: 0, bytes: 0, keys: [] })
  }
  return found
}

async function verifyLog(disk: Disk): Promise<Damage[]> {
  const found: Damage[] = []
  const collect: DamageHandler = async (segment, gap) => {
    if (await isSetAside(disk, segment, gap)) return
    const payload = (await segment.read(gap.offset, gap.bytes)).subarray(HEADER_BYTES)
    found.push({ file: segment.name, ...gap, keys: salvageKeys(payload) })
  }
  const segments: Segment[] = []
  try {
    await openSegments(disk, segments)
    await recover(segments, () => {}, collect)
  } finally {
    for (const segment of segments) await segment.retire()
  }
  return found
}

/** A segment is copied, because its intact records stay in use. Any other file is moved away. */
async function keepOriginal(disk: Disk, name: string): Promise<void> {
  if (isSegmentName(name)) {
    const file = await disk.open(name)
    await copyRange(file, { offset: 0, bytes: file.size }, disk, originalOf(name)).finally(() => file.close())
  } else {
    await disk.rename(name, originalOf(name))
    await disk.sync()
  }
}

async function repairLog(disk: Disk): Promise<void> {
  // The first pass removes segments that have no record left. The second accepts the holes that this leaves.
  for (let pass = 0; pass < 2; pass++) {
    const log = await openLog(disk, { onDamage: (segment, gap) => setAside(disk, segment, gap) })
    await log.close()
  }
}
