/** Writes and restores backup archives of a data folder. */

import { createHash, randomBytes } from 'node:crypto'
import { createReadStream, createWriteStream } from 'node:fs'
import { mkdir, readdir, rename, rm, rmdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { constants, createGunzip, createGzip } from 'node:zlib'
import { pipe } from 'it-pipe'
import { MeshError } from '../../../protocols/errors.ts'
import type { Disk, DiskFile } from '../../base/ports.ts'
import { makeFolder } from '../../system/folder.ts'
import { FileDisk } from '../file-disk.ts'
import { RESTORE_STAGING } from '../folder/folder-lock.ts'
import { MANIFEST_PATH } from '../folder/manifest.ts'
import type { BackupResult } from '../types.ts'
import { ArchiveReader, type Piece, packArchive } from './archive.ts'
import type { FolderSnapshot } from './folder-snapshot.ts'

const CHUNK_BYTES = 262_144
/** Deflate cannot shrink anything further. A pipe has no size, so this bounds only a regular file. */
const MAX_GZIP_RATIO = 1_032

/**
 * Writes a snapshot as a gzipped archive of mode 600. `file` is replaced only once the archive is on disk. An archive of
 * another lineage is renamed instead, because it may have data that the folder has lost. So is one that is newer than
 * a copied folder, whose lineage changes only when a node starts on it.
 */
export async function writeBackup(
  snapshot: FolderSnapshot,
  file: string,
  roots: readonly string[],
  isCopy = false
): Promise<Omit<BackupResult, 'path' | 'files'>> {
  if ((await stat(file).catch(() => undefined))?.isFile() === false) {
    throw new MeshError('ERR_CONFIG', `The backup path ${file} is not a regular file. Give a file name.`, {
      details: { key: 'path' }
    })
  }
  await makeFolder(dirname(file))
  const unique = `${file}.${randomBytes(6).toString('hex')}`
  const temporary = `${unique}.part`
  let kept: string | undefined
  const hash = createHash('sha256')
  const gzip = createGzip({ level: constants.Z_BEST_SPEED, chunkSize: CHUNK_BYTES })
  const output = createWriteStream(temporary, { flags: 'wx', mode: 0o600, flush: true })
  const closed = new Promise<void>((resolve) => output.once('close', resolve))
  try {
    gzip.on('data', (chunk: Buffer) => hash.update(chunk))
    await pipeline(packArchive(snapshot.disk(), snapshot.paths), gzip, output)
    const previous = await lineageOf(file, roots)
    const isAhead = async (): Promise<boolean> => (await endOf(file, roots)) > (await endOf(temporary, roots))
    if (
      previous !== undefined &&
      (previous !== (await lineageOf(temporary, roots)) || (isCopy && (await isAhead().catch(() => true))))
    )
      await rename(file, (kept = `${unique}.old`))
    await rename(temporary, file)
  } catch (error) {
    await closed
    await rm(temporary, { force: true })
    throw error
  }
  await new FileDisk(dirname(file)).sync()
  return { bytes: output.bytesWritten, sha256: hash.digest('hex'), ...(kept && { kept }) }
}

/**
 * An archive's store id and the mark of its latest repair or restore, which both precede the store's files. Undefined if
 * the file is missing or is no backup.
 */
async function lineageOf(file: string, roots: readonly string[]): Promise<string | undefined> {
  const heads: Record<string, string> = { [MANIFEST_PATH]: '', 'groups/restored': '' }
  try {
    for await (const { path, bytes } of readBackup(file, 0, { roots, onProgress: () => {} })) {
      if (path.startsWith('store/')) break
      if (path in heads) heads[path] = (heads[path] + Buffer.from(bytes).toString()).slice(0, 128)
    }
  } catch (error) {
    if (['ENOENT', 'ERR_CORRUPT'].includes((error as MeshError).code)) return undefined
    return 'unreadable'
  }
  return `${/"id":"\w+"/.exec(heads[MANIFEST_PATH]!)} ${heads['groups/restored']}`
}

/** The name and size of the store's newest log file in an archive, as text that sorts. */
async function endOf(file: string, roots: readonly string[]): Promise<string> {
  let [end, size] = ['', 0]
  for await (const { path, first, bytes } of readBackup(file, 0, { roots, onProgress: () => {} })) {
    size = (first ? 0 : size) + bytes.length
    const position = `${path} ${String(size).padStart(16)}`
    if (/^store\/\d+\.log$/.test(path) && position > end) end = position
  }
  return end
}

export async function isFile(path: string): Promise<boolean> {
  return (await stat(path).catch(() => undefined))?.isFile() ?? false
}

export interface RestoreOptions {
  /** The top-level names that a backup may contain. */
  readonly roots: readonly string[]
  /** Runs on the verified files before they move into place. */
  prepare(staging: Disk): Promise<void>
  /** Bytes of the archive. Throwing cancels the restore. */
  onProgress(done: number, total: number): void
}

/**
 * Unpacks a backup into an empty or missing folder and returns the number of files. A failure leaves nothing behind.
 */
export async function restoreBackup(file: string, target: string, options: RestoreOptions): Promise<number> {
  const stats = await stat(file)
  const size = stats.isFile() ? stats.size : 0
  await assertEmpty(target)
  const created = await makeFolder(target)
  // The staging folder is inside the target, which may be a mount point. No node starts while it exists.
  const staging = join(target, RESTORE_STAGING)
  await mkdir(staging, { mode: 0o700 })
  const moved: string[] = []
  try {
    await assertEmpty(target, RESTORE_STAGING)
    const files = await pipe(readBackup(file, size, options), (pieces) => extract(pieces, staging))
    await options.prepare(new FileDisk(staging))
    for (const name of await readdir(staging)) {
      await rename(join(staging, name), join(target, name))
      moved.push(join(target, name))
    }
    await new FileDisk(target).sync()
    await rmdir(staging)
    await new FileDisk(target).sync()
    return files
  } catch (error) {
    for (const path of [...moved, staging]) await rm(path, { recursive: true, force: true })
    for (const folder of created.toReversed()) await rmdir(folder).catch(() => {})
    throw error
  }
}

async function assertEmpty(target: string, except?: string): Promise<void> {
  const names = await readdir(target).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return []
    throw error
  })
  // A new ext4 volume has lost+found.
  if (names.every((name) => name === except || name === 'lost+found')) return
  throw new MeshError('ERR_CONFIG', `The folder ${target} is not empty. Move it away, or restore to another folder.`, {
    details: { key: 'dataDir', path: target }
  })
}

