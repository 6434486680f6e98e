/** The state machine of the jobs group, as Raft sees it. */

import { decodeCommand } from '../../../protocols/replicated-jobs/command-codec.ts'
import type { Command, SubmittedJob, Update } from '../../../protocols/replicated-jobs/messages.ts'
import type { PageFormat } from '../../consensus/paged/page-store.ts'
import { PagedState, type PagedStateComponents } from '../../consensus/paged/paged-state.ts'
import { JobTable } from '../core/job-table.ts'
import { decodeTable, encodeTable } from './table-snapshot.ts'

/** What the pages say about a job. */
export interface StoredJob extends SubmittedJob {
  readonly submittedAt: number
  readonly update: Update | undefined
  readonly updatedAt: number | undefined
}

/** With fewer unfinished jobs, the leader is about to read what it applies. */
const SHORT_BACKLOG = 8_192

/** The estimated memory of one decoded job or update. */
const ITEM_BYTES = 320

const FORMAT: PageFormat<Command> = {
  prefix: 'jobs/page/',
  subject: 'replicated jobs',
  decode: decodeCommand,
  overhead: ({ items }) => ITEM_BYTES * (items.length + 1)
}

/** Applies commands to the job table, and reads jobs from their pages. */
export class JobState extends PagedState<Command> {
  /** Replaced by `restore`. */
  table = new JobTable()

  constructor(components: PagedStateComponents) {
    super(FORMAT, components)
    this.table.onReleased = this.#release
  }

  readonly #release = (page: number): void => this.pages.release(page)

  protected execute(command: Command, index: number): Uint8Array {
    return this.table.apply(command, index)
  }

  protected needs(page: number): boolean {
    return this.table.pages.has(page)
  }

  protected neededPages(): Iterable<number> {
    return this.table.pages.keys()
  }

  protected readsSoon(): boolean {
    return this.table.observer !== undefined && this.table.backlog < SHORT_BACKLOG
  }

  protected encodeSnapshot(fragments: readonly Uint8Array[]): Uint8Array {
    return encodeTable({ table: this.table, fragments })
  }

  protected loadSnapshot(bytes: Uint8Array): readonly Uint8Array[] {
    const { table, fragments } = decodeTable(bytes)
    table.onReleased = this.#release
    this.table = table
    return fragments
  }

  /** Reads a job if that needs no waiting. */
  peek(row: number): StoredJob | undefined {
    const { page, item, updatePage, updateItem } = this.table.rows
    const submitted = this.pages.peek(page[row]!)
    const updated = updatePage[row] === 0 ? undefined : this.pages.peek(updatePage[row]!)
    if (submitted === undefined || (updated === undefined && updatePage[row] !== 0)) return undefined
    return storedJob(submitted, item[row]!, updated, updateItem[row]!)
  }

  /**
   * Reads a job and passes it to `use`, which sees the table in the same state. Resolves with undefined if the job has
   * been evicted meanwhile. Rejects with `ERR_STORAGE`.
   */
  async read<T>(row: number, use: (job: StoredJob) => T): Promise<T | undefined> {
    const { table } = this
    const { rows } = table
    const sequence = rows.sequence[row]
    const exists = (): boolean => this.table === table && sequence !== 0 && rows.sequence[row] === sequence
    while (exists()) {
      const [updatePage, updateItem] = [rows.updatePage[row]!, rows.updateItem[row]!]
      const isCurrent = (): boolean =>
        exists() && rows.updatePage[row] === updatePage && rows.updateItem[row] === updateItem
      const reads = [this.pages.read(rows.page[row]!), updatePage === 0 ? undefined : this.pages.read(updatePage)]
      const [submitted, updated] = await Promise.all(reads).catch((error: unknown) => {
        if (isCurrent()) throw error
        return []
      })
      if (isCurrent()) return use(storedJob(submitted!, rows.item[row]!, updated, updateItem))
    }
    return undefined
  }
}

function storedJob(submitted: Command, item: number, updated: Command | undefined, updateItem: number): StoredJob {
  const { kind, owner, zone, attributes, job } = submitted.items[item] as SubmittedJob
  const update = updated?.items[updateItem] as Update | undefined
  return { kind, owner, zone, attributes, job, submittedAt: submitted.time, update, updatedAt: updated?.time }
}
