import { posix } from 'node:path'
import type { Disk } from '../../base/ports.ts'
import { pathOf } from '../errors.ts'
import { FORMAT, HEADER_BYTES, readSegmentHeader } from '../log/record.ts'
import type { LogEntry } from './manifest.ts'

/** A log file as it is on the disk. */
export interface FoundLog extends LogEntry {
  readonly size: number
  readonly isEmpty: boolean
}

/** Addresses the files of a data folder by the paths that its manifest uses: `store/…` and `groups/…`. */
export class FolderFiles {
  readonly #folders = new Map<string, Disk>()

  constructor(store: Disk, groups: Disk) {
    this.#folders.set('store', store).set('groups', groups)
  }

  /** @param root A folder that contains `store` and `groups`. */
  static in(root: Disk): FolderFiles {
    return new FolderFiles(root.folder('store'), root.folder('groups'))
  }

  folder(path: string): Disk {
    let disk = this.#folders.get(path)
    if (disk === undefined) {
      disk = this.folder(posix.dirname(path)).folder(posix.basename(path))
      this.#folders.set(path, disk)
    }
    return disk
  }

  locate(path: string): [folder: Disk, name: string] {
    return [this.folder(posix.dirname(path)), posix.basename(path)]
  }

  /** A file's name for messages. */
  describe(path: string): string {
    return path === 'store' ? this.folder(path).path || path : pathOf(...this.locate(path))
  }

  /** All paths, sorted. The folders of `expected` are read even if the disk cannot list its subfolders. */
  async list(expected: Iterable<string> = []): Promise<string[]> {
    const folders = new Set(['store', 'groups', ...Array.from(expected, (path) => posix.dirname(path))])
    const paths: string[] = []
    for (const folder of folders) {
      const disk = this.folder(folder)
      for (const name of await disk.list()) paths.push(`${folder}/${name}`)
      for (const name of (await disk.folders?.()) ?? []) folders.add(`${folder}/${name}`)
    }
    return paths.sort()
  }

  /** Reads the header of a log file, which must exist. */
  async readLog(path: string): Promise<FoundLog> {
    const [disk, name] = this.locate(path)
    const file = await disk.open(name)
    const { size } = file
    const header = readSegmentHeader(Buffer.from(await file.read(0, HEADER_BYTES).finally(() => file.close())))
    // Opening the log reports a header that is damaged or too new.
    const { first, stamp } = header !== undefined && header.format <= FORMAT ? header : { first: 0, stamp: 0 }
    return { first, stamp, createdAt: await disk.createdAt?.(name), size, isEmpty: size <= HEADER_BYTES }
  }
}
