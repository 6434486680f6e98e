/** The in-memory tail of a publication log. */

import type { Head, LogEntry } from '../../../../protocols/publish-subscribe/messages.ts'
import type { EntryFilter, PackEntry } from './compacted-log.ts'

/** With a `head`, `bytes` are the rest of the message. */
export interface SplitEntry extends LogEntry {
  readonly head?: Head | undefined
}

export interface LogTailLimits {
  messages: number
  bytes: number
}

export type TailBlock = Pick<Block, 'last' | 'length' | 'select'>

/** Returns whether the oldest block may leave a tail of that size. */
export type TailEvictor = (block: TailBlock, tailBytes: number) => boolean

/** The tail is evicted one block at a time, so a full tail holds 15/16 to 16/16 of its limits. */
const STEPS = 16
/** Allows for entries that are larger than a block's average so far. */
const HEADROOM = 17 / 16

/**
 * Consecutive entries in columnar form, with all payloads in one buffer. An object per entry would cost more in garbage
 * collection than publishing does. A head is not copied, and counts once towards the capacity.
 */
class Block {
  /** The most bytes that it takes. The arrays grow on demand, because many logs only ever hold a few entries. */
  readonly capacity: number
  readonly #maxMessages: number
  #bytes = new Uint8Array(0)
  /** The end offset of each payload. */
  readonly #ends: number[] = [0]
  readonly #sequences: number[] = [0]
  readonly #times: number[] = [0]
  readonly #topics: string[] = ['']
  readonly #heads: (Head | undefined)[] = [undefined]
  readonly #distinctHeads = new Set<Head>()
  #headBytes = 0
  length = 0

  constructor(messages: number, bytes: number) {
    this.capacity = bytes
    this.#maxMessages = messages
  }

