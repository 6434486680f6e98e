/** Implements the `Disk` port on the real file system. */

import { close, constants, type Dirent, fdatasync, fstatSync, ftruncate, open, read, write } from 'node:fs'
import { readdir, rename, stat, statfs, unlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Disk, DiskFile } from '../base/ports.ts'
import { makeFolder, syncFolder } from '../system/folder.ts'

/** Not 'a+', because append mode ignores the write position. */
const FLAGS = constants.O_RDWR | constants.O_CREAT

/**
 * Flags that make each write durable. Linux only: on macOS, O_DSYNC stops at the drive's cache, unlike libuv's
 * `fdatasync`, and Windows has no such flag.
 */
const SYNC_FLAGS = process.platform === 'linux' ? constants.O_RDWR | constants.O_DSYNC : undefined

/** A folder, created when its first file is opened. */
export class FileDisk implements Disk {
  readonly path: string

  constructor(path: string) {
    this.path = path
  }

  list(): Promise<string[]> {
    return this.#names((entry) => entry.isFile())
  }

  folders(): Promise<string[]> {
    return this.#names((entry) => entry.isDirectory())
  }

  async #names(wanted: (entry: Dirent) => boolean): Promise<string[]> {
    try {
      const entries = await readdir(this.path, { withFileTypes: true })
      return entries.filter(wanted).map(({ name }) => name)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
      throw error
    }
  }

  async createdAt(name: string): Promise<number | undefined> {
    const paths = [join(this.path, name), this.path, dirname(this.path)]
    const found = await Promise.all(paths.map((path) => stat(path).catch(() => undefined)))
    // Without `statx`, Node.js reports the change time as the creation time of everything, and `chown` alters that.
    if (found.every((one) => one?.birthtimeMs === one?.ctimeMs)) return undefined
    return Math.floor(found[0]?.birthtimeMs ?? 0) || undefined
  }

  async free(): Promise<number | undefined> {
    const found = await statfs(this.path).catch(() => undefined)
    // Some network and FUSE file systems report no size.
    return found?.blocks ? found.bavail * found.bsize : undefined
  }

  async open(name: string): Promise<DiskFile> {
    await makeFolder(this.path)
    const fd = await openAs(join(this.path, name), FLAGS)
    return new OpenFile(fd, fstatSync(fd).size)
  }

  remove(name: string): Promise<void> {
    return unlink(join(this.path, name))
  }

  rename(from: string, to: string): Promise<void> {
    return rename(join(this.path, from), join(this.path, to))
  }

  sync(): Promise<void> {
    return syncFolder(this.path)
  }

  folder(name: string): Disk {
    return new FileDisk(join(this.path, name))
  }
}

/** Uses the callback API, because `FileHandle` would add several microseconds to every group commit. */
class OpenFile implements DiskFile {
  readonly #fd: number
  /** A second descriptor with O_DSYNC, opened on first use. Resolves to undefined if that is unsupported. */
  #writeThrough: Promise<number | undefined> | undefined
  /** That descriptor, once it is open. */
  #writeThroughFd: number | undefined
  #size: number

  constructor(fd: number, size: number) {
    this.#fd = fd
    this.#size = size
  }

  get size(): number {
    return this.#size
  }

  write(bytes: Uint8Array, at: number): Promise<void> {
    return this.#write(this.#fd, bytes, at)
  }

  /** Writes and syncs in one thread-pool task instead of two, which matters for small groups. */
  writeThrough(bytes: Uint8Array, at: number): Promise<void> {
    if (this.#writeThroughFd !== undefined) return this.#write(this.#writeThroughFd, bytes, at)
    this.#writeThrough ??= reopenSynced(this.#fd).then((fd) => (this.#writeThroughFd = fd))
    return this.write(bytes, at).then(() => this.sync())
  }

  #write(fd: number, bytes: Uint8Array, at: number): Promise<void> {
    if (bytes.length === 0) return Promise.resolve()
    return new Promise((resolve, reject) => {
      write(fd, bytes, 0, bytes.length, at, (error, count) => {
        if (error) return reject(error)
        this.#size = Math.max(this.#size, at + count)
        // A nearly full disk can cause a short write.
        resolve(count < bytes.length ? this.#write(fd, bytes.subarray(count), at + count) : undefined)
      })
    })
  }

  async read(at: number, length: number): Promise<Uint8Array> {
    const bytes = Buffer.allocUnsafeSlow(Math.max(0, Math.min(length, this.#size - at)))
    let done = 0
    while (done < bytes.length) {
      const count = await call<number>((then) => read(this.#fd, bytes, done, bytes.length - done, at + done, then))
      if (count === 0) break
      done += count
    }
    return bytes.subarray(0, done)
  }

  async truncate(size: number): Promise<void> {
    await call((then) => ftruncate(this.#fd, size, then))
    this.#size = size
  }

  sync(): Promise<void> {
    return call((then) => fdatasync(this.#fd, then))
  }

  /** Must be the last call, because the descriptor may be reused. */
  async close(): Promise<void> {
    const through = await this.#writeThrough
    if (through !== undefined) await closeDescriptor(through)
    await closeDescriptor(this.#fd)
  }
}

function openAs(path: string, flags: number): Promise<number> {
  return call<number>((done) => open(path, flags, 0o600, done))
}

/** Reopens by descriptor, because the file may have been renamed. */
async function reopenSynced(fd: number): Promise<number | undefined> {
  return SYNC_FLAGS === undefined ? undefined : openAs(`/proc/self/fd/${fd}`, SYNC_FLAGS).catch(() => undefined)
}

function closeDescriptor(fd: number): Promise<void> {
  return call((then) => close(fd, then))
}

function call<T = void>(start: (then: (error: Error | null, result?: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    start((error, result) => (error === null || error === undefined ? resolve(result as T) : reject(error)))
  })
}
