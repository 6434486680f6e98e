/** Keeps the manifest of an open data folder in step with its files. */

import { posix } from 'node:path'
import type { Clock, Disk, Timer } from '../../base/ports.ts'
import { isDiskFull, type Reserve } from '../log/reserve.ts'
import { writeCheckedFile } from './checked-file.ts'
import { DROPPED_SUFFIX } from './folder-check.ts'
import type { FolderFiles } from './folder-files.ts'
import { encodeManifest, isLogPath, isMarkerPath, isSmallPath, MANIFEST_PATH, type Manifest } from './manifest.ts'

/** While a consensus member writes, the manifest is replaced this often, so that an earlier copy of it is outdated. */
const RENEW_INTERVAL_MS = 1_000

const ignore = (): void => {}

/**
 * Invariant: the durable manifest lists only durable files, and every log file that holds a needed record. A file is
 * listed after it is created and before it is used. It is unlisted before it is deleted.
 */
export class TrackedFolder {
  readonly #folder: FolderFiles
  readonly #manifest: Manifest
  readonly #reserve: Reserve | undefined
  /** Counts changes of the lists. The durable manifest has those up to `#savedChanges`. */
  #changes = 0
  #savedChanges = 0
  /** The latest write, and the one that has not begun yet. Callers share the latter. */
  #writing: Promise<void> = Promise.resolve()
  #queued: Promise<void> | undefined
  #queuedIsNeeded = false
  /** Empty files that the next manifest makes unnecessary. */
  readonly #dropped = new Set<string>()
  /** False once a rename has changed a creation time, as NTFS does when it replaces a file. */
  #keepsCreationTime = true
  #hasGroups: boolean
  #timer: Timer | undefined
  /** Whether the store was written since the manifest was last replaced. */
  #stale = false
  /** The store's file that was written last, and its length then. */
  #lastWritten = ''
  #syncedBytes = 0
  #closed = false

  constructor(folder: FolderFiles, manifest: Manifest, reserve?: Reserve) {
    this.#folder = folder
    this.#manifest = manifest
    this.#reserve = reserve
    this.#hasGroups = [...manifest.files.keys()].some(isMarkerPath)
  }

  /** A folder whose changes reach the manifest. `path` is `store`, `groups` or a folder below them. */
  disk(path: string): Disk {
    const disk = this.#folder.folder(path)
    return {
      path: disk.path ?? '',
      stamp: this.#manifest.stamp,
      list: () => disk.list(),
      folders: async () => (await disk.folders?.()) ?? [],
      createdAt: async (name) => disk.createdAt?.(name),
      free: async () => disk.free?.(),
      open: (name) => disk.open(name),
      sync: () => disk.sync(),
      folder: (name) => this.disk(`${path}/${name}`),
      register: (name) => this.#list(`${path}/${name}`),
      retryWithReserve: (error, bytes, write) =>
        this.#reserve?.retryNested(error, bytes, write) ?? Promise.reject(error),
      remove: async (name) => {
        await this.#unlist(`${path}/${name}`)
        await disk.remove(name)
      },
      rename: async (from, to) => {
        await this.#unlist(`${path}/${from}`)
        await disk.rename(from, to)
      }
    }
  }

  /** Replaces the manifest. Only a write that is `needed` may use the reserve. Rejects with the disk's own error. */
  save(needed = true): Promise<void> {
    this.#queuedIsNeeded ||= needed
    this.#queued ??= this.#writing = this.#writing.catch(ignore).then(() => this.#saveQueued())
    return this.#queued
  }

  /** Call after each write to the store. Replaces the manifest at once, and then at most once per interval. */
  written(clock: Clock, name: string, syncedBytes: number): void {
    this.#lastWritten = name
    this.#syncedBytes = syncedBytes
    this.#renew(clock)
  }

