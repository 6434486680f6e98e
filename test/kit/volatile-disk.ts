/**
 * A real folder that receives only synced writes and directory changes, so that `kill -9` loses what a power failure
 * would.
 */

import type { Disk, DiskFile } from '../../src/base/ports.ts'
import { VolatileFile } from './volatile-file.ts'

export interface DiskFaults {
  /** Fraction of fdatasyncs that fail and lose half of their writes. Default 0. */
  syncFailure?: number
}

type Renaming =
  | { readonly kind: 'made'; readonly name: string; readonly file: VolatileFile }
  | { readonly kind: 'removed'; readonly name: string }
  | { readonly kind: 'renamed'; readonly from: string; readonly to: string }

export class VolatileDisk implements Disk {
  readonly #disk: Disk
  readonly #faults: DiskFaults
  /** The names that this process has opened, and whether each still exists. */
  readonly #files = new Map<string, VolatileFile>()
  /** Names on disk, except those with unsynced changes. */
  #names: Set<string> | undefined
  #unsynced: Renaming[] = []
  /** The open handles of each file. Handles share the real file, which is closed once it has no name and no handle. */
  readonly #handles = new Map<VolatileFile, number>()
  #syncing: Promise<void> = Promise.resolve()

  constructor(disk: Disk, faults: DiskFaults = {}) {
    this.#disk = disk
    this.#faults = faults
  }

  async list(): Promise<string[]> {
    return [...(await this.#known())]
  }

  async folders(): Promise<string[]> {
    return (await this.#disk.folders?.()) ?? []
  }

  async open(name: string): Promise<DiskFile> {
    const names = await this.#known()
    let file = this.#files.get(name)
    if (file === undefined) {
      file = new VolatileFile(names.has(name) ? await this.#disk.open(name) : undefined)
      this.#files.set(name, file)
      if (!names.has(name)) this.#unsynced.push({ kind: 'made', name, file })
      names.add(name)
    }
    return this.#handle(file)
  }

  async remove(name: string): Promise<void> {
    const names = await this.#known()
    if (!names.delete(name)) throw Object.assign(new Error(`ENOENT: ${name}`), { code: 'ENOENT' })
    this.#files.delete(name)
    this.#unsynced.push({ kind: 'removed', name })
  }

  async rename(from: string, to: string): Promise<void> {
    const names = await this.#known()
    names.delete(from)
    names.add(to)
    const file = this.#files.get(from)
    this.#files.delete(from)
    if (file !== undefined) this.#files.set(to, file)
    this.#unsynced.push({ kind: 'renamed', from, to })
  }

  sync(): Promise<void> {
    return (this.#syncing = this.#syncing.then(() => this.#sync()))
  }

  async #sync(): Promise<void> {
    for (const change of this.#unsynced.splice(0)) {
      if (change.kind === 'made') await change.file.born(await this.#disk.open(change.name))
      else if (change.kind === 'removed') await this.#disk.remove(change.name)
      else await this.#disk.rename(change.from, change.to)
      // Apply in order, so that a kill leaves a prefix, as a journal would.
      await this.#disk.sync()
    }
    const named = new Set(this.#files.values())
    for (const [file, handles] of this.#handles) {
      if (handles > 0 || named.has(file) || this.#unsynced.length > 0) continue
      this.#handles.delete(file)
      await file.close()
    }
  }

  folder(name: string): Disk {
    return new VolatileDisk(this.#disk.folder(name), this.#faults)
  }

  #handle(file: VolatileFile): DiskFile {
    const { syncFailure = 0 } = this.#faults
    const count = (change: number): void => void this.#handles.set(file, (this.#handles.get(file) ?? 0) + change)
    count(1)
    return {
      get size() {
        return file.size
      },
      write: async (bytes, at) => file.write(bytes, at),
      read: (at, length) => file.read(at, length),
      truncate: async (size) => file.truncate(size),
      sync: () => (Math.random() < syncFailure ? file.failSync(Math.random) : file.sync()),
      close: async () => count(-1)
    }
  }

  async #known(): Promise<Set<string>> {
    this.#names ??= new Set(await this.#disk.list())
    return this.#names
  }
}
