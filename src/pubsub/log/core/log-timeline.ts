/** Finds the position that a log had at a monotonic time. */

/** Divides a log into the entries before a moment and the rest. */
export interface LogCut {
  /** The entries up to this sequence number are earlier. */
  readonly after: number
  /** So are those up to `timedThrough` whose wall-clock time is below `time`. Earlier runs have left no other times. */
  readonly time: number
  readonly timedThrough: number
}

export function cutAfter(after: number): LogCut {
  return { after, time: 0, timedThrough: 0 }
}

export function followsCut(cut: LogCut, sequence: number, time: number): boolean {
  return sequence > cut.after && (sequence > cut.timedThrough || time >= cut.time)
}

/** Spans are merged while they are shorter than this fraction of their age. A year needs about 10,000 of them. */
const RESOLUTION = 1 / 256
const MIN_SPANS = 1_024

/** Sparse time index. Its answers may be too early, by `RESOLUTION` of the age, but are never too late. */
export class LogTimeline {
  /** Each span has the entries from `first` up to the next span, and none of them was published after `end`. */
  #spans: { readonly first: number; end: number }[] = []
  #mergeAt = MIN_SPANS

  add(first: number, end: number): void {
    if (this.#spans.push({ first, end }) < this.#mergeAt) return
    const merged = this.#spans.slice(0, 2)
    for (const span of this.#spans.slice(2)) {
      if (span.end - merged.at(-2)!.end <= (end - span.end) * RESOLUTION) merged.at(-1)!.end = span.end
      else merged.push(span)
    }
    this.#spans = merged
    this.#mergeAt = Math.max(MIN_SPANS, 2 * merged.length)
  }

  /** Returns a sequence number below all entries published from `time` on, or undefined if there is no such entry. */
  before(time: number): number | undefined {
    const span = this.#spans[this.#spans.findLastIndex(({ end }) => end < time) + 1]
    return span && span.first - 1
  }
}
