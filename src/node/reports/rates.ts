/** An averaged rate covers the shortest window with this many events, up to `MAX_WINDOW_MS`. */
const MIN_EVENTS = 10
const MAX_WINDOW_MS = 60_000

interface Counter {
  total: number
  /** The earliest start of the window. An interval with `MIN_EVENTS` moves it, so a stopped burst leaves no tail. */
  since: number
  /** The intervals of the window that had events, oldest first. */
  readonly intervals: { start: number; events: number }[]
}

/** Turns counters into rates per second. A counter that is not read in an interval is forgotten. */
export class Rates {
  #previous = counters()
  #current = counters()
  /** The start of the first interval, and the start and end of the current one. */
  #first: number | undefined
  #start = 0
  #end = 0

  /** Starts an interval. `now` is in monotonic ms. */
  advance(now: number): void {
    this.#start = this.#first === undefined ? now : this.#end
    this.#first ??= now
    this.#end = now
    this.#previous = this.#current
    this.#current = counters()
  }

  /**
   * The rate in the last interval. `owner` and `index` identify the counter. One that is new or has restarted counts
   * from 0. All rates of the first interval are 0.
   */
  of(owner: unknown, total: number, index: 0 | 1 = 0): number {
    return total === 0 ? 0 : this.#perSecond(increase(this.#counter(owner, index), total), this.#start)
  }

  /** Like `of`, but averages rare events over a longer window, so that their rate does not alternate with 0. */
  averaged(owner: unknown, total: number, index: 0 | 1 = 0): number {
    if (total === 0) return 0
    const counter = this.#counter(owner, index)
    const { intervals } = counter
    const latest = increase(counter, total)
    if (latest >= MIN_EVENTS || this.#start === this.#end) {
      intervals.length = 0
      counter.since = this.#end
      return this.#perSecond(latest, this.#start)
    }
    if (latest > 0) intervals.push({ start: this.#start, events: latest })
    const earliest = Math.max(counter.since, this.#end - MAX_WINDOW_MS)
    let events = intervals.reduce((sum, { events }) => sum + events, 0)
    while (intervals.length > 0 && (intervals[0]!.start < earliest || events - intervals[0]!.events >= MIN_EVENTS)) {
      events -= intervals.shift()!.events
    }
    return this.#perSecond(events, events >= MIN_EVENTS ? intervals[0]!.start : earliest)
  }

  #counter(owner: unknown, index: 0 | 1): Counter {
    const counter = this.#previous[index].get(owner) ?? { total: 0, since: this.#first!, intervals: [] }
    this.#current[index].set(owner, counter)
    return counter
  }

  #perSecond(amount: number, start: number): number {
    return this.#end > start ? rounded((1_000 * amount) / (this.#end - start)) : 0
  }
}

/** Updates the counter and returns how much it has grown. */
function increase(counter: Counter, total: number): number {
  const before = counter.total
  counter.total = total
  return total < before ? total : total - before
}

function counters(): [Map<unknown, Counter>, Map<unknown, Counter>] {
  return [new Map(), new Map()]
}

/** Keeps reports short. */
export function rounded(value: number): number {
  return Math.round(value * 1_000) / 1_000
}
