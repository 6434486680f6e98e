/** Completes the prefix index after a snapshot without one, such as one of 0.4.0 or earlier. */

import { decodeCommand } from '../../../protocols/replicated-jobs/command-codec.ts'
import type { Command, SubmittedJob } from '../../../protocols/replicated-jobs/messages.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { PageStore } from '../../consensus/paged/page-store.ts'
import type { JobTable } from '../core/job-table.ts'
import { NONE } from '../core/rows.ts'
import { BLOCK_SLOTS } from './prefix-block.ts'
import type { PrefixIndex } from './prefix-index.ts'

/** The backfill works for this long, and then pauses for as long. */
const SLICE_MS = 3
const RETRY_MS = 1_000

export interface PrefixBackfillComponents {
  readonly clock: Clock
  readonly table: JobTable
  readonly prefixes: PrefixIndex
  readonly pages: PageStore<Command>
}

/** Runs in the background on every member, because any may lead next. It reads local pages, and bypasses their cache. */
export class PrefixBackfill {
  readonly #components: PrefixBackfillComponents
  #timer: Timer | undefined
  /** Monotonic ms. */
  #pauseAt = 0
  #stopped = false

  constructor(components: PrefixBackfillComponents) {
    this.#components = components
  }

  /** Resolves with whether the index lacked any block. After `stop`, it may never settle. */
  async run(): Promise<boolean> {
    const blocks = this.#unknownBlocks()
    if (blocks.size === 0) return false
    await this.#pause(SLICE_MS)
    while (true) {
      for (const [name, rows] of blocks) if (await this.#fill(name, rows).catch(() => false)) blocks.delete(name)
      if (blocks.size === 0) return true
      await this.#pause(RETRY_MS)
    }
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  /** The rows of each block that the index lacks, newest first. */
  #unknownBlocks(): Map<number, number[]> {
    const { table, prefixes } = this.#components
    const { rows } = table
    const blocks = new Map<number, number[]>()
    for (let row = rows.newest; row !== NONE; row = rows.older[row]!) {
      const name = prefixes.blockOf(rows.sequence[row]!)
      if (prefixes.has(name) || rows.hasOnlyId(row)) continue
      if (!blocks.has(name)) blocks.set(name, [])
      blocks.get(name)!.push(row)
    }
    return blocks
  }

  /** Resolves with false if a page must first be copied from another member. Rejects with `ERR_STORAGE`. */
  async #fill(name: number, blockRows: readonly number[]): Promise<boolean> {
    const { table, pages, prefixes } = this.#components
    const { rows } = table
    // During any wait, a job may be evicted and its row used again.
    const isKept = (row: number): boolean =>
      rows.sequence[row] !== 0 && rows.sequence[row]! <= name && !rows.hasOnlyId(row)
    const isAwaited = (page: number): boolean => pages.missing.has(page) && !pages.lost.has(page)
    await this.#pace()
    const byPage = Map.groupBy(blockRows.filter(isKept), (row) => rows.page[row]!)
    if (byPage.keys().some(isAwaited)) return false
    const found = new Map<number, string>()
    for (const [page, pageRows] of byPage) {
      await this.#pace()
      const bytes = await pages.bytes(page)
      if (isAwaited(page)) return false
      if (bytes === undefined) continue
      const { items } = decodeCommand(bytes)
      for (const row of pageRows.filter(isKept)) found.set(row, (items[rows.item[row]!] as SubmittedJob).job.id)
    }
    const ids = new Array<string>(BLOCK_SLOTS).fill('')
    for (const [row, id] of found) if (isKept(row)) ids[prefixes.slotOf(rows.sequence[row]!)] = id
    prefixes.put(name, ids)
    return true
  }

  async #pace(): Promise<void> {
    if (this.#stopped || this.#components.clock.monotonic() >= this.#pauseAt) await this.#pause(SLICE_MS)
  }

  /** Never resolves after `stop`. */
  async #pause(ms: number): Promise<void> {
    const { clock } = this.#components
    await new Promise<void>((resolve) => {
      if (!this.#stopped) this.#timer = clock.after(ms, resolve)
    })
    this.#pauseAt = clock.monotonic() + SLICE_MS
  }
}
