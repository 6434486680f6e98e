/** Keeps the positions of one queue group in step, so that the group finishes each publication once. */

import type { Section, StoredPublication } from '../../../../protocols/replicated-topics/messages.ts'
import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import type { Charges } from '../../../delivery/core/failure-policy.ts'
import type { Consumer } from '../core/topic-table.ts'
import { QueueHolds } from './queue-holds.ts'
import { QueueWindow } from './queue-window.ts'
import type { Term } from './types.ts'

/**
 * A queue group has a position for each pattern of its members, and each position reads all publications of its pattern.
 *
 * Invariant: a position passes a publication without keeping it open only if the group has finished that publication.
 * Any one position therefore tells the others what to skip, and the table needs no further record.
 */
export class QueuePositions {
  /** By the consumer's key. */
  readonly windows = new Map<string, QueueWindow>()
  readonly holds: QueueHolds
  readonly #term: Term
  readonly #byPattern = new PatternTrie<QueueWindow>()
  /** The windows that may have parked publications. */
  readonly #parking = new Set<QueueWindow>()
  #commits = 0
  #committed: Promise<unknown> = Promise.resolve()

  constructor(term: Term) {
    this.#term = term
    this.holds = new QueueHolds(term.budgets.holds.share())
  }

  /** Meanwhile another dispatcher would start from outdated consumers. */
  get isCommitting(): boolean {
    return this.#commits > 0
  }

  add(consumer: Consumer): void {
    const window = new QueueWindow(this.#term, consumer)
    this.windows.set(consumer.key, window)
    this.#byPattern.set(consumer.pattern, window)
  }

  delete(key: string): void {
    const window = this.windows.get(key)
    if (this.windows.delete(key)) this.#byPattern.delete(window!.consumer.pattern)
  }

  /** The positions whose pattern matches the topic. */
  matching(topic: string): QueueWindow[] {
    return this.#byPattern.match(topic, [])
  }

  isFinished({ sequence, topic }: StoredPublication): boolean {
    return this.matching(topic).some((window) => window.hasPassed(sequence))
  }

  finish(sequence: number): void {
    this.holds.delete(sequence)
    for (const window of this.windows.values()) {
      window.finish(sequence)
      window.charges.delete(sequence)
    }
  }

  chargesOf({ sequence, topic }: StoredPublication): Charges | undefined {
    let charges = this.holds.chargesOf(sequence)
    for (const window of this.matching(topic)) charges ??= window.charges.get(sequence)
    return charges
  }

  /** Leaves a publication that matches no member in the log, until another member joins. */
  park(sequence: number, topic: string): void {
    for (const window of this.matching(topic)) {
      window.park(sequence)
      this.#parking.add(window)
    }
  }

  /** Offers the held publications that are due at this time again. By default it offers all, and the parked ones. */
  release(now?: number): void {
    const due = this.holds.release(now)
    if (due.length > 0) for (const window of this.windows.values()) window.readAgain(due)
    if (now !== undefined) return
    for (const window of this.#parking) window.unpark()
    this.#parking.clear()
  }

  /** Resolves once everything that was finished so far is committed. `alongside` goes into the same command. */
  commit(alongside: readonly Section[] = []): Promise<unknown> {
    const sections = [...this.windows.values().flatMap((window) => window.takeProgress()), ...alongside]
    if (sections.length === 0) return this.#committed
    this.#commits++
    return (this.#committed = this.#term.commit(...sections).finally(() => this.#commits--))
  }
}