  /** The size of the first `count` payloads. */
  #used(count: number): number {
    return count === 0 ? 0 : this.#ends[count - 1]!
  }

  /** The size of the entries from index `first` on, each with its head. */
  sizeFrom(first: number): number {
    let size = this.#used(this.length) - this.#used(first)
    for (let i = first; i < this.length; i++) size += this.#heads[i]?.bytes.length ?? 0
    return size
  }

  /** The highest sequence number. */
  get last(): number {
    return this.#sequences[this.length - 1]!
  }

  fits(bytes: number, head: Head | undefined): boolean {
    const needed = this.#used(this.length) + this.#headBytes + bytes + (this.#isNew(head) ? head!.bytes.length : 0)
    return this.length < this.#maxMessages && needed <= this.capacity
  }

  #isNew(head: Head | undefined): boolean {
    if (head === undefined || (this.length > 0 && head === this.#heads[this.length - 1])) return false
    return !this.#distinctHeads.has(head)
  }

  add(sequence: number, time: number, topic: string, bytes: Uint8Array, head: Head | undefined): void {
    if (this.#isNew(head)) {
      this.#distinctHeads.add(head!)
      this.#headBytes += head!.bytes.length
    }
    const from = this.#used(this.length)
    if (from + bytes.length > this.#bytes.length) this.#grow(from + bytes.length)
    this.#bytes.set(bytes, from)
    const i = this.length++
    this.#ends[i] = from + bytes.length
    this.#sequences[i] = sequence
    this.#times[i] = time
    this.#topics[i] = topic
    this.#heads[i] = head
  }

  /** Empties the block for reuse. */
  clear(): void {
    this.#heads.fill(undefined)
    this.#distinctHeads.clear()
    this.length = this.#headBytes = 0
  }

  /** Doubles the buffer, up to the size that the full block is expected to need. */
  #grow(needed: number): void {
    const expected = Math.ceil((needed / (this.length + 1)) * this.#maxMessages * HEADROOM)
    const grown = new Uint8Array(Math.min(this.capacity, expected, Math.max(needed, 2 * this.#bytes.length)))
    grown.set(this.#bytes)
    this.#bytes = grown
  }

  /** Returns a copy, because blocks are reused. */
  at(i: number): SplitEntry {
    const bytes = this.#bytes.slice(this.#used(i), this.#ends[i])
    return {
      sequence: this.#sequences[i]!,
      time: this.#times[i]!,
      topic: this.#topics[i]!,
      bytes,
      head: this.#heads[i]
    }
  }

  /** Returns copies of the entries that pass the filter. */
  select(keeps: EntryFilter): PackEntry[] {
    const kept: PackEntry[] = []
    for (let i = 0; i < this.length; i++) {
      const sequence = this.#sequences[i]!
      const time = this.#times[i]!
      const topic = this.#topics[i]!
      const head = this.#heads[i]?.bytes
      const size = (head?.length ?? 0) + this.#ends[i]! - this.#used(i)
      if (keeps(topic, size, sequence, time))
        kept.push({ sequence, time, topic, size, head, rest: this.#bytes.slice(this.#used(i), this.#ends[i]) })
    }
    return kept
  }

  /** The index of the first entry above `sequence`. */
  behind(sequence: number): number {
    let low = 0
    let high = this.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#sequences[middle]! > sequence) high = middle
      else low = middle + 1
    }
    return low
  }
}

/**
 * Log tail. Invariants: it holds every entry above `base` in order, and no block is empty. The limits hold unless a
 * single entry exceeds `bytes`, or the evictor keeps the oldest block.
 */
export class LogTail {
  readonly #limits: LogTailLimits
  readonly #blockMessages: number
  readonly #blockBytes: number
  readonly #blocks: Block[] = []
  /** An evicted block, kept for reuse. */
  #spare: Block | undefined
  #messages = 0
  /** The total capacity of the blocks. */
  #bytes = 0
  readonly #evictor: TailEvictor
  base = 0

  constructor(limits: LogTailLimits, evictor: TailEvictor) {
    this.#limits = limits
    this.#blockMessages = Math.ceil(limits.messages / STEPS)
    this.#blockBytes = Math.ceil(limits.bytes / STEPS)
    this.#evictor = evictor
  }

  /** Copies `bytes`. With a `head`, they are the rest of the message. */
  push(sequence: number, time: number, topic: string, bytes: Uint8Array, head?: Head): void {
    let block = this.#blocks.at(-1)
    if (!block?.fits(bytes.length, head))
      this.#blocks.push((block = this.#fresh((head?.bytes.length ?? 0) + bytes.length)))
    block.add(sequence, time, topic, bytes, head)
    this.#messages++
    if (block.length === 1) this.trim()
  }

  /** The newest block counts as full, because the next call may come only after it is. */
  trim(): void {
    const { messages, bytes } = this.#limits
    const exceeds = (): boolean =>
      this.#messages - this.#blocks.at(-1)!.length + this.#blockMessages > messages || this.#bytes > bytes
    while (this.#blocks.length > 1 && exceeds() && this.#evictor(this.#blocks[0]!, this.#bytes)) this.#drop()
  }

  #fresh(bytes: number): Block {
    const size = Math.max(bytes, this.#blockBytes)
    const spare = this.#spare?.capacity === size ? this.#spare : new Block(this.#blockMessages, size)
    this.#spare = undefined
    this.#bytes += size
    return spare
  }

  #drop(): void {
    const oldest = this.#blocks.shift()!
    this.#messages -= oldest.length
    this.#bytes -= oldest.capacity
    this.base = oldest.last
    oldest.clear()
    this.#spare = oldest
  }

  /** Returns the entries above `after` until their size reaches `bytes`. `after` must be at least `base`. */
  above(after: number, bytes: number): SplitEntry[] {
    const found: SplitEntry[] = []
    let size = 0
    for (const block of this.#blocks) {
      if (block.last <= after) continue
      for (let i = block.behind(after); i < block.length && size < bytes; i++) {
        const entry = block.at(i)
        found.push(entry)
        size += entry.bytes.length + (entry.head?.bytes.length ?? 0)
      }
      if (size >= bytes) break
    }
    return found
  }

  /** The size of the entries above `last`, plus `overhead` for each. */
  sizeAbove(last: number, overhead: number): number {
    let size = 0
    for (const block of this.#blocks) {
      const first = block.behind(last)
      size += block.sizeFrom(first) + (block.length - first) * overhead
    }
    return size
  }
}
