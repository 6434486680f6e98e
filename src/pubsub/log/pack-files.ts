/** Stores a compacted log beside the segments of its publication log. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { Disk } from '../../base/ports.ts'
import { pathOf, storageError } from '../../storage/errors.ts'
import { readCheckedFile, writeCheckedFile } from '../../storage/folder/checked-file.ts'
import type { StorageReport } from '../../storage/types.ts'
import type { PackEntry } from './core/compacted-log.ts'
import { decodePack, decodePackIndex, encodePack, encodePackIndex, type PackIndex } from './pack-codec.ts'

const INDEX = 'compacted'
const PACK = /^(\d+)\.pack(?:\.new)?$/

/** Invariant: a pack is durable before the index lists it. */
export class PackFiles {
  readonly #disk: Disk
  readonly #report: StorageReport

  constructor(disk: Disk, report: StorageReport) {
    this.#disk = disk
    this.#report = report
  }

  async readIndex(): Promise<PackIndex | undefined> {
    const index = await this.#read(INDEX, decodePackIndex)
    if (index === undefined && (await this.#disk.list()).includes(INDEX)) this.#reportLost(INDEX)
    return index
  }

  writeIndex(index: PackIndex): Promise<void> {
    return writeCheckedFile(this.#disk, INDEX, encodePackIndex(index))
  }

  async removeIndex(): Promise<void> {
    await this.#disk.remove(INDEX)
    await this.#disk.sync()
  }

  /** Returns undefined if the file is missing or damaged. Rejects with `ERR_STORAGE`. */
  async read({ id, last }: PackIndex['packs'][number]): Promise<PackEntry[] | undefined> {
    const entries = await this.#read(`${id}.pack`, decodePack)
    return entries?.at(-1)?.sequence === last ? entries : undefined
  }

  write(id: number, entries: readonly PackEntry[]): Promise<void> {
    return writeCheckedFile(this.#disk, `${id}.pack`, encodePack(entries))
  }

  async removeExcept(packs: PackIndex['packs']): Promise<void> {
    const kept = new Set(packs.map(({ id }) => id))
    for (const name of await this.#disk.list()) {
      const id = PACK.exec(name)?.[1]
      if (id !== undefined && !kept.has(Number(id))) await this.#disk.remove(name)
    }
  }

  reportLost(id: number): void {
    this.#reportLost(`${id}.pack`)
  }

  #reportLost(file: string): void {
    const message = `${pathOf(this.#disk, file)} is missing or damaged. Subscribers that are behind may get ERR_GAP.`
    this.#report({ kind: 'storage-damaged', file, offset: 0, bytes: 0, message })
  }

  async #read<T>(name: string, decode: (bytes: Uint8Array) => T): Promise<T | undefined> {
    try {
      const bytes = await readCheckedFile(this.#disk, name)
      return bytes && decode(bytes)
    } catch (error) {
      const { code } = error as MeshError
      if (code === 'ERR_CORRUPT' || code === 'ERR_MALFORMED') return undefined
      throw storageError(`${pathOf(this.#disk, name)} cannot be read`, error)
    }
  }
}
