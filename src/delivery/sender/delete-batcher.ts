import type { Change } from '../../base/core/change.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import { attemptKey } from './outbox-store.ts'

/** ms that a settled message's record may stay on disk though nothing else is written. A guess. */
const LINGER = 1_000

/**
 * Takes the records of settled messages off the disk: those settled together leave together, with the next write that
 * somebody waits for, or by themselves soon after. What a crash brings back is sent again and recognised; so long as nothing
 * is written that must not be put off, or its time would be up by then, and it a dead letter although it was delivered.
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

  /** `named`: what is to be remembered of its sender's own id. */
  add(record: string, named: readonly Change[] | undefined): void {
    if (this.#changes.length === 0) queueMicrotask(this.#removeAll)
    this.#changes.push({ key: record, value: undefined })
    const state = attemptKey(record)
    if (this.#store().version(state) !== 0) this.#changes.push({ key: state, value: undefined })
    if (named !== undefined) this.#changes.push(...named)
  }

  /** What is left goes to disk as the store is closed. */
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
    this.#timer ??= this.#clock.after(LINGER, this.#sync)
  }

  readonly #lost = (changes: readonly Change[]): void => {
    if (this.#stopped) return
    this.#refused.push(changes)
    this.#timer ??= this.#clock.after(LINGER, this.#sync)
  }

  #retry(): void {
    for (const changes of this.#refused.splice(0)) this.#store().writeLater(changes, 'drain', this.#lost)
  }

  readonly #sync = (): void => {
    this.#timer = undefined
    this.#retry()
    this.#store()
      .sync()
      .catch(() => {})
  }
}
