/** Compares a data folder with its manifest. Start-up, verification, backup and repair all use this check. */

import { posix } from 'node:path'
import type { MeshError } from '../../../protocols/errors.ts'
import { hasChecksum, readCheckedFile } from './checked-file.ts'
import type { FolderFiles, FoundLog } from './folder-files.ts'
import { type Damage, originalOf } from './integrity.ts'
import {
  isLogPath,
  isMarkerPath,
  isSmallPath,
  type LogEntry,
  MANIFEST_PATH,
  type Manifest,
  parseManifest
} from './manifest.ts'

/** An empty file that stands for a listed log file which was deleted while the disk had no room for a new manifest. */
export const DROPPED_SUFFIX = '.dropped'

export interface FolderState {
  /** Undefined if there is none or it is damaged. */
  readonly manifest: Manifest | undefined
  /** The peer that the data belongs to, if that is known. */
  readonly owner: string | undefined
  /** Whether a node has stored anything here. Its identity must then be here too. */
  readonly used: boolean
  /** Files that are missing, foreign or damaged as a whole. The records of a log are not read. */
  readonly damage: readonly Damage[]
  /** Why the folder seems to be a copy, which may be older than what the node had acknowledged. */
  readonly copied: string | undefined
  /** The usable files, as the next manifest must list them. */
  readonly logs: Map<string, LogEntry>
  readonly files: Map<string, boolean>
  /** Files that the node had already given up, or that hold nothing. */
  readonly obsolete: readonly string[]
  /** Log files that were written after the copy was taken. They do not belong to its history. */
  readonly later: readonly string[]
}

type Logs = readonly (readonly [path: string, log: FoundLog])[]

/** Changes nothing. Nothing may write to the folder meanwhile. Rejects with the disk's own error. */
export async function checkFolder(folder: FolderFiles): Promise<FolderState> {
  const manifest = await readManifest(folder)
  const paths = await folder.list([...(manifest?.logs.keys() ?? []), ...(manifest?.files.keys() ?? [])])
  const found: [string, FoundLog][] = []
  for (const path of paths.filter(isLogPath)) found.push([path, await folder.readLog(path)])
  const check = new FolderCheck(manifest, new Set(paths), found)
  await check.run(folder)
  return check
}

async function readManifest(folder: FolderFiles): Promise<Manifest | undefined> {
  try {
    const bytes = await readCheckedFile(...folder.locate(MANIFEST_PATH))
    return bytes && parseManifest(bytes, folder.describe(MANIFEST_PATH))
  } catch (error) {
    if ((error as MeshError).code !== 'ERR_CORRUPT') throw error
    return undefined
  }
}

class FolderCheck implements FolderState {
  readonly manifest: Manifest | undefined
  readonly damage: Damage[] = []
  readonly logs = new Map<string, LogEntry>()
  readonly files = new Map<string, boolean>()
  readonly obsolete: string[]
  readonly later: string[] = []
  copied: string | undefined
  readonly #paths: ReadonlySet<string>
  readonly #found: Logs
  /** The newest listed file of each log, by folder. */
  readonly #newestListed = new Map<string, string>()
  /** The folders of the logs that a release without a manifest has opened last. Their listing is outdated. */
  readonly #outdated = new Set<string>()

