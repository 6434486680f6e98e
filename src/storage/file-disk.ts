import { close, constants, type Dirent, fdatasync, fstatSync, ftruncate, open, read, write } from 'node:fs'
import { open as openHandle, readdir, rename, unlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Disk, DiskFile } from '../base/ports.ts'
import { makeFolder } from '../system/folder.ts'

/** Reading and writing, made where it is not there. Not 'a+': appending ignores where to write. */
const FLAGS = constants.O_RDWR | constants.O_CREAT

/**
 * Each write is on disk when it returns. Linux alone: macOS's flag stops at the drive's own memory, which `fdatasync` as
 * libuv calls it does not, and Windows has none.
 */
const THROUGH = process.platform === 'linux' ? constants.O_RDWR | constants.O_DSYNC : undefined

/** A folder of the operating system's, made when the first file is opened in it. */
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

  async open(name: string): Promise<DiskFile> {
    await this.#make()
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

  async #make(): Promise<void> {
    // Each folder made is a name in the one above it.
    for (const made of await makeFolder(this.path)) await syncFolder(dirname(made))
  }
}

async function syncFolder(path: string): Promise<void> {
  const folder = await openHandle(path, 'r')
  try {
    await folder.sync()
  } finally {
    await folder.close()
  }
}

/** By callbacks: a FileHandle's promises cost several microseconds a call, which every group of records would pay. */
class OpenFile implements DiskFile {
  readonly #fd: number
  /** The same file for writing through, from the first time on; undefined where the system has no such thing. */
  #through: Promise<number | undefined> | undefined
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

  /** One errand of the thread pool where `write` and `sync` are two: a third of the time of a small group (measured). */
  async writeThrough(bytes: Uint8Array, at: number): Promise<void> {
    this.#through ??= again(this.#fd)
    const through = await this.#through
    await this.#write(through ?? this.#fd, bytes, at)
    if (through === undefined) await this.sync()
  }

  async #write(fd: number, bytes: Uint8Array, at: number): Promise<void> {
    for (let done = 0; done < bytes.length; ) {
      // Fewer than asked for are written where the disk is about to be full.
      done += await call<number>((then) => write(fd, bytes, done, bytes.length - done, at + done, then))
      this.#size = Math.max(this.#size, at + done)
    }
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

  /** Last of all calls: the number that stands for the file may soon be another's. */
  async close(): Promise<void> {
    const through = await this.#through
    if (through !== undefined) await closeNumber(through)
    await closeNumber(this.#fd)
  }
}

function openAs(path: string, flags: number): Promise<number> {
  return call<number>((done) => open(path, flags, 0o600, done))
}

/** By its number, because its name may have changed since. */
async function again(fd: number): Promise<number | undefined> {
  return THROUGH === undefined ? undefined : openAs(`/proc/self/fd/${fd}`, THROUGH).catch(() => undefined)
}

function closeNumber(fd: number): Promise<void> {
  return call((then) => close(fd, then))
}

function call<T = void>(start: (then: (error: Error | null, result?: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    start((error, result) => (error === null || error === undefined ? resolve(result as T) : reject(error)))
  })
}
