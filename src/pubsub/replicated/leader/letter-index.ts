/** Names the dead letters of the queue groups, and chooses which to evict. */

import type { DeadLetterHeader } from '../../../delivery/sender/dead-letters/dead-letter-record.ts'
import { payerOf } from './position-owners.ts'

const NUMBERS_PER_MS = 256

interface Usage {
  readonly letters: number
  readonly bytes: number
}

/** The letters of one queue group with their sizes, oldest first. */
interface Share {
  readonly payer: string
  readonly sizes: Map<DeadLetterHeader, number>
  bytes: number
}

/** Beyond a limit, the largest group of the payer that uses the most loses its oldest letter. */
export class LetterIndex {
  readonly #limits: Usage
  readonly #byNumber = new Map<number, DeadLetterHeader>()
  readonly #ids = new Set<string>()
  readonly #shares = new Map<string, Share>()
  #bytes = 0
  #last = 0

  constructor(limits: Usage) {
    this.#limits = limits
  }

  get(number: number): DeadLetterHeader | undefined {
    return this.#byNumber.get(number)
  }

  /** The number follows the log's time, so a later leader does not reuse that of a deleted letter. */
  next(messageId: string, time: number): Pick<DeadLetterHeader, 'id' | 'number'> {
    let id = messageId
    for (let n = 2; this.#ids.has(id); n++) id = `${messageId}#${n}`
    return { id, number: Math.max(this.#last + 1, time * NUMBERS_PER_MS) }
  }

  add(head: DeadLetterHeader, size: number): void {
    const share = this.#shares.get(groupOf(head)) ?? {
      payer: payerOf(head.owners, '', head.pattern ?? ''),
      sizes: new Map(),
      bytes: 0
    }
    this.#shares.set(groupOf(head), share)
    share.sizes.set(head, size)
    share.bytes += size
    this.#bytes += size
    this.#byNumber.set((this.#last = head.number), head)
    this.#ids.add(head.id)
  }

  delete(head: DeadLetterHeader): void {
    const share = this.#shares.get(groupOf(head))!
    const size = share.sizes.get(head)!
    share.sizes.delete(head)
    share.bytes -= size
    this.#bytes -= size
    this.#byNumber.delete(head.number)
    this.#ids.delete(head.id)
    if (share.sizes.size === 0) this.#shares.delete(groupOf(head))
  }

  /** Deletes letters until the limits hold, and returns them. `room` is what the voters' disks allow, in bytes. */
  evict(room = Infinity): DeadLetterHeader[] {
    const maxBytes = Math.min(this.#limits.bytes, room)
    const evicted: DeadLetterHeader[] = []
    while (this.#bytes > maxBytes || this.#byNumber.size > Math.max(1, this.#limits.letters)) {
      const usage = ({ bytes, sizes }: Share): number => (this.#bytes > maxBytes ? bytes : sizes.size)
      const total = (shares: Share[]): number => shares.reduce((sum, share) => sum + usage(share), 0)
      const payers = Array.from(Map.groupBy(this.#shares.values(), ({ payer }) => payer).values(), (shares) => ({
        shares,
        used: total(shares)
      }))
      const largest = payers
        .reduce((a, b) => (b.used > a.used ? b : a))
        .shares.reduce((a, b) => (usage(b) > usage(a) ? b : a))
      evicted.push(largest.sizes.keys().next().value!)
      this.delete(evicted.at(-1)!)
    }
    return evicted
  }
}

/** A pattern has no space. */
function groupOf({ pattern, agent }: DeadLetterHeader): string {
  return `${pattern} ${agent}`
}
