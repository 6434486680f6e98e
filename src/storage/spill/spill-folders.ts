/** Assigns a folder to each spill queue, and reassigns abandoned folders. */

import { createHash } from 'node:crypto'
import type { Disk, Timer } from '../../base/ports.ts'
import { ChainedSpillQueue } from './chained-spill-queue.ts'
import { type SpillComponents, type SpillHost, SpillQueue } from './spill-queue.ts'

type Closable = Pick<ChainedSpillQueue<unknown>, 'close' | 'discard'>
type OpenQueue = Closable & Pick<ChainedSpillQueue<unknown>, 'inherit'>

/** Time for owners to reopen their folders, as after a restart, before another owner of the name inherits them. */
const REASSIGN_DELAY_MS = 10_000

/**
 * Folders are named after their owner, so the next owner of a name finds the remaining items, even after a restart.
 * Owners that share a name get numbered folders in opening order. One of them inherits any folder left unclaimed.
 */
export class SpillFolders {
  readonly #disk: Disk
  readonly #components: SpillComponents
  /** By folder. */
  readonly #open = new Map<string, Closable>()
  /** Folders that their previous owner is still closing. */
  readonly #closing = new Map<string, Promise<void>>()
  /** The open queues of each name, which can inherit folders. */
  readonly #openQueues = new Map<string, Set<OpenQueue>>()
  /** Pending scans for abandoned folders, by name. */
  readonly #timers = new Map<string, Timer>()

  constructor(disk: Disk, components: SpillComponents) {
    this.#disk = disk
    this.#components = components
  }

  /** `owner` holds the parts of the queue's name. */
  open<T>(owner: readonly string[], host: SpillHost<T>): ChainedSpillQueue<T> {
    const name = createHash('sha256').update(JSON.stringify(owner)).digest('hex').slice(0, 32)
    let place = 0
    while (this.#open.has(`${name}-${place}`)) place++
    const folder = `${name}-${place}`
    const chained = new ChainedSpillQueue(this.#queue(folder, host), host)
    this.#open.set(folder, chained)
    const openQueues = this.#openQueues.get(name)
    if (openQueues === undefined) this.#openQueues.set(name, new Set([chained]))
    else openQueues.add(chained)
    this.#scheduleReassign(name)
    return chained
  }

  #queue<T>(folder: string, host: SpillHost<T>): SpillQueue<T> {
    return new SpillQueue<T>(this.#disk.folder(folder), this.#components, host, this.#closing.get(folder))
  }

  /** Closes a queue and frees its folders for the next owner. `discard` drops the remaining items. */
  close(queue: Closable, discard = false): void {
    const folders = [...this.#open].filter(([, one]) => one === queue).map(([folder]) => folder)
    if (folders.length === 0) return
    const closing = this.#close(queue, discard)
    for (const folder of folders) this.#release(folder, closing)
    for (const [name, openQueues] of this.#openQueues) {
      if (!openQueues.delete(queue as OpenQueue)) continue
      if (openQueues.size > 0) this.#scheduleReassign(name)
      else this.#openQueues.delete(name)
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

  #scheduleReassign(name: string): void {
    this.#timers.get(name)?.cancel()
    const check = (): void => {
      this.#timers.delete(name)
      this.#reassign(name).catch(() => {
        if (this.#openQueues.has(name)) this.#scheduleReassign(name)
      })
    }
    this.#timers.set(name, this.#components.clock.after(REASSIGN_DELAY_MS, check))
  }

  /**
   * Reassigns a name's abandoned folders. They are numbered consecutively, so the scan stops at the first missing one.
   */
  async #reassign(name: string): Promise<void> {
    for (let place = 0; ; place++) {
      const folder = `${name}-${place}`
      if (this.#open.has(folder)) continue
      if ((await this.#disk.folder(folder).list()).length === 0) return
      const [chained] = this.#openQueues.get(name) ?? []
      if (chained === undefined) return
      if (this.#open.has(folder)) continue
      chained.inherit(
        (host) => this.#queue(folder, host),
        (queue) =>
          this.#release(
            folder,
            queue.close().catch(() => {})
          )
      )
      this.#open.set(folder, chained)
    }
  }

  /** Closes all queues and waits for them. */
  async closed(): Promise<void> {
    for (const queue of new Set(this.#open.values())) this.close(queue)
    for (const timer of this.#timers.values()) timer.cancel()
    await Promise.all(this.#closing.values())
  }
}
