/** Orders the finished jobs for eviction. */

import { ID_BYTES } from '../../../protocols/replicated-jobs/constants.ts'
import type { Progress } from './progress.ts'
import { NONE, RowList, type Rows, Status } from './rows.ts'

/** With the largest backlog, this keeps a snapshot below Raft's limit. */
const MAX_FINISHED = 2_000_000
/**
 * Progress is evicted first and ids last, but each only beyond this share of its group's bytes. Otherwise a job that has
 * just finished would lose its last parts to old results, or its result to old ids.
 */
const PROGRESS_SHARE = 1 / 4
const ID_SHARE = 1 / 2
/** The largest group is searched for again once it has shrunk to this share. */
const SHRUNK_SHARE = 3 / 4

/** What to take from a job: its progress, everything but its id, or its id too. */
export interface Eviction {
  readonly row: number
  readonly what: 'progress' | 'record' | 'id'
}

export interface FinishedJobsSource {
  readonly version: number
  readonly rows: Rows
  readonly progress: ReadonlyMap<number, Progress>
  flowOf(row: number): { readonly agent: string }
}

/** The failed jobs of one agent, or its other finished jobs. Each list is in the order in which its jobs ended. */
class Group {
  readonly ids = new RowList()
  readonly withProgress = new RowList()
  readonly lostProgress = new RowList()
  readonly plain = new RowList()
  readonly lists = [this.ids, this.withProgress, this.lostProgress, this.plain]
  size = 0
  bytes = 0
  progressBytes = 0
}

/**
 * The largest group pays for an excess. Failed jobs have groups of their own, so that a flood of successes does not
 * evict them. In version 1 all agents count as one, and a job is deleted at once.
 *
 * Invariant: a row does not change while it is listed here.
 */
export class FinishedJobs {
  size = 0
  bytes = 0
  /** The jobs of which only the id is left. */
  ids = 0
  /** No job ended before this time. */
  oldestEnd = Number.POSITIVE_INFINITY
  readonly #table: FinishedJobsSource
  readonly #groups = [new Map<string, Group>(), new Map<string, Group>()] as const

  constructor(table: FinishedJobsSource) {
    this.#table = table
  }

  add(row: number): void {
    const { rows } = this.#table
    this.#account(row, 1).push(rows, row)
    this.oldestEnd = Math.min(this.oldestEnd, rows.endsAt[row]!)
  }

  remove(row: number): void {
    this.#account(row, -1).remove(this.#table.rows, row)
  }

  /** Returns the list for the row. */
  #account(row: number, sign: 1 | -1): RowList {
    const table = this.#table
    const { rows, version } = table
    const groups = this.#groups[rows.status[row] === Status.failed ? 1 : 0]
    const agent = version === 1 ? '' : table.flowOf(row).agent
    const parts = table.progress.get(row)
    const progress = version === 1 || parts?.isOutcome ? undefined : parts
    let group = groups.get(agent)
    if (group === undefined) groups.set(agent, (group = new Group()))
    this.size += sign
    this.bytes += sign * rows.bytes[row]!
    group.size += sign
    group.bytes += sign * rows.bytes[row]!
    group.progressBytes += sign * (progress?.bytes ?? 0)
    if (group.size === 0) groups.delete(agent)
    if (!rows.hasOnlyId(row))
      return progress === undefined ? group.plain : progress.bytes > 0 ? group.withProgress : group.lostProgress
    this.ids += sign
    return group.ids
  }

  /** The lists of the jobs that have not failed, and those of the failed ones. Adding their rows in turn restores them. */
  lists(): RowList[][] {
    return this.#groups.map((groups) => [...groups.values()].flatMap(({ lists }) => lists))
  }

  /** Yields the jobs that had ended at `time`. The caller must remove each. */
  *endedBy(time: number): Generator<number> {
    if (time < this.oldestEnd) return
    const { endsAt } = this.#table.rows
    let oldest = Number.POSITIVE_INFINITY
    for (const list of this.lists().flat()) {
      while (list.head !== NONE && endsAt[list.head]! <= time) yield list.head
      if (list.head !== NONE) oldest = Math.min(oldest, endsAt[list.head]!)
    }
    this.oldestEnd = oldest
  }

  /** Yields evictions until the jobs fit into `limit` bytes. The caller must apply each. */
  *excess(limit: number): Generator<Eviction> {
    let group: Group | undefined
    for (let floor = 0; this.size > MAX_FINISHED || this.bytes > limit; ) {
      const measure = this.bytes > limit || this.#table.version === 1 ? 'bytes' : 'size'
      if (group === undefined || group[measure] <= floor) {
        const groups = this.#groups.flatMap((byAgent) => [...byAgent.values()])
        group = groups.reduce((largest, other) => (other[measure] > largest[measure] ? other : largest))
        floor = this.#table.version === 1 ? Infinity : SHRUNK_SHARE * group[measure]
      }
      const next = this.#nextOf(group, limit)
      if (next === undefined) return
      yield next
    }
  }

  /** One job may exceed the limit, so that a result of any size can be read. */
  #nextOf(
    { ids, withProgress, lostProgress, plain, size, bytes, progressBytes }: Group,
    limit: number
  ): Eviction | undefined {
    const { version, rows } = this.#table
    if (version === 1) return this.size > 1 ? { row: plain.head, what: 'id' } : undefined
    const isTooMany = this.bytes <= limit
    if (ids.size > 0 && (isTooMany || ids.size * ID_BYTES > ID_SHARE * bytes)) return { row: ids.head, what: 'id' }
    const heads = [withProgress.head, lostProgress.head, plain.head].filter((head) => head !== NONE)
    const row = heads.reduce((oldest, head) => (rows.endsAt[head]! < rows.endsAt[oldest]! ? head : oldest))
    if (isTooMany) return { row, what: 'id' }
    if (size - ids.size === 1 && this.bytes - rows.bytes[row]! <= limit) return undefined
    return progressBytes > PROGRESS_SHARE * bytes
      ? { row: withProgress.head, what: 'progress' }
      : { row, what: 'record' }
  }
}
