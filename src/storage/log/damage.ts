import type { Disk, DiskFile } from '../../base/ports.ts'
import { corruptError, pathOf } from '../errors.ts'
import type { StorageEvent } from '../types.ts'
import type { Gap } from './scan.ts'
import type { Segment } from './segment.ts'

/**
 * Damaged bytes are set aside by copying them to `<segment>.<offset>.corrupt`. The segment is not rewritten, so record
 * indexes stay as they are. The copy also records that the loss was accepted: a log opens only if all of its damage
 * has been set aside.
 */
export const ASIDE_SUFFIX = '.corrupt'

const COPY_BYTES = 1_048_576

export async function isSetAside(disk: Disk, segment: Segment, gap: Gap): Promise<boolean> {
  const name = asideName(segment, gap)
  if (!(await disk.list()).includes(name)) return false
  const file = await disk.open(name)
  await file.close()
  return file.size === gap.bytes
}

export function setAside(disk: Disk, segment: Segment, gap: Gap): Promise<void> {
  return copyRange(segment.file, gap, disk, asideName(segment, gap))
}

/** Copies a part of a file to a new file, atomically and durably. */
export async function copyRange(from: DiskFile, { offset, bytes }: Gap, disk: Disk, name: string): Promise<void> {
  const temporary = `${name}.new`
  const copy = await disk.open(temporary)
  try {
    await copy.truncate(0)
    for (let at = 0; at < bytes; at += COPY_BYTES) {
      await copy.write(await from.read(offset + at, Math.min(COPY_BYTES, bytes - at)), at)
    }
    await copy.sync()
  } catch (error) {
    await disk.remove(temporary).catch(() => {})
    throw error
  } finally {
    await copy.close()
  }
  await disk.rename(temporary, name)
  await disk.sync()
}

/** The event for damage that a running node finds. */
export function damageEvent(disk: Disk, { name }: Segment, { offset, bytes }: Gap): StorageEvent {
  const { message } = corruptError(pathOf(disk, name), offset)
  return { kind: 'storage-damaged', file: name, offset, bytes, message }
}

function asideName({ name }: Segment, { offset }: Gap): string {
  return `${name}.${offset}${ASIDE_SUFFIX}`
}
