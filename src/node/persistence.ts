import { MeshError } from '../../protocols/errors.ts'
import { LocalStateBackend } from '../agent/state-backend.ts'
import { checkWait } from '../messaging/options.ts'
import { createMemoryStore } from '../storage/memory-store.ts'
import { Reserve } from '../storage/reserve.ts'
import { SpillFolders } from '../storage/spill-folders.ts'
import { openStore } from '../storage/store.ts'
import type { BackupResult, DataOptions, Store } from '../storage/types.ts'
import type { NodeEventBody } from './events.ts'
import type { Platform } from './platform.ts'

/**
 * Owns the node's store and spill folders. `open()` replaces the in-memory store if there is a disk, so do not keep a
 * reference to the store before then.
 */
export class NodeStorage {
  readonly #platform: Platform
  readonly #spillBytes: number
  readonly #emit: (event: NodeEventBody) => void
  #claimed: AsyncDisposable | undefined
  #store: Store = createMemoryStore()
  #reserve: Reserve | undefined
  #spills: SpillFolders | undefined
  /** Created when the first agent registers. */
  #state: LocalStateBackend | undefined

  constructor(platform: Platform, spillBytes: number, emit: (event: NodeEventBody) => void) {
    this.#platform = platform
    this.#spillBytes = spillBytes
    this.#emit = emit
  }

  get store(): Store {
    return this.#store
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

  /** Rejects with `ERR_CONFIG` if another process is using the folder, or with `ERR_STORAGE`. */
  async open(): Promise<void> {
    const { disk, claim, clock } = this.#platform
    this.#claimed = await claim?.()
    if (disk === undefined) return
    const reserve = (this.#reserve = new Reserve(disk))
    await reserve.open()
    this.#store = await openStore(disk, { report: this.#emit, reserve })
    this.#spills = new SpillFolders(disk.folder('spill'), this.#spillBytes, this.#emit, clock, reserve)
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

  async close(): Promise<void> {
    await this.#spills?.closed()
    await this.#store.close()
    await this.#reserve?.close()
    await this.#claimed?.[Symbol.asyncDispose]()
  }
}
