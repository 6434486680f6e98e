import { MeshError } from '../../protocols/errors.ts'
import { LocalStateBackend } from '../agent/state/state-backend.ts'
import type { Disk } from '../base/ports.ts'
import { markRestored } from '../consensus/replica/store/restore-marker.ts'
import { checkWait } from '../messaging/options/options.ts'
import { FolderFiles } from '../storage/folder/folder-files.ts'
import { type OpenFolder, openFolder } from '../storage/folder/open-folder.ts'
import { SpillFolders } from '../storage/spill/spill-folders.ts'
import { createMemoryStore } from '../storage/store/memory-store.ts'
import type { BackupResult, DataOptions, Store } from '../storage/types.ts'
import type { NodeEventBody } from './events.ts'
import type { Platform } from './platform.ts'

/**
 * Owns the node's store and spill folders. `open()` replaces the in-memory store if there is a disk, so do not keep a
 * reference to the store before then.
 */
export class NodeStorage {
  /** The folder for the markers of consensus groups. Undefined without a disk. */
  readonly marks: Disk | undefined
  readonly #platform: Platform
  readonly #spillBytes: number
  readonly #emit: (event: NodeEventBody) => void
  #claimed: AsyncDisposable | undefined
  #store: Store
  #folder: OpenFolder | undefined
  #spills: SpillFolders | undefined
  /** Created when the first agent registers. */
  #state: LocalStateBackend | undefined

  constructor(platform: Platform, spillBytes: number, emit: (event: NodeEventBody) => void) {
    this.#platform = platform
    this.#spillBytes = spillBytes
    this.#emit = emit
    this.#store = createMemoryStore(platform.rng)
    const { marks } = platform
    this.marks = marks && forwardingDisk(() => this.#folder?.marks ?? marks)
  }

  get store(): Store {
    return this.#store
  }

  /** The folder for further logs. Undefined without a disk, and until `open()`. */
  get disk(): Disk | undefined {
    return this.#folder?.disk
  }

  /** Undefined without a disk. */
  get spills(): SpillFolders | undefined {
    return this.#spills
  }

  /** The state backend of agents that are not coordinated. */
  get state(): LocalStateBackend {
    this.#state ??= new LocalStateBackend(this.#store, this.#platform.clock)
    return this.#state
  }

  /** Rejects with `ERR_CONFIG` if another process is using the folder, or as `openFolder` does. */
  async open(): Promise<void> {
    const { disk, marks, claim, clock, rng, network } = this.#platform
    this.#claimed = await claim?.()
    if (disk === undefined) return
    const folder = new FolderFiles(disk, marks ?? disk.folder('groups'))
    const opened = await openFolder({ folder, peer: network.host.peer, rng, clock, markRestored, report: this.#emit })
    this.#folder = opened
    this.#store = opened.store
    const spilling = { clock, maxBytes: this.#spillBytes, report: this.#emit, reserve: opened.reserve }
    this.#spills = new SpillFolders(opened.disk.folder('spill'), spilling)
  }

  async backup(path: string, { signal, onProgress, ...others }: DataOptions): Promise<BackupResult> {
    checkWait({ signal })
    const [key] = onProgress === undefined || typeof onProgress === 'function' ? Object.keys(others) : ['onProgress']
    if (key !== undefined) {
      const message = `Invalid option "${key}". \`backup()\` takes \`signal\` and the function \`onProgress\`.`
      throw new MeshError('ERR_CONFIG', message, { details: { key } })
    }
    const { backup } = this.#platform
    if (backup === undefined) throw new MeshError('ERR_NO_DATA_DIR', '`backup()` needs a node with a `dataDir`.')
    // Flush the deferred removals of delivered messages. A closed store or a full disk can be backed up without that.
    await this.#store.sync().catch(() => {})
    return backup(path, { signal, onProgress })
  }

  /** Rejects with `ERR_STORAGE` if the last writes were not stored. The folder is released in any case. */
  async close(): Promise<void> {
    await using _claimed = this.#claimed
    try {
      await this.#spills?.closed()
      await this.#store.sync()
    } finally {
      await (this.#folder ?? this.#store).close()
    }
  }
}

/** A disk that can be handed out before the folder is open. */
function forwardingDisk(current: () => Disk): Disk {
  return {
    path: current().path ?? '',
    list: () => current().list(),
    createdAt: async (name) => current().createdAt?.(name),
    register: async (name) => current().register?.(name),
    retryWithReserve: (error, ...rest) => current().retryWithReserve?.(error, ...rest) ?? Promise.reject(error),
    open: (name) => current().open(name),
    remove: (name) => current().remove(name),
    rename: (from, to) => current().rename(from, to),
    sync: () => current().sync(),
    folder: (name) => current().folder(name)
  }
}
