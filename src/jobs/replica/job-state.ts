/** The state machine of the jobs group, as Raft sees it. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { MeshError, type RemoteErrorShape, toRemoteShape } from '../../../protocols/errors.ts'
import { MAX_SNAPSHOT_BYTES } from '../../../protocols/raft/constants.ts'
import { decodeCommand } from '../../../protocols/replicated-jobs/command-codec.ts'
import { COMMAND_VERSION, RECORD_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type { Command, StateUpdate, SubmittedJob } from '../../../protocols/replicated-jobs/messages.ts'
import type { PageFormat } from '../../consensus/paged/page-store.ts'
import { PagedState, type PagedStateComponents } from '../../consensus/paged/paged-state.ts'
import { ALIAS_PREFIX, aliasOf } from '../core/id-index.ts'
import { type AgentUsage, JobTable } from '../core/job-table.ts'
import { Status } from '../core/rows.ts'
import { MAY_HAVE_COMMITTED } from '../records.ts'
import { PrefixIndex } from './prefix-index.ts'
import { decodeTable, encodeTable, prefixesIn } from './table-snapshot.ts'

/** What the pages say about a job. */
export interface StoredJob extends SubmittedJob {
  readonly submittedAt: number
  readonly update: StateUpdate | undefined
  readonly updatedAt: number | undefined
  /** Set only by `readPartly`. */
  readonly unreadable?: Unreadable
}

/** Why the submission or the latest update could not be read. The table's own facts then stand in for it. */
export interface Unreadable {
  readonly submission: MeshError | undefined
  readonly update: MeshError | undefined
  /** Set if one of the two is lost on every voter, or was evicted. */
  readonly lost: MeshError | undefined
}

/** With fewer unfinished jobs, the leader is about to read what it applies. */
const SHORT_BACKLOG = 8_192

/** The estimated memory of one decoded job or update. */
const ITEM_BYTES = 320

/** The part of `RECORD_OVERHEAD` that a job does not take on disk. */
const UNSTORED_BYTES = RECORD_OVERHEAD - 256

