/** The state machine of the topics group, as Raft sees it. */

import { join, joinedLength } from '../../../../protocols/envelope/header/head.ts'
import { EMPTY } from '../../../../protocols/paged-groups/fields.ts'
import { readSplitBatch } from '../../../../protocols/publish-subscribe/batch.ts'
import { TOPIC_CALLS } from '../../../../protocols/replicated-topics/call-codec.ts'
import { decodeCommand } from '../../../../protocols/replicated-topics/command-codec.ts'
import { COMMAND_VERSION } from '../../../../protocols/replicated-topics/constants.ts'
import type {
  Command,
  EvictSection,
  Gap,
  SplitPublication,
  StoredPublication
} from '../../../../protocols/replicated-topics/messages.ts'
import type { PageFormat } from '../../../consensus/paged/page-store.ts'
import { PagedState, type PagedStateComponents } from '../../../consensus/paged/paged-state.ts'
import type { FetchCapacity } from '../../core/fetch-capacity.ts'
import { hasWanted, type Selector, type StoredBatch } from '../core/topic-log.ts'
import { TopicTable } from '../core/topic-table.ts'
import { LogUsage } from './log-usage.ts'
import { decodeTable, encodeTable } from './table-snapshot.ts'

/** The estimated memory of a decoded section. */
const SECTION_BYTES = 512

/** One read looks at this many batches, and reads this many pages from disk, so that no reader holds up the others. */
const MAX_SCANNED = 65_536
const MAX_READ = 256

const FORMAT: PageFormat<Command> = {
  prefix: 'topics/page/',
  subject: TOPIC_CALLS.subject,
  decode: decodeCommand,
  overhead: ({ sections }) => SECTION_BYTES * (sections.length + 1)
}

/** The wanted publications up to `to`. Their bytes may be views of a page. */
export interface ReadResult<Publication = StoredPublication> {
  readonly to: number
  readonly publications: Publication[]
  /** If set, there are no publications, and wanted ones up to `to` are evicted or lost on every voter. */
  readonly gap?: Gap
}

/** Applies commands to the topic table, and reads publications from their pages. */
export class TopicState extends PagedState<Command> {
  /** Replaced by `restore`. */
  table = new TopicTable()
  usage: LogUsage = new LogUsage()

  constructor(components: PagedStateComponents) {
    super(FORMAT, components)
    this.table.log.onReleased = this.#release
  }

  readonly #release = (page: number): void => this.pages.release(page)

  get bytes(): number {
    return this.table.log.diskBytes
  }

  get pinnedBytes(): number {
    return this.usage.unread(this.table)
  }

  get isUpgraded(): boolean {
    return this.table.log.version === COMMAND_VERSION
  }

  /** A recovery replaces the whole log by a snapshot, so no old command can follow. */
  recover(): void {
    this.table.log.version = COMMAND_VERSION
  }

  protected execute(command: Command, index: number): Uint8Array {
    if (this.table.onStored !== undefined)
      for (const section of command.sections) if ('spans' in section) this.usage.weigh(section.spans, section.batch)
    this.table.apply(command, index)
    return EMPTY
  }

  protected needs(page: number): boolean {
    return this.table.log.hasPage(page)
  }

  protected neededPages(): Iterable<number> {
    return this.table.log.batchesAfter(0).map(({ page }) => page)
  }

  protected readsSoon(): boolean {
    return false
  }

  protected encodeSnapshot(fragments: readonly Uint8Array[]): Uint8Array {
    return encodeTable({ table: this.table, fragments })
  }

  protected loadSnapshot(bytes: Uint8Array): readonly Uint8Array[] {
    const { table, fragments } = decodeTable(bytes)
    table.log.onReleased = this.#release
    this.table = table
    this.usage = new LogUsage()
    return fragments
  }

  /**
   * Reads up to the next hole that may have had a wanted publication, or passes that hole with a gap. Rejects with
   * `ERR_STORAGE` if no reachable member has the first page, unless it is lost.
   */
  async read(after: number, wants: Selector, limit: FetchCapacity): Promise<ReadResult> {
    const read = await this.readSplit(after, wants, limit)
    return { ...read, publications: read.publications.map(joined) }
  }

