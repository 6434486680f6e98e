/** Deletes the outbox records of settled messages in batches. */

import type { Change } from '../../../base/core/change.ts'
import { handled } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { Store } from '../../../storage/types.ts'
import type { StoredCopy } from '../sends/stored-copy.ts'
import { attemptKey } from './outbox-store.ts'

/** The longest that a deletion waits for another write. */
const LINGER_MS = 1_000

/**
 * Deletions join the next synced write, or are synced by a timer. After a crash, an undeleted message is resent and
 * deduplicated. The timer keeps a delivered message from staying on disk until it expires and becomes a dead letter.
 */
export class DeleteBatcher {
  readonly #store: () => Store
  readonly #clock: Clock
  #changes: Change[] = []
  /** Changes that the disk refused, and later ones behind them. Without a retry their space would never be freed. */
  #refused: (readonly Change[])[] = []
  #timer: Timer | undefined
  #stopped = false

  constructor(store: () => Store, clock: Clock) {
    this.#store = store
    this.#clock = clock
  }

  /** `idChanges` holds the writes that remember a caller-supplied id. */
  add(
    { key: record, body, mayHaveAttemptState }: Pick<StoredCopy, 'key' | 'body' | 'mayHaveAttemptState'>,
    idChanges: readonly Change[] | undefined
  ): void {
    if (this.#changes.length === 0) queueMicrotask(this.#removeAll)
    this.#changes.push({ key: record, value: undefined })
    if (body !== undefined) this.#changes.push({ key: body.key, value: undefined })
    const state = mayHaveAttemptState ? attemptKey(record) : undefined
    if (state !== undefined && this.#store().version(state) !== 0) this.#changes.push({ key: state, value: undefined })
    if (idChanges !== undefined) this.#changes.push(...idChanges)
  }

  /** Remaining deletions are written when the store closes. */
  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    this.#retry()
  }

  readonly #removeAll = (): void => {
    const changes = this.#changes
    this.#changes = []
    if (this.#refused.length > 0) this.#refused.push(changes)
    else this.#store().writeLater(changes, 'drain', this.#lost)
    this.#timer ??= this.#clock.after(LINGER_MS, this.#sync)
  }

  readonly #lost = (changes: readonly Change[]): void => {
    if (this.#stopped) return
    this.#refused.push(changes)
    this.#timer ??= this.#clock.after(LINGER_MS, this.#sync)
  }

  #retry(): void {
    for (const changes of this.#refused.splice(0)) this.#store().writeLater(changes, 'drain', this.#lost)
  }

  readonly #sync = (): void => {
    this.#timer = undefined
    this.#retry()
    void handled(this.#store().sync())
  }
}