async function* readBackup(
  file: string,
  size: number,
  { roots, onProgress }: Omit<RestoreOptions, 'prepare'>
): AsyncGenerator<Piece> {
  const reader = new ArchiveReader(roots, size === 0 ? undefined : size * MAX_GZIP_RATIO)
  const input = createReadStream(file, { highWaterMark: CHUNK_BYTES })
  const gunzip = createGunzip({ chunkSize: CHUNK_BYTES })
  // The loop below gets the errors of both streams.
  pipeline(input, gunzip).catch(() => {})
  try {
    for await (const chunk of gunzip) {
      yield* reader.push(chunk)
      onProgress(input.bytesRead, size)
    }
    reader.end()
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    if (code !== 'ERR_CORRUPT' && !String(code).startsWith('Z_')) throw cause
    const text = `${file} is damaged or is not a backup (${message}). Nothing was restored. Use another backup.`
    throw new MeshError('ERR_CORRUPT', text, { cause, details: { file } })
  }
}

async function extract(pieces: AsyncIterable<Piece>, root: string): Promise<number> {
  let files = 0
  let current: DiskFile | undefined
  try {
    for await (const { path, first, bytes } of pieces) {
      if (first) {
        const previous = current
        const folder = new FileDisk(join(root, dirname(path)))
        current = await folder.open(basename(path))
        await previous?.sync().finally(() => previous.close())
        await folder.sync()
        files++
      }
      await current!.write(bytes, current!.size)
    }
    await current?.sync()
  } finally {
    await current?.close()
  }
  return files
}
