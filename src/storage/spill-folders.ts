import { createHash } from 'node:crypto'
import type { Clock, Disk, Timer } from '../base/ports.ts'
import { ChainedSpillQueue } from './chained-spill-queue.ts'
import type { Reserve } from './reserve.ts'
import { type SpillHost, SpillQueue } from './spill-queue.ts'
import type { StorageReport } from './types.ts'

type Closable = Pick<ChainedSpillQueue<unknown>, 'close' | 'discard'>
type AnyHeir = Closable & Pick<ChainedSpillQueue<unknown>, 'inherit'>

/** ms that owners of a name have to come for what they left, before it goes to those that are there. A guess: a node's agents start within. */
const PATIENCE = 10_000

/**
 * Where the queues of a node spill to: one folder for each, named by its owner, so that whoever has the name next, in this life of
 * the node or a later one, finds what was left. Of several owners of one name the first has the first folder again, and so on; what is
 * in a folder that nobody has then goes to one of them.
 */
export class SpillFolders {
  readonly #disk: Disk
  readonly #most: number
  readonly #report: StorageReport
  readonly #clock: Clock
  readonly #reserve: Reserve | undefined
  /** By folder. */
  readonly #open = new Map<string, Closable>()
  /** Folders that their last owner is letting go of. */
  readonly #closing = new Map<string, Promise<void>>()
  /** Of each name, who can take what others have left. */
  readonly #heirs = new Map<string, Set<AnyHeir>>()
  /** Names whose folders are looked through soon. */
  readonly #timers = new Map<string, Timer>()

  /** `most`: bytes that wait in one folder at most. */
  constructor(disk: Disk, most: number, report: StorageReport, clock: Clock, reserve?: Reserve) {
    this.#reserve = reserve
    this.#disk = disk
    this.#most = most
    this.#report = report
    this.#clock = clock
  }

  /** `owner`: texts that name the queue. */
  open<T>(owner: readonly string[], host: SpillHost<T>): ChainedSpillQueue<T> {
    const name = createHash('sha256').update(JSON.stringify(owner)).digest('hex').slice(0, 32)
    let place = 0
    while (this.#open.has(`${name}-${place}`)) place++
    const folder = `${name}-${place}`
    const heir = new ChainedSpillQueue(this.#queue(folder, host), host)
    this.#open.set(folder, heir)
    const heirs = this.#heirs.get(name)
    if (heirs === undefined) this.#heirs.set(name, new Set([heir]))
    else heirs.add(heir)
    this.#lookSoon(name)
    return heir
  }

  #queue<T>(folder: string, host: SpillHost<T>): SpillQueue<T> {
    return new SpillQueue<T>(
      this.#disk.folder(folder),
      this.#most,
      this.#report,
      host,
      this.#closing.get(folder),
      this.#reserve
    )
  }

  /** Whoever opens the folder next has it once it is let go of. `discard`: with nothing left in it. */
  close(queue: Closable, discard = false): void {
    const folders = [...this.#open].filter(([, one]) => one === queue).map(([folder]) => folder)
    if (folders.length === 0) return
    const closing = this.#close(queue, discard)
    for (const folder of folders) this.#release(folder, closing)
    for (const [name, heirs] of this.#heirs) {
      if (!heirs.delete(queue as AnyHeir)) continue
      if (heirs.size > 0) this.#lookSoon(name)
      else this.#heirs.delete(name)
    }
  }

  #release(folder: string, closed: Promise<void>): void {
    this.#open.delete(folder)
    const closing = closed.finally(() => {
      if (this.#closing.get(folder) === closing) this.#closing.delete(folder)
    })
    this.#closing.set(folder, closing)
  }

  async #close(queue: Closable, discard: boolean): Promise<void> {
    if (discard) await queue.discard().catch(() => {})
    await queue.close().catch(() => {})
  }

  #lookSoon(name: string): void {
    this.#timers.get(name)?.cancel()
    const look = (): void => {
      this.#timers.delete(name)
      this.#bequeath(name).catch(() => {})
    }
    this.#timers.set(name, this.#clock.after(PATIENCE, look))
  }

  /** Folders were made in their order, so there is none behind the first that is not there. */
  async #bequeath(name: string): Promise<void> {
    for (let place = 0; ; place++) {
      const folder = `${name}-${place}`
      if (this.#open.has(folder)) continue
      if ((await this.#disk.folder(folder).list()).length === 0) return
      const [heir] = this.#heirs.get(name) ?? []
      if (heir === undefined) return
      if (this.#open.has(folder)) continue
      heir.inherit(
        (host) => this.#queue(folder, host),
        (queue) =>
          this.#release(
            folder,
            queue.close().catch(() => {})
          )
      )
      this.#open.set(folder, heir)
    }
  }

  /** Resolves once every folder is let go of. */
  async closed(): Promise<void> {
    for (const queue of new Set(this.#open.values())) this.close(queue)
    for (const timer of this.#timers.values()) timer.cancel()
    await Promise.all(this.#closing.values())
  }
}
