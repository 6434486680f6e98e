/** Writes that a node has made before it had the contents of the map. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_KEYS } from '../../../protocols/gossip/constants.ts'
import type { Cell } from '../../../protocols/gossip/messages.ts'
import type { ObservedRemoveMap } from './observed-remove-map.ts'

interface EarlyWrite {
  readonly time: number
  /** Undefined for a deletion. */
  readonly cell: Cell | undefined
}

/**
 * A write replaces only the cells that its replica holds. An early deletion would therefore do nothing, and an early
 * write would leave the old value as its rival. This list names the cells that they replace once those have arrived.
 */
export class EarlyWrites {
  readonly #map: ObservedRemoveMap
  readonly #writes = new Map<string, EarlyWrite>()
  /** The keys that were read as missing. Beyond `MAX_KEYS`, every key counts as one. */
  readonly #missed = new Set<string>()
  #deletions = 0

  constructor(map: ObservedRemoveMap) {
    this.#map = map
  }

  /** The deletions that have had no effect yet. No peer or disk knows of them. */
  get deletions(): number {
    return this.#deletions
  }

  /** Call before a deletion is applied. Throws `ERR_LIMIT`. */
  deleting(key: string, time: number): void {
    const own = this.#writes.get(key)?.cell
    if (this.#map.liveWrites(key).some((cell) => cell !== own)) this.#set(key, undefined)
    else if (this.#writes.size < 2 * MAX_KEYS || this.#writes.has(key)) this.#set(key, { time, cell: undefined })
    else
      throw new MeshError('ERR_LIMIT', `At most ${2 * MAX_KEYS} keys can change before a map is ready. Await "ready".`)
  }

  missed(key: string): void {
    if (this.#missed.size <= MAX_KEYS) this.#missed.add(key)
  }

  /** Call before a write is applied. A fallback for a missing key would replace the real value, so it throws `ERR_CONFLICT`. */
  writing(key: string): void {
    if (!this.#missed.has(key) && this.#missed.size <= MAX_KEYS) return
    const text = `Key "${key}" was read before the map was ready, so it may have a value that this write would replace. Await "ready" first.`
    throw new MeshError('ERR_CONFLICT', text, { details: { key } })
  }

  wrote(cell: Cell): void {
    this.#set(cell.key, { time: cell.time, cell })
  }

  #set(key: string, write: EarlyWrite | undefined): void {
    this.#deletions += Number(isDeletion(write)) - Number(isDeletion(this.#writes.get(key)))
    if (write === undefined) this.#writes.delete(key)
    else this.#writes.set(key, write)
  }

  /** The written cells that are still live. */
  cells(): Cell[] {
    return [...this.#writes].flatMap(([key, { cell }]) => this.#map.liveWrites(key).filter((live) => live === cell))
  }

  /** Returns the cells to remove after the stored copy has loaded. This node held all of them before it wrote. */
  loaded(): Cell[][] {
    const replaced = this.#replaced(() => true)
    for (const [cell] of replaced) if (isDeletion(this.#writes.get(cell!.key))) this.#set(cell!.key, undefined)
    return replaced
  }

  /** Returns the cells to remove after the fetch: the older ones, and those of clocks that are ahead of `future`. */
  fetched(future: number): Cell[][] {
    const replaced = this.#replaced((cell, time) => cell.time <= time || cell.time > future)
    this.#writes.clear()
    this.#missed.clear()
    this.#deletions = 0
    return replaced
  }

  /** Groups the cells by key. */
  #replaced(isOlder: (cell: Cell, time: number) => boolean): Cell[][] {
    const replaced: Cell[][] = []
    for (const [key, { cell: own, time }] of this.#writes) {
      const live = this.#map.liveWrites(key)
      // A peer has seen this write and replaced it.
      if (own !== undefined && !live.includes(own)) continue
      const cells = live.filter((cell) => cell !== own && isOlder(cell, time))
      if (cells.length > 0) replaced.push(cells)
    }
    return replaced
  }
}

function isDeletion(write: EarlyWrite | undefined): boolean {
  return write !== undefined && write.cell === undefined
}