const EVICTED =
  "The job's data and outcome were deleted to make room for newer jobs of its agent (limits.finishedJobBytes, disk " +
  'space). Its id stays taken. To repeat a failed or cancelled job, send it again with rerun: true.'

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
  prefixes: PrefixIndex = (this.table.prefixes = new PrefixIndex())
  /** Called when `table` has been replaced. */
  onRestored: () => void = () => {}
  readonly #upgraded = Promise.withResolvers<void>()

  constructor(components: PagedStateComponents) {
    super(FORMAT, components)
    this.table.onReleased = this.#release
  }

  /** Resolves once the state can take a snapshot. */
  get upgraded(): Promise<void> {
    return this.#upgraded.promise
  }

  get isUpgraded(): boolean {
    return this.table.isCurrent
  }

  /** The snapshot of a recovery replaces the state and the log of every replica, so it can change the version. */
  recover(): void {
    if (!this.table.isCurrent) this.table.upgrade(COMMAND_VERSION, this.table.spending.time)
    this.#upgraded.resolve()
  }

  readonly #release = (page: number): void => this.pages.release(page)

  get pinnedBytes(): number {
    return pinnedBy(this.table) + this.table.stepBytes.total
  }

  pinnedBytesOf(agent: string): number {
    const usage = this.table.agents.get(agent)
    return usage === undefined ? 0 : pinnedBy(usage) + this.table.stepBytes.of(agent)
  }

  get bytes(): number {
    const { bytes, size, ids } = this.table.finished
    return this.pinnedBytes + bytes - UNSTORED_BYTES * (size - ids)
  }

  protected execute(command: Command, index: number): Uint8Array {
    const wasUpgraded = this.isUpgraded
    const results = this.table.apply(command, index)
    if (!wasUpgraded && this.isUpgraded) this.#upgraded.resolve()
    return results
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

  /** The prefix index follows the checksums. It never makes a snapshot too large. */
  protected encodeSnapshot(fragments: readonly Uint8Array[]): Uint8Array {
    const { table } = this
    const indexed = encodeTable({ table, fragments: [...fragments, this.prefixes.encode()] })
    return indexed.length <= MAX_SNAPSHOT_BYTES ? indexed : encodeTable({ table, fragments })
  }

  protected loadSnapshot(bytes: Uint8Array): readonly Uint8Array[] {
    const { table, fragments } = decodeTable(bytes)
    table.onReleased = this.#release
    this.table = table
    this.prefixes = table.prefixes = prefixesIn(fragments, table.sequence) ?? new PrefixIndex(table.sequence)
    return fragments
  }

  override restore(bytes: Uint8Array): void {
    super.restore(bytes)
    if (this.isUpgraded) this.#upgraded.resolve()
    this.onRestored()
  }

  /**
   * Returns a test for the rows that are worth reading in a search by id prefix. An unreadable job may be listed under
   * its alias, and only a read discovers damage, so a search for aliases reads every job.
   */
  candidatesFor(prefix: string): (row: number) => boolean {
    if (prefix === '' || prefix.startsWith(ALIAS_PREFIX)) return () => true
    const { rows } = this.table
    const mayMatch = this.prefixes.search(prefix)
    const matchesAliases = ALIAS_PREFIX.startsWith(prefix)
    return (row) => mayMatch(rows.sequence[row]!) || (matchesAliases && this.pages.missing.has(rows.page[row]!))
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
  read<T>(row: number, use: (job: StoredJob) => T): Promise<T | undefined> {
    return this.readPartly(row, undefined, (job) => {
      if (job.unreadable === undefined) return use(job)
      if (this.table.rows.hasOnlyId(row)) return undefined
      throw job.unreadable.submission ?? job.unreadable.update
    })
  }

  /** Like `read`, but also for a job whose pages cannot be read. `id` is the id by which the row was found. */
  async readPartly<T>(row: number, id: string | undefined, use: (job: StoredJob) => T): Promise<T | undefined> {
    const { table } = this
    const { rows } = table
    const sequence = rows.sequence[row]
    const exists = (): boolean => this.table === table && sequence !== 0 && rows.sequence[row] === sequence
    while (exists()) {
      if (rows.hasOnlyId(row)) {
        const lost = new MeshError('ERR_NO_JOB', EVICTED)
        const job = storedJob(this.#standIn(row, id), 0, undefined, 0)
        return use({ ...job, unreadable: { submission: lost, update: lost, lost } })
      }
      const [updatePage, updateItem] = [rows.updatePage[row]!, rows.updateItem[row]!]
      const isCurrent = (): boolean =>
        exists() && rows.updatePage[row] === updatePage && rows.updateItem[row] === updateItem
      const reads = [this.pages.read(rows.page[row]!), updatePage === 0 ? undefined : this.pages.read(updatePage)]
      const results = await Promise.allSettled(reads)
      if (!isCurrent()) continue
      const [submitted, updated] = results.map((result) => (result.status === 'fulfilled' ? result.value : undefined))
      const [submission, update] = results.map((result) => (result.status === 'rejected' ? result.reason : undefined))
      const command = submitted ?? this.#standIn(row, id ?? (updated?.items[updateItem] as StateUpdate | undefined)?.id)
      const job = storedJob(command, submitted === undefined ? 0 : rows.item[row]!, updated, updateItem)
      if ((submission ?? update) === undefined) return use(job)
      const { lost } = this.pages
      const loss = lost.has(rows.page[row]!) ? submission : lost.has(updatePage) ? update : undefined
      return use({ ...job, unreadable: { submission, update, lost: loss } })
    }
    return undefined
  }

  /** The error in the job's record. */
  errorOf(row: number, { update, unreadable }: StoredJob): RemoteErrorShape | undefined {
    const problem = unreadable?.update ?? (this.table.isFinished(row) ? undefined : unreadable?.submission)
    if (problem !== undefined) return toRemoteShape(problem)
    if (update?.setbacks?.undo !== undefined) return update.setbacks.undo.error
    // The worker of an exactly-once job that was cancelled with its parent was not asked whether it had committed.
    const isInDoubt = this.table.rows.status[row] === Status.cancelled && update?.kind !== 'cancelled'
    return isInDoubt && update?.setbacks?.bound ? MAY_HAVE_COMMITTED : update?.setbacks?.error
  }

  /** A submission without data, source or time. It must never be sent to a worker. */
  #standIn(row: number, id = aliasOf(this.table.rows, row)): Pick<Command, 'time' | 'items'> {
    const flow = this.table.flowOf(row)
    const { name, type } = flow
    const priority = name.slice(0, name.indexOf(' '))
    const attributes = { source: '', type, routing: { target: flow.agent, priority } } as AttributeSet
    const job = { ...NO_VALUE, id, time: 0, delay: 0, at: 0, ttl: undefined, key: undefined, extra: undefined }
    return { time: 0, items: [{ kind: 'job', owner: this.table.ownerOf(row), zone: '', attributes, job }] }
  }
}

function pinnedBy({ backlog, backlogBytes }: Pick<AgentUsage, 'backlog' | 'backlogBytes'>): number {
  return backlogBytes - UNSTORED_BYTES * backlog
}

function storedJob(
  submitted: Pick<Command, 'time' | 'items'>,
  item: number,
  updated: Command | undefined,
  updateItem: number
): StoredJob {
  const { kind, owner, zone, attributes, job, tick } = submitted.items[item] as SubmittedJob
  const update = updated?.items[updateItem] as StateUpdate | undefined
  return { kind, owner, zone, attributes, job, tick, submittedAt: submitted.time, update, updatedAt: updated?.time }
}
