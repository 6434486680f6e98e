/** Keeps a publication log on disk within its limits. */

import type { LogHistory } from '../../../protocols/publish-subscribe/messages.ts'
import type { Clock } from '../../base/ports.ts'
import { isDiskFull } from '../../storage/log/reserve.ts'
import type { SegmentLog } from '../../storage/log/segment-log.ts'
import type { LogLimits } from '../common/limits.ts'
import { CompactedLog, type Pack, type PackEntry } from './core/compacted-log.ts'
import type { Retention, Step } from './core/retention.ts'
import type { TopicUsage } from './core/topic-usage.ts'
import type { PackIndex } from './pack-codec.ts'
import type { PackFiles } from './pack-files.ts'
import { selectEntries } from './records.ts'
import type { Compactor } from './types.ts'

const MAX_STORED_RUNS = 1_024

export interface DiskCompactorComponents {
  clock: Clock
  limits: LogLimits
  owner: { readonly logId: number; readonly last: number; readonly history: LogHistory }
  segments: SegmentLog
  retention: Retention
  files: PackFiles
  /** Called when `isBehind` may have become false. */
  progressed(): void
}

/**
 * A trim writes packs, then the index, and then deletes segments and replaced packs. After a crash, it is repeated from
 * the last index. Only a disk that is full or keeps failing has segments deleted without that, and readers get a gap.
 */
export class DiskCompactor implements Compactor {
  readonly log: CompactedLog
  readonly #c: DiskCompactorComponents
  /** The packs that the index lists. */
  #saved: readonly Pack[]
  /** The packs of indexes whose write failed, one of which may be on disk all the same. */
  readonly #doubtful = new Set<Pack>()
  readonly #damaged = new WeakSet<object>()
  #running: Promise<void> | undefined
  #closed = false
  /** Whether publishers must wait, because they write faster than the log is trimmed. */
  isBehind = false

  constructor(components: DiskCompactorComponents) {
    this.#c = components
    this.log = new CompactedLog(components.limits.retention)
    this.#saved = this.log.packs
  }

  /** Loads the stored packs, and passes each entry to `visit`. */
  async open(index: PackIndex | undefined, visit: (entry: PackEntry) => void): Promise<void> {
    const { log } = this
    const { files, segments, retention } = this.#c
    if (index !== undefined) {
      log.through = index.through
      log.nextId = index.nextId
      log.evicted.addUnknown(index.unknownThrough)
      log.evicted.add(index.evicted)
      for (const pack of index.packs) {
        const entries = (await files.read(pack)) ?? this.#lose(pack)
        if (entries.length > 0) this.#saved = log.packs = [...log.packs, log.describe(pack.id, entries)]
        for (const entry of entries) visit(entry)
      }
    }
    if (segments.first - 1 > log.through) log.evicted.addUnknown((log.through = segments.first - 1))
    retention.dropThrough(log.through)
  }

  async read(pack: Pack): Promise<readonly PackEntry[] | undefined> {
    const entries = await this.#c.files.read(pack)
    return this.log.packs.includes(pack) ? (entries ?? this.#lose(pack)) : undefined
  }

  #lose(pack: PackIndex['packs'][number]): PackEntry[] {
    this.log.evicted.addUnknown(pack.last)
    if (!this.#damaged.has(pack)) this.#c.files.reportLost(pack.id)
    this.#damaged.add(pack)
    return []
  }

  expire(now: number): void {
    this.log.expire(now)
    for (const step of this.#c.retention.expire(now, this.#c.owner.last)) this.log.discard(step)
  }

  /** Runs one trim at a time. The next call makes up for a failed one. */
  trim(): void {
    const { clock, retention, owner, progressed } = this.#c
    if (this.#running === undefined && !this.#closed) {
      this.expire(clock.now())
      const excess = retention.excess(this.log.room, owner.last)
      const ended = (hasSucceeded: boolean) => (): void => {
        this.#running = undefined
        this.isBehind = false
        if (hasSucceeded) this.trim()
        progressed()
      }
      if (excess !== undefined || this.#hasGarbage) this.#running = this.#trim(excess).then(ended(true), ended(false))
    }
    this.isBehind = this.#running !== undefined && this.#isOverdue
  }

  get #hasGarbage(): boolean {
    const second = this.#c.segments.segments[1]
    return this.#saved !== this.log.packs || (second !== undefined && second.first <= this.log.through + 1)
  }

  get #isOverdue(): boolean {
    return this.#c.retention.excessBytes(this.log.room) > this.#c.limits.unwritten
  }

  async #trim(excess: ReturnType<Retention['excess']>): Promise<void> {
    const { segments, files } = this.#c
    try {
      if (excess !== undefined) await this.#evict(excess.step, excess.remaining)
      if (!this.#hasGarbage) return
      await segments.dropBefore((await this.#save()) + 1)
      await files.removeExcept(this.#saved)
    } catch (error) {
      await this.#freeSpace(isDiskFull(error))
      throw error
    }
  }

  async #evict(step: Step, remaining: readonly TopicUsage[]): Promise<void> {
    const { files, segments, retention } = this.#c
    const after = this.log.through
    const requests = this.log.evict(step, remaining)
    for (let next = requests.next(); !next.done; ) {
      const request = next.value
      let entries: PackEntry[] = []
      if (request.kind === 'write') await files.write(request.pack.id, request.entries)
      else if (request.kind === 'read') entries = (await files.read(request.pack)) ?? this.#lose(request.pack)
      else entries = await selectEntries(segments, after, step.last, request.keeps, request.spans)
      next = requests.next(entries)
    }
    retention.dropThrough(step.last)
  }

  /** Returns the sequence number up to which the stored index accounts for the log. */
  async #save(): Promise<number> {
    const { packs, through, nextId, evicted } = this.log
    const { logId, history: runs } = this.#c.owner
    const history = runs
      .filter((_, i) => (runs[i - 1]?.sequence ?? 0) < through)
      .slice(-MAX_STORED_RUNS)
      .map(({ run, sequence }) => ({ run, sequence: Math.min(sequence, through) }))
    const { unknownThrough, names } = evicted
    const index = { version: 1, logId, through, unknownThrough, nextId, history, packs, evicted: [...names] }
    for (const pack of packs) this.#doubtful.add(pack)
    await this.#c.files.writeIndex(index)
    this.#saved = packs
    this.#doubtful.clear()
    return through
  }

  /** Cleans up after a failed trim. If a retry cannot be awaited, the oldest entries go whatever their topic. */
  async #freeSpace(isFull: boolean): Promise<void> {
    const { files, segments, retention, owner, limits } = this.#c
    const { log } = this
    if (isFull || segments.bytes > 2 * limits.retention.bytes + limits.unwritten) {
      for (
        let excess = retention.excess(log.room, owner.last);
        excess;
        excess = retention.excess(log.room, owner.last)
      ) {
        log.discard(excess.step)
        retention.dropThrough(log.through)
      }
      this.#doubtful.clear()
      this.#saved = this.#saved.filter(({ last }) => last >= log.first)
      await segments.dropBefore(log.through + 1)
    }
    await files.removeExcept([...this.#saved, ...this.#doubtful, ...log.packs])
  }

  async close(): Promise<void> {
    this.#closed = true
    await this.#running
  }
}