  /** Like `read`, but copies no message. */
  async readSplit(after: number, wants: Selector, limit: FetchCapacity): Promise<ReadResult<SplitPublication>> {
    const { log } = this.table
    const { evictions } = log
    let end = log.lastEvicted(after, wants)
    const read = await this.#read(after, wants, limit, end > after ? 1 : MAX_READ)
    if (log.evictions !== evictions) end = log.lastEvicted(after, wants)
    const { publications, to, gap } = read
    for (let at = 0, passed = after; gap === undefined && passed < end && at <= publications.length; at++) {
      const next = publications[at]?.sequence ?? to + 1
      const messages = log.countEvicted(passed, Math.min(next - 1, end))
      if (messages > 0 && at > 0) return { to: passed, publications: publications.slice(0, at) }
      if (messages > 0) return { to: next - 1, publications: [], gap: { reason: 'evicted', messages } }
      passed = next
    }
    return read
  }

  /** Reads the retained publications. It stops early at a batch that is evicted or moved meanwhile. */
  async #read(
    after: number,
    wants: Selector,
    limit: FetchCapacity,
    maxBatches: number
  ): Promise<ReadResult<SplitPublication>> {
    const { log } = this.table
    const { batches, end } = this.#select(after, wants, limit, maxBatches)
    const publications: SplitPublication[] = []
    let bytes = 0
    for (const { page, item, first, time, spans } of batches) {
      let command = this.pages.peek(page)
      try {
        command ??= await this.pages.read(page)
      } catch (error) {
        if (publications.length > 0 || !log.hasPage(page)) return { to: Math.max(after, first - 1), publications }
        if (!this.pages.lost.has(page)) throw error
        return this.#skipLost(Math.max(after, first - 1), wants)
      }
      const { publisher, batch, indexes } = command.sections[item] as EvictSection
      const isFull = (): boolean => publications.length >= limit.messages || bytes >= limit.bytes
      let at = -1
      readSplitBatch(batch, (topic, rest, _stamp, head) => {
        at++
        const sequence = first + (indexes?.[at] ?? at)
        if (sequence <= after || isFull() || !(spans.length === 1 || wants(topic))) return
        publications.push({ sequence, time, publisher, topic, head, bytes: rest })
        bytes += joinedLength(head, rest)
      })
      if (isFull()) return { to: publications.at(-1)!.sequence, publications }
    }
    return { to: end, publications }
  }

  /** Passes the lost batches up to the next wanted one that is not, so that they make one gap. */
  #skipLost(after: number, wants: Selector): ReadResult {
    let [to, lost] = [after, 0]
    for (const batch of this.table.log.batchesAfter(after).take(MAX_SCANNED)) {
      if (!hasWanted(batch, after, wants)) continue
      if (!this.pages.lost.has(batch.page)) break
      to = batch.first + batch.count - 1
      for (const { key, count } of batch.spans) if (wants(key)) lost += count
    }
    return { to, publications: [], gap: { reason: 'lost', messages: lost } }
  }

  /** Returns the next batches with wanted publications, and the sequence number up to which there are no others. */
  #select(
    after: number,
    wants: Selector,
    limit: FetchCapacity,
    maxBatches: number
  ): { batches: StoredBatch[]; end: number } {
    const batches: StoredBatch[] = []
    let [end, scanned, size] = [after, 0, 0]
    for (const batch of this.table.log.batchesAfter(after)) {
      end = batch.first + batch.count - 1
      if (hasWanted(batch, after, wants)) {
        batches.push(batch)
        size += batch.size
      }
      if (++scanned >= MAX_SCANNED || batches.length >= maxBatches || size >= 4 * limit.bytes) return { batches, end }
    }
    return { batches, end: Math.max(end, this.table.log.head) }
  }
}

function joined({ sequence, time, publisher, topic, head, bytes }: SplitPublication): StoredPublication {
  return { sequence, time, publisher, topic, bytes: join(head, bytes) }
}
