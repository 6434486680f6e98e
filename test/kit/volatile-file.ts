/** A file whose writes stay in this process until they are synced. */

import type { DiskFile } from '../../src/base/ports.ts'

/** A write or a truncation. */
type FileChange = { readonly bytes: Uint8Array; readonly at: number } | { readonly size: number }

export class VolatileFile {
  /** The real file. Undefined until its name is synced. */
  #file: DiskFile | undefined
  /** Unsynced changes, oldest first. */
  #withheld: FileChange[] = []
  /** The number of synced operations that wait for the file's name to be synced. */
  #synced = 0
  #size: number

  constructor(file?: DiskFile) {
    this.#file = file
    this.#size = file?.size ?? 0
  }

  get size(): number {
    return this.#size
  }

  write(bytes: Uint8Array, at: number): void {
    this.#withheld.push({ bytes: Uint8Array.from(bytes), at })
    this.#size = Math.max(this.#size, at + bytes.length)
  }

  truncate(size: number): void {
    this.#withheld.push({ size })
    this.#size = size
  }

  async read(at: number, length: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(Math.max(0, Math.min(length, this.#size - at)))
    bytes.set((await this.#file?.read(at, bytes.length)) ?? [])
    for (const write of this.#withheld) {
      if ('size' in write) {
        bytes.fill(0, Math.max(0, write.size - at))
        continue
      }
      const from = Math.max(at, write.at)
      const to = Math.min(at + bytes.length, write.at + write.bytes.length)
      if (from < to) bytes.set(write.bytes.subarray(from - write.at, to - write.at), from - at)
    }
    return bytes
  }

  async sync(): Promise<void> {
    this.#synced = this.#withheld.length
    await this.#flush()
  }

  /** Simulates a failed sync. Each write is lost with probability 1/2 and is never retried. */
  async failSync(random: () => number): Promise<void> {
    this.#withheld = this.#withheld.filter(() => random() < 0.5)
    await this.sync()
    throw Object.assign(new Error('EIO: the sync was made to fail'), { code: 'EIO' })
  }

  /** Attaches the real file once its name is on disk. */
  async born(file: DiskFile): Promise<void> {
    this.#file = file
    await this.#flush()
  }

  async close(): Promise<void> {
    await this.#file?.close()
  }

  async #flush(): Promise<void> {
    const file = this.#file
    if (file === undefined) return
    const synced = this.#withheld.slice(0, this.#synced)
    for (const change of synced) {
      if ('size' in change) await file.truncate(change.size)
      else await file.write(change.bytes, change.at)
    }
    await file.sync()
    this.#withheld.splice(0, synced.length)
    this.#synced -= synced.length
  }
}
