/** One client session in the replicated state (thesis 6.3). */

import type { LruNode } from './lru-list.ts'
import { outcomeFromData, outcomeToData, type StoredOutcome } from './outcome.ts'
import { integerOf, listOf, malformed } from './validation.ts'

/** The maximum span of unsettled command numbers. */
export const SESSION_WINDOW = 1_024

const INITIAL_CAPACITY = 4

/** Caches command outcomes in a ring buffer. Numbers below `oldest` are settled and are never applied again. */
export class ClientSession implements LruNode<ClientSession> {
  /** The index of the entry that opened the session. */
  readonly number: number
  readonly nonce: string
  used = 0
  older: ClientSession | undefined
  newer: ClientSession | undefined
  #oldest = 1
  /** Outcomes from `oldest` on. The length is a power of two. */
  #outcomes: (StoredOutcome | undefined)[] = new Array(INITIAL_CAPACITY).fill(undefined)

  constructor(number: number, nonce: string) {
    this.number = number
    this.nonce = nonce
  }

  get oldest(): number {
    return this.#oldest
  }

  /** Discards the outcomes that the client no longer awaits. */
  forgetBelow(oldest: number): void {
    const outcomes = this.#outcomes
    const mask = outcomes.length - 1
    if (oldest - this.#oldest > mask) outcomes.fill(undefined)
    else for (let number = this.#oldest; number < oldest; number++) outcomes[number & mask] = undefined
    if (oldest > this.#oldest) this.#oldest = oldest
  }

  /** The number must be in the window. */
  outcome(number: number): StoredOutcome | undefined {
    const outcomes = this.#outcomes
    return number - this.#oldest < outcomes.length ? outcomes[number & (outcomes.length - 1)] : undefined
  }

  /** The number must be in the window. */
  keep(number: number, outcome: StoredOutcome): void {
    while (number - this.#oldest >= this.#outcomes.length) this.#grow()
    this.#outcomes[number & (this.#outcomes.length - 1)] = outcome
  }

  #grow(): void {
    const before = this.#outcomes
    const after = new Array<StoredOutcome | undefined>(before.length * 2).fill(undefined)
    for (let number = this.#oldest; number < this.#oldest + before.length; number++) {
      after[number & (after.length - 1)] = before[number & (before.length - 1)]
    }
    this.#outcomes = after
  }

  toData(): unknown {
    const outcomes: unknown[] = []
    for (let number = this.#oldest; number < this.#oldest + this.#outcomes.length; number++) {
      const kept = this.outcome(number)
      if (kept !== undefined) outcomes.push(number, outcomeToData(kept))
    }
    return [this.number, this.nonce, this.used, this.#oldest, outcomes]
  }

  static fromData(data: unknown): ClientSession {
    const [number, nonce, used, oldest, outcomes] = listOf(data, 'a session')
    if (typeof nonce !== 'string') throw malformed('a session without a nonce')
    const session = new ClientSession(integerOf(number, 'a session', 1), nonce)
    session.used = integerOf(used, "the session's last-used index", 1)
    session.#oldest = integerOf(oldest, "the session's oldest number", 1)
    const pairs = listOf(outcomes, 'the outcomes of a session')
    for (let i = 0; i < pairs.length; i += 2) {
      const at = integerOf(pairs[i], 'the number of an outcome', session.#oldest)
      if (at - session.#oldest >= SESSION_WINDOW) throw malformed('an outcome beyond the window')
      session.keep(at, outcomeFromData(pairs[i + 1]))
    }
    return session
  }
}
