/** Keeps a publication log on disk within its limits. */

import type { LogHistory } from '../../../protocols/publish-subscribe/messages.ts'
import type { Clock } from '../../base/ports.ts'
import { isDiskFull } from '../../storage/log/reserve.ts'
import type { SegmentLog } from '../../storage/log/segment-log.ts'
import type { LogLimits } from '../common/limits.ts'
import { CompactedLog, type LogNeeds, type Pack, type PackEntry } from './core/compacted-log.ts'
import { type Retention, type Step, weightOf } from './core/retention.ts'
import type { TopicIndex } from './core/topic-index.ts'
import type { PackIndex } from './pack-codec.ts'
import type { PackFiles } from './pack-files.ts'
import { selectEntries } from './records.ts'
import type { Compactor } from './scan.ts'

const MAX_STORED_RUNS = 1_024

export interface DiskCompactorComponents {
  clock: Clock
  limits: LogLimits
  owner: { readonly logId: number; readonly written: number; readonly history: LogHistory }
  segments: SegmentLog
  retention: Retention
  files: PackFiles
  topics: TopicIndex
  cursors: LogNeeds
  /** Called when `isBehind` may have become false. */
  progressed(): void
}

/**
 * A trim writes packs, then the index, and then deletes segments and replaced packs. After a crash, it is repeated from
 * the last index. Only a disk that is full or keeps failing has segments deleted without that, if no cursor needs them.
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
    this.log = new CompactedLog(components.limits.retention, 1 / 2, components.topics, components.cursors)
    this.#saved = this.log.packs
  }

  /** Loads the stored packs. */
  async open(index: PackIndex | undefined): Promise<void> {
    const { log } = this
    const { files, segments, retention, topics, cursors } = this.#c
    if (index !== undefined) {
      log.through = index.through
      log.nextId = index.nextId
      topics.evictUnknown(index.unknownThrough)
      // Releases up to 0.5.0 wrote a family as any prefix and `*`.
      for (const [name, { last, time }] of index.evicted) topics.evict(name.replace(/[^.]*\*$/, '>'), last, time, 0)
      for (const pack of index.packs) {
        const entries = (await files.read(pack)) ?? this.#lose(pack)
        if (entries.length > 0) this.#saved = log.packs = [...log.packs, log.describe(pack.id, entries)]
        for (const { topic, sequence, size } of entries) {
          topics.add(topic, sequence, weightOf(size, this.#c.limits.retention))
          cursors.weigh(topic, sequence, size)
        }
      }
    }
    if (segments.first - 1 > log.through) topics.evictUnknown((log.through = segments.first - 1))
    retention.dropThrough(log.through)
  }

  async read(pack: Pack): Promise<readonly PackEntry[] | undefined> {
    const entries = await this.#c.files.read(pack)
    return this.log.packs.includes(pack) ? (entries ?? this.#lose(pack)) : undefined
  }

  #lose(pack: PackIndex['packs'][number]): PackEntry[] {
    this.#c.topics.evictUnknown(pack.last)
    if (!this.#damaged.has(pack)) this.#c.files.reportLost(pack.id)
    this.#damaged.add(pack)
    return []
  }

  /** A running trim has read the packs, and would bring back those that expire meanwhile. */
  expire(now: number): void {
    if (this.#running !== undefined) return
    this.log.expire(now)
    this.#discard(() => this.#c.retention.expired(now, this.#c.owner.written))
  }

  /** Evicts steps until a cursor needs one. */
  #discard(next: () => Step | undefined): void {
    for (let step = next(); step !== undefined && !this.log.isNeeded(step); step = next()) {
      this.log.discard(step)
      this.#c.retention.dropThrough(step.last)
    }
  }

  get #excess(): Step | undefined {
    const { clock, retention, owner } = this.#c
    return retention.excess(this.log.room, owner.written) ?? retention.expired(clock.now(), owner.written)
  }

  /** Runs one trim at a time. The next call makes up for a failed one. */
  trim(): void {
    const { clock, progressed } = this.#c
    if (this.#running === undefined && !this.#closed) {
      this.expire(clock.now())
      const ended = (hasSucceeded: boolean) => (): void => {
        this.#running = undefined
        this.isBehind = false
        if (hasSucceeded) this.trim()
        progressed()
      }
      if (this.#excess !== undefined || this.#hasGarbage) this.#running = this.#trim().then(ended(true), ended(false))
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

  async #trim(): Promise<void> {
    const { segments, files } = this.#c
    try {
      for (let step = this.#excess; step !== undefined && !this.#hasGarbage; step = this.#excess)
        await this.#evict(step)
      if (!this.#hasGarbage) return
      await segments.dropBefore((await this.#save()) + 1)
      await files.removeExcept(this.#saved)
    } catch (error) {
      await this.#freeSpace(isDiskFull(error))
      throw error
    }
  }

  async #evict(step: Step): Promise<void> {
    const { files, segments, retention } = this.#c
    const after = this.log.through
    const requests = this.log.evict(step, step.until < this.#c.clock.now() - this.#c.limits.retention.age)
    for (let next = requests.next(); !next.done; ) {
      const request = next.value
      let entries: PackEntry[] = []
      if (request.kind === 'write') await files.write(request.pack.id, request.entries)
      else if (request.kind === 'read') entries = (await files.read(request.pack)) ?? this.#lose(request.pack)
      else entries = await selectEntries(segments, after, step.last, request.keeps)
      next = requests.next(entries)
    }
    retention.dropThrough(step.last)
  }

  /** Returns the sequence number up to which the stored index accounts for the log. */
  async #save(): Promise<number> {
    const { packs, through, nextId } = this.log
    const { logId, history: runs } = this.#c.owner
    const history = runs
      .filter((_, i) => (runs[i - 1]?.sequence ?? 0) < through)
      .slice(-MAX_STORED_RUNS)
      .map(({ run, sequence }) => ({ run, sequence: Math.min(sequence, through) }))
    const { topics } = this.#c
    const evicted = topics.evicted().map(({ name, lost, lostTime }) => [name, { last: lost, time: lostTime }] as const)
    const index = { version: 1, logId, through, unknownThrough: topics.unknownThrough, nextId, history, packs, evicted }
    for (const pack of packs) this.#doubtful.add(pack)
    await this.#c.files.writeIndex(index)
    this.#saved = packs
    this.#doubtful.clear()
    return through
  }

  /** Cleans up after a failed trim. If a retry cannot be awaited, segments go although the index does not say so. */
  async #freeSpace(isFull: boolean): Promise<void> {
    const { files, segments, retention, owner, limits } = this.#c
    const { log } = this
    const isUrgent = isFull || segments.bytes > 2 * limits.retention.bytes + limits.unwritten
    // A segment may hold the only stored copy of a pack that the index lacks.
    if (isUrgent && !log.packs.some((pack) => !this.#saved.includes(pack) && log.isNeeded(pack))) {
      this.#discard(() => retention.excess(log.room, owner.written))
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