  constructor(manifest: Manifest | undefined, paths: ReadonlySet<string>, found: Logs) {
    this.manifest = manifest
    this.#paths = paths
    this.#found = found
    this.obsolete = [...paths].filter((path) => path.endsWith(`.log${DROPPED_SUFFIX}`))
    for (const path of [...(manifest?.logs.keys() ?? [])].sort()) this.#newestListed.set(posix.dirname(path), path)
    // Such a release begins an unstamped file whenever it opens a log, before it deletes any.
    const readable = found.filter(([, { first }]) => first > 0)
    for (const [log, [path, { first, stamp }]] of new Map(readable.map((one) => [posix.dirname(one[0]), one]))) {
      const listed = manifest?.logs.get(this.#newestListed.get(log) ?? '')
      if (stamp === 0 && this.#isNewer(path) && first >= (listed?.first ?? 0)) this.#outdated.add(log)
    }
  }

  get owner(): string | undefined {
    return (!this.#outdated.has('store') && this.manifest?.peer) || undefined
  }

  get used(): boolean {
    const hasLogs = this.#found.some(([, { first }]) => first > 0)
    return hasLogs || this.#paths.has(MANIFEST_PATH) || [...this.#paths].some(isMarkerPath)
  }

  async run(folder: FolderFiles): Promise<void> {
    const { manifest } = this
    if (manifest === undefined) this.#withoutManifest()
    else {
      const [groups, name] = folder.locate(MANIFEST_PATH)
      if (differ(manifest.createdAt, await groups.createdAt?.(name))) this.copied = `${MANIFEST_PATH} is a copy`
      this.#findMissing(manifest)
      this.#compareLogs(manifest)
    }
    for (const path of this.#paths) if (isSmallPath(path)) await this.#checkSmallFile(folder, path)
  }

  #withoutManifest(): void {
    for (const [path, log] of this.#found) this.#keep(path, log)
    const stamped = this.#found.some(([, { stamp }]) => stamp !== 0)
    if (this.#paths.has(MANIFEST_PATH)) this.#report(MANIFEST_PATH)
    else if (stamped && !this.#outdated.has('store')) this.#report(MANIFEST_PATH, 'missing')
    // The store's own log is the first thing that a node creates.
    if (this.used && !this.#found.some(([path]) => posix.dirname(path) === 'store')) this.#report('store', 'missing')
  }

  #findMissing({ logs, files }: Manifest): void {
    for (const path of [...logs.keys()].sort()) {
      const accounted = this.#paths.has(path) || this.#paths.has(path + DROPPED_SUFFIX)
      if (!accounted && !this.#outdated.has(posix.dirname(path))) this.#report(path, 'missing')
    }
    for (const path of files.keys()) {
      const repaired = this.#outdated.size > 0 && this.#paths.has(originalOf(path))
      if (!this.#paths.has(path) && !repaired) this.#report(path, 'missing')
    }
  }

  #compareLogs(manifest: Manifest): void {
    const incomplete = this.damage.length > 0
    const unlisted: [string, FoundLog][] = []
    for (const [path, log] of this.#found) {
      const listed = manifest.logs.get(path)
      if (listed !== undefined) this.#compareLog(path, log, listed)
      else if (log.stamp !== 0 && log.stamp !== manifest.stamp) this.#report(path, 'foreign')
      else if (this.#outdated.has(posix.dirname(path))) this.#keep(path, log)
      else unlisted.push([path, log])
    }
    // A file is listed before it gets its first record, so a crash leaves only empty files unlisted.
    const written = unlisted.find(([path, log]) => this.#isNewer(path) && log.stamp !== 0 && !log.isEmpty)
    if (written !== undefined) this.copied ??= `${written[0]} is newer than the manifest`
    for (const [path, log] of unlisted) {
      if (!this.#isNewer(path)) this.obsolete.push(path)
      // If listed files are missing, the manifest alone may be old. A repair must then keep the newer files.
      else if (this.copied !== undefined && !incomplete) (log.isEmpty ? this.obsolete : this.later).push(path)
      else if (log.first > 0 && log.stamp === 0) this.#report(path, 'foreign')
      else this.#keep(path, log)
    }
  }

  #compareLog(path: string, log: FoundLog, listed: LogEntry): void {
    if (log.first > 0 && listed.first > 0 && (log.first !== listed.first || log.stamp !== listed.stamp)) {
      this.#report(path, 'foreign')
      return
    }
    if (differ(listed.createdAt, log.createdAt)) this.copied ??= `${path} is a copy`
    // The log would take a truncated end for an interrupted write. In older files it finds the loss by itself.
    if (log.size < (listed.syncedBytes ?? 0) && path === this.#newestListed.get(posix.dirname(path))) {
      this.copied ??= `${path} has ${log.size} of its ${listed.syncedBytes} bytes`
    }
    this.#keep(path, log)
  }

  /** A file that has lost its checksum was truncated, unless version 0.1.0 has replaced it. */
  async #checkSmallFile(folder: FolderFiles, path: string): Promise<void> {
    const checked = await hasChecksum(...folder.locate(path))
    if (!checked && this.manifest?.files.get(path) && !this.#outdated.has('store')) this.#report(path)
    else this.files.set(path, checked)
  }

  #isNewer(path: string): boolean {
    return path > (this.#newestListed.get(posix.dirname(path)) ?? '')
  }

  #keep(path: string, { first, stamp, createdAt }: FoundLog): void {
    this.logs.set(path, { first, stamp, createdAt })
  }

  #report(file: string, reason?: Damage['reason']): void {
    this.damage.push({ file, offset: 0, bytes: 0, keys: [], ...(reason && { reason }) })
  }
}

function differ(recorded: number | undefined, actual: number | undefined): boolean {
  return recorded !== undefined && actual !== undefined && recorded !== actual
}
