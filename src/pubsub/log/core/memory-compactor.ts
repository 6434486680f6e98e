/** Runs the evictions of a log without a disk, and holds its packs. */

import { CompactedLog, type LogNeeds, type Pack, type PackEntry } from './compacted-log.ts'
import type { LogTailLimits, TailBlock } from './log-tail.ts'
import { addUse, type RetentionBounds, type Step, weightOf } from './retention.ts'
import type { TopicIndex } from './topic-index.ts'

export class MemoryCompactor {
  readonly log: CompactedLog
  readonly #bounds: RetentionBounds
  readonly #cursors: LogNeeds
  readonly #entries = new WeakMap<Pack, readonly PackEntry[]>()

  /** `bounds` limit what the cursors may hold. Quiet topics may take half as much as the `tail`. */
  constructor(bounds: RetentionBounds, tail: LogTailLimits, topics: TopicIndex, cursors: LogNeeds) {
    this.#bounds = bounds
    this.#cursors = cursors
    this.log = new CompactedLog(bounds, Math.min(1, tail.bytes / bounds.bytes) / 2, topics, cursors)
  }

  read(pack: Pack): readonly PackEntry[] {
    return this.#entries.get(pack)!
  }

  expire(now: number): void {
    this.log.expire(now)
  }

  /** A block that is mostly needed stays in the tail, which saves copying the backlog of a slow reader. */
  evict(block: TailBlock, tailBytes: number): boolean {
    const step: Step = { last: block.last, messages: block.length, until: 0, topics: new Map() }
    let needed = 0
    block.select((topic, size, sequence, time) => {
      addUse(step.topics, topic, sequence, weightOf(size, this.#bounds))
      step.until = time
      if (this.#cursors.needs(topic, sequence)) needed++
      return false
    })
    if (2 * needed > block.length && tailBytes < this.log.room * this.#bounds.bytes) return false
    const requests = this.log.evict(step)
    for (let next = requests.next(); !next.done; ) {
      const request = next.value
      if (request.kind === 'write') this.#entries.set(request.pack, request.entries)
      next = requests.next(request.kind === 'select' ? block.select(request.keeps) : this.read(request.pack))
    }
    return true
  }
}
