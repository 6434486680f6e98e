import { closeSync, fstatSync, openSync, read, readdirSync, statSync } from 'node:fs'
import { join, posix } from 'node:path'
import { setImmediate as nextIteration } from 'node:timers/promises'
import { promisify } from 'node:util'
import { MeshError } from '../../../protocols/errors.ts'
import type { Disk, DiskFile } from '../../base/ports.ts'
import { FileDisk } from '../file-disk.ts'
import { isDisposable } from '../folder/integrity.ts'
import { isSegmentName } from '../log/segment.ts'

const MAX_ATTEMPTS = 100
const readAt = promisify(read)

interface PinnedFile {
  readonly fd: number
  readonly inode: number
  readonly createdAt: number
  size: number
}

/**
 * A read-only, point-in-time view of a data folder that a node may be writing to, in this process or another.
 *
 * A node only appends to its files, replaces them by renaming, or deletes them. An open descriptor and a length
 * therefore preserve a file's content. The names and lengths are collected until two consecutive passes agree, so
 * they all held at one instant. The view is what `kill -9` would have left at that instant.
 */
export class FolderSnapshot implements Disposable {
  readonly #root: string
  readonly #files = new Map<string, PinnedFile>()
  /** Called with the length of each read. */
  onRead: (bytes: number) => void = () => {}

  private constructor(root: string) {
    this.#root = root
  }

  /** @param entries The files and folders of `root` to include. */
  static async take(root: string, entries: readonly string[]): Promise<FolderSnapshot> {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const snapshot = new FolderSnapshot(root)
      let pinned = false
      try {
        pinned = snapshot.#pin(entries)
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
      } finally {
        if (!pinned) snapshot[Symbol.dispose]()
      }
      if (pinned) return snapshot
      await nextIteration()
    }
    throw changed(root)
  }

  /** Relative paths with forward slashes, sorted. */
  get paths(): string[] {
    return [...this.#files.keys()]
  }

  get bytes(): number {
    return [...this.#files.values()].reduce((sum, { size }) => sum + size, 0)
  }

  /** Leaves a file out of the snapshot. */
  omit(path: string): void {
    closeSync(this.#files.get(path)!.fd)
    this.#files.delete(path)
  }

  /** The snapshot behind the `Disk` port. `open` also takes paths. */
  disk(prefix = ''): Disk {
    const below = this.paths.filter((path) => path.startsWith(prefix)).map((path) => path.slice(prefix.length))
    return {
      path: join(this.#root, prefix, '.'),
      list: async () => below.filter((path) => !path.includes('/')),
      folders: async () => [...new Set(below.filter((path) => path.includes('/')).map((path) => path.split('/')[0]!))],
      folder: (name) => this.disk(`${prefix}${name}/`),
      createdAt: async (name) =>
        (await new FileDisk(join(this.#root, prefix)).createdAt(name)) && this.#files.get(prefix + name)?.createdAt,
      open: async (name) => this.#open(prefix + name),
      remove: readOnly,
      rename: readOnly,
      sync: readOnly
    }
  }

  [Symbol.dispose](): void {
    for (const { fd } of this.#files.values()) closeSync(fd)
    this.#files.clear()
  }

  /** Synchronous, to keep the passes close together. Returns false if the folder changed meanwhile. */
  #pin(entries: readonly string[]): boolean {
    const growing = new Map<string, PinnedFile>()
    for (const [path] of this.#list(entries)) {
      const fd = openSync(join(this.#root, path), 'r')
      const { ino: inode, size, birthtimeMs } = fstatSync(fd)
      const file = { fd, inode, size, createdAt: Math.floor(birthtimeMs) }
      this.#files.set(path, file)
      // Only the newest segment of each log grows.
      if (isSegmentName(posix.basename(path))) growing.set(posix.dirname(path), file)
    }
    if (!settleSizes([...growing.values()])) return false
    const again = [...this.#list(entries)]
    return again.length === this.#files.size && again.every(([path, inode]) => this.#files.get(path)?.inode === inode)
  }

  *#list(paths: readonly string[]): Generator<[path: string, inode: number]> {
    for (const path of paths.toSorted()) {
      const full = join(this.#root, path)
      const stats = statSync(full, { throwIfNoEntry: false })
      if (stats?.isDirectory()) yield* this.#list(readdirSync(full).map((name) => `${path}/${name}`))
      else if (stats?.isFile() && !isDisposable(posix.basename(path))) yield [path, stats.ino]
    }
  }

  #open(path: string): DiskFile {
    const { fd, size } = this.#files.get(path)!
    const readRange = async (at: number, length: number): Promise<Uint8Array> => {
      const bytes = Buffer.allocUnsafe(Math.max(0, Math.min(length, size - at)))
      for (let done = 0; done < bytes.length; ) {
        const { bytesRead } = await readAt(fd, bytes, done, bytes.length - done, at + done)
        // The node has cut off a write that failed.
        if (bytesRead === 0) throw changed(join(this.#root, path))
        done += bytesRead
      }
      this.onRead(bytes.length)
      return bytes
    }
    return { size, read: readRange, close: async () => {}, write: readOnly, truncate: readOnly, sync: readOnly }
  }
}

/** Updates the sizes until one pass changes none. */
function settleSizes(files: readonly PinnedFile[]): boolean {
  for (let pass = 0; pass < MAX_ATTEMPTS; pass++) {
    const before = files.map(({ size }) => size)
    for (const file of files) file.size = fstatSync(file.fd).size
    if (files.every(({ size }, i) => size === before[i])) return true
  }
  return false
}

function readOnly(): Promise<never> {
  return Promise.reject(new MeshError('ERR_STORAGE', 'A snapshot is read-only.', { details: { reason: 'EROFS' } }))
}

function changed(path: string): MeshError {
  return new MeshError('ERR_STORAGE', `${path} changed while it was being read. Try again, or stop the node first.`)
}
