/** A publisher's copies of the totally ordered publications that their members have yet to read from the log. */

import type { QueueGroupLimits } from '../../core/queue-types.ts'

export interface LogPosition {
  /** The consensus group. */
  readonly log: string
  readonly index: number
}

export interface UnreadPublication extends LogPosition {
  /** The key of the member that the log entry names. */
  readonly member: string
  readonly topic: string
  readonly bytes: Uint8Array
  readonly committedAt: number
  /** Called when the copy leaves the set, for any reason. */
  removed(): void
}

/** Bounded FIFO set. The log still has a publication whose copy is evicted. */
export class UnreadPublications {
  readonly #limits: QueueGroupLimits
  readonly #copies = new Set<UnreadPublication>()
  readonly #byMember = new Map<string, Set<UnreadPublication>>()
  #bytes = 0

  constructor(limits: QueueGroupLimits) {
    this.#limits = limits
  }

  get size(): number {
    return this.#copies.size
  }

  of(member: string): UnreadPublication[] {
    return [...(this.#byMember.get(member) ?? [])]
  }

  /** The member's copies that precede this one in its log. Any that were added after it may be left out. */
  before({ member, log, index }: UnreadPublication): UnreadPublication[] {
    const earlier: UnreadPublication[] = []
    for (const copy of this.#byMember.get(member) ?? []) {
      if (copy.log !== log) continue
      if (copy.index >= index) break
      earlier.push(copy)
    }
    return earlier
  }

  add(copy: UnreadPublication): void {
    this.#copies.add(copy)
    this.#byMember.set(copy.member, (this.#byMember.get(copy.member) ?? new Set()).add(copy))
    this.#bytes += copy.bytes.length
  }

  delete(copy: UnreadPublication): void {
    if (!this.#copies.delete(copy)) return
    const ofMember = this.#byMember.get(copy.member)!
    ofMember.delete(copy)
    if (ofMember.size === 0) this.#byMember.delete(copy.member)
    this.#bytes -= copy.bytes.length
    copy.removed()
  }

  /** Removes and returns the oldest copies beyond the limits. */
  evict(now: number): UnreadPublication[] {
    const { messages, bytes, retention } = this.#limits
    const evicted: UnreadPublication[] = []
    for (const copy of this.#copies) {
      if (this.size <= messages && this.#bytes <= bytes && now < copy.committedAt + retention) break
      this.delete(copy)
      evicted.push(copy)
    }
    return evicted
  }
}