  #renew(clock: Clock): void {
    this.#stale = true
    if (!this.#hasGroups || this.#timer !== undefined || this.#closed) return
    this.#timer = clock.after(RENEW_INTERVAL_MS, () => {
      this.#timer = undefined
      if (this.#stale) this.#renew(clock)
    })
    // After a failure the next write tries again. A disk that fails is reported by the store's own writes.
    this.save(false).catch(ignore)
  }

  /** Call after the logs are closed. */
  async close(): Promise<void> {
    this.#closed = true
    this.#timer?.cancel()
    await (this.#stale || this.#changes > this.#savedChanges ? this.save() : this.#writing).catch(ignore)
  }

  async #list(path: string): Promise<void> {
    const { logs, files } = this.#manifest
    if (isLogPath(path)) {
      const { first, stamp, createdAt } = await this.#folder.readLog(path)
      const log = posix.dirname(path)
      const previous = [...logs.keys()].findLast((other) => posix.dirname(other) === log)
      // The log deletes an empty predecessor next. Unlisting it now saves a second write.
      const superseded = previous !== undefined && (await this.#isEmpty(previous))
      if (superseded) logs.delete(previous)
      logs.set(path, { first, stamp, createdAt })
      this.#changes++
    } else if (isSmallPath(path) && files.get(path) !== true) {
      files.set(path, true)
      this.#hasGroups ||= isMarkerPath(path)
      this.#changes++
    }
    if (this.#changes > this.#savedChanges) await this.save()
  }

  /** False for a file that somebody has deleted, which must stay listed and must not be created again. */
  async #isEmpty(path: string): Promise<boolean> {
    const [disk, name] = this.#folder.locate(path)
    return (await disk.list()).includes(name) && (await this.#folder.readLog(path)).isEmpty
  }

  async #unlist(path: string): Promise<void> {
    if (!isLogPath(path) && !isSmallPath(path)) return
    if (this.#manifest.logs.delete(path) || this.#manifest.files.delete(path)) this.#changes++
    if (this.#changes === this.#savedChanges) return
    try {
      await this.save()
    } catch (error) {
      if (!isDiskFull(error) || !isLogPath(path)) throw error
      // Deleting a log file is what frees space, so it cannot wait for space. An empty file needs none.
      const [disk, name] = this.#folder.locate(path + DROPPED_SUFFIX)
      await (await disk.open(name)).close()
      await disk.sync()
      this.#dropped.add(path + DROPPED_SUFFIX)
    }
  }

  async #saveQueued(): Promise<void> {
    const reserve = this.#queuedIsNeeded ? this.#reserve : undefined
    this.#queued = undefined
    this.#queuedIsNeeded = false
    this.#stale = false
    this.#recordLength()
    const changes = this.#changes
    const dropped = [...this.#dropped]
    await this.#write().catch((error: unknown) => {
      if (reserve === undefined) throw error
      return reserve.retryNested(error, encodeManifest(this.#manifest).length, () => this.#write())
    })
    this.#savedChanges = changes
    for (const path of dropped) {
      const [disk, name] = this.#folder.locate(path)
      this.#dropped.delete(path)
      await disk.remove(name).catch(ignore)
    }
  }

  #recordLength(): void {
    const { logs } = this.#manifest
    const path = `store/${this.#lastWritten}`
    const entry = logs.get(path)
    if (entry !== undefined) logs.set(path, { ...entry, syncedBytes: this.#syncedBytes })
  }

  async #write(): Promise<void> {
    const [disk, name] = this.#folder.locate(MANIFEST_PATH)
    let createdAt: number | undefined
    await writeCheckedFile(disk, name, async (temporary) => {
      if (this.#keepsCreationTime) createdAt = await disk.createdAt?.(temporary)
      return encodeManifest({ ...this.#manifest, createdAt })
    })
    if (createdAt === undefined || ((await disk.createdAt?.(name)) ?? createdAt) === createdAt) return
    this.#keepsCreationTime = false
    await this.#write()
  }
}
