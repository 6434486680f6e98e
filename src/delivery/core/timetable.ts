/** The queue of due times for scheduled sends. */

import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'

/** A reading of both clocks, in ms. */
export interface ClockReading {
  readonly wall: number
  readonly monotonic: number
}

export interface TimetableEntry extends Due {
  /** The clock that `at` refers to. It must not change while the entry is in the timetable. */
  readonly clock: keyof ClockReading
  /** Orders entries that are due at the same time. */
  readonly sequence: number
}

/** The longest sleep while a date is pending. It bounds the lateness after the wall clock is stepped forward. */
const WALL_CLOCK_CHECK_MS = 1_000

/** Priority queue over two clocks: a delay ignores changes of the system time, and a date follows them. */
export class Timetable<T extends TimetableEntry> {
  readonly #heaps = { wall: new DeadlineHeap<T>(), monotonic: new DeadlineHeap<T>() }

  /** Adding an entry that is already present has no effect. */
  add(entry: T): void {
    if (entry.slot < 0) this.#heaps[entry.clock].add(entry)
  }

  remove(entry: T): void {
    this.#heaps[entry.clock].remove(entry)
  }

  /** The entries of each clock, earliest first. */
  upcoming(): Iterable<T>[] {
    return Object.values(this.#heaps).map((heap) => heap.ascending())
  }

  /** The monotonic time at which to call `takeDue` next; Infinity if the timetable is empty. */
  wakeAt(now: ClockReading): number {
    const { wall, monotonic } = this.#heaps
    if (wall.size === 0) return monotonic.next
    return Math.min(monotonic.next, now.monotonic + Math.min(wall.next - now.wall, WALL_CLOCK_CHECK_MS))
  }

  /** Removes and returns the entries that are due, earliest first. */
  takeDue(now: ClockReading): T[] {
    const due: T[] = []
    for (const clock of ['wall', 'monotonic'] as const) {
      const heap = this.#heaps[clock]
      for (let entry = heap.take(now[clock]); entry !== undefined; entry = heap.take(now[clock])) due.push(entry)
    }
    const lateness = (entry: T): number => now[entry.clock] - entry.at
    return due.sort((a, b) => lateness(b) - lateness(a) || a.sequence - b.sequence)
  }
}
