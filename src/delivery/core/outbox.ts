/** The life cycle of acknowledged messages: their state, their attempt count, and when they are due or expire. */

import { DeadlineHeap } from '../../base/core/collections/deadline-heap.ts'

/** The part of a message that `Outbox` owns. */
export interface OutboxEntry {
  readonly template: { readonly name: string }
  /** Monotonic ms at which it is given up, even if an attempt is still open. */
  readonly expires: number
  attempts: number
  /**
   * - `ready`: the next attempt starts when there is room and a worker.
   * - `in-flight`: an attempt is open.
   * - `delayed`: it becomes ready at `at`.
   * - `settled`: final. It can follow any state, so check the state after every wait.
   */
  state: 'ready' | 'in-flight' | 'delayed' | 'settled'
  /** The entry's next deadline and its heap index. */
  at: number
  slot: number
}

const DISTANT_MS = 60_000

/** Invariant: an entry is settled once, and `takeDue` returns every unsettled entry by its `expires`. */
export class Outbox<P extends OutboxEntry> {
  /** Entries that are delayed or can expire. */
  readonly #due = new DeadlineHeap<P>()
  /** The number of unsettled entries, and of those in flight. */
  size = 0
  inFlight = 0
  /** The number of delayed entries for each agent that has any. */
  readonly delayed = new Map<string, number>()

  /** When `takeDue` next has an entry, in monotonic ms. Infinity if none is delayed or can expire. */
  get wakeAt(): number {
    return this.#due.next
  }

  /** The entries that are delayed or can expire, earliest first. */
  upcoming(): Iterable<P> {
    return this.#due.ascending()
  }

  /** A distant expiry is rounded down until it is near, because the heap removes an entry fastest from among equals. */
  add(entry: P, now = entry.expires): void {
    const { expires } = entry
    this.size++
    this.#schedule(entry, expires - now > DISTANT_MS ? Math.floor(expires / DISTANT_MS) * DISTANT_MS : expires)
  }

  /** Opens an attempt of a ready entry. */
  begin(entry: P): void {
    entry.state = 'in-flight'
    entry.attempts++
    this.inFlight++
  }

  /** Ends the open attempt. The entry is ready again at `at`, or now. An attempt that is not `counted` is taken back. */
  end(entry: P, counted: boolean, at?: number): void {
    this.inFlight--
    if (!counted) entry.attempts--
    entry.state = at === undefined ? 'ready' : 'delayed'
    if (at === undefined) return
    this.#countDelayed(entry, 1)
    this.#schedule(entry, Math.min(at, entry.expires))
  }

  /** Returns false if the entry was settled already. */
  settle(entry: P): boolean {
    if (entry.state === 'settled') return false
    if (entry.state === 'in-flight') this.inFlight--
    if (entry.state === 'delayed') this.#countDelayed(entry, -1)
    this.#due.remove(entry)
    entry.state = 'settled'
    this.size--
    return true
  }

  /** Returns an entry that is ready again, or one that has expired and that the caller must settle. */
  takeDue(now: number): P | undefined {
    let entry = this.#due.take(now)
    for (; entry !== undefined && now < entry.expires && entry.state !== 'delayed'; entry = this.#due.take(now))
      this.#schedule(entry, entry.expires)
    if (entry === undefined || now >= entry.expires) return entry
    this.#countDelayed(entry, -1)
    entry.state = 'ready'
    this.#schedule(entry, entry.expires)
    return entry
  }

  #countDelayed({ template: { name } }: P, change: number): void {
    const count = (this.delayed.get(name) ?? 0) + change
    if (count === 0) this.delayed.delete(name)
    else this.delayed.set(name, count)
  }

  #schedule(entry: P, at: number): void {
    this.#due.remove(entry)
    if (at === Number.POSITIVE_INFINITY) return
    entry.at = at
    this.#due.add(entry)
  }
}
