/** Runs the evictions of a log without a disk, and holds its packs. */

import { CompactedLog, type Pack, type PackEntry } from './compacted-log.ts'
import type { TailBlock, TailEvictor } from './log-tail.ts'
import type { RetentionBounds } from './retention.ts'
import { TopicUsage, weightOf } from './topic-usage.ts'

export class MemoryCompactor implements TailEvictor {
  readonly log: CompactedLog
  readonly #bounds: RetentionBounds
  readonly #entries = new WeakMap<Pack, readonly PackEntry[]>()
  /** The usage of the tail's full blocks, oldest first. A log that never fills up measures nothing. */
  readonly #usages: TopicUsage[] = []
  room = 1

  constructor(bounds: RetentionBounds) {
    this.#bounds = bounds
    this.log = new CompactedLog(bounds)
  }

  read(pack: Pack): readonly PackEntry[] {
    return this.#entries.get(pack)!
  }

  expire(now: number): void {
    this.log.expire(now)
    this.room = this.log.room
  }

  evict(blocks: readonly TailBlock[], now: number): void {
    const oldest = blocks[0]!
    for (const block of blocks.slice(this.#usages.length, -1)) this.#usages.push(this.#measure(block))
    const step = { last: oldest.last, messages: oldest.length, usage: this.#usages.shift()! }
    const requests = this.log.evict(step, [...this.#usages, this.#measure(blocks.at(-1)!)])
    for (let next = requests.next(); !next.done; ) {
      const request = next.value
      if (request.kind === 'write') this.#entries.set(request.pack, request.entries)
      next = requests.next(request.kind === 'select' ? oldest.select(request.keeps) : this.read(request.pack))
    }
    this.expire(now)
  }

  #measure(block: TailBlock): TopicUsage {
    const usage = new TopicUsage()
    block.select((topic, size, sequence, time) => {
      usage.add(topic, weightOf(size, this.#bounds), sequence, time)
      return false
    })
    return usage.folded()
  }
}
