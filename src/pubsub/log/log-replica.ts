import type { LogEntry, LogHistory } from '../../../protocols/publish-subscribe/messages.ts'
import { LogTail, type LogTailLimits } from './core/log-tail.ts'
import { TailScan } from './scan.ts'
import type { LogScan, ReadableLog } from './types.ts'

/**
 * In-memory replica of the latest entries that a subscription read from a publisher. Peers fetch from it when the
 * publisher is gone.
 */
export class LogReplica implements ReadableLog {
  readonly #limits: LogTailLimits
  #recent: LogTail
  logId = 0
  last = 0
  history: LogHistory | undefined

  constructor(limits: LogTailLimits) {
    this.#limits = limits
    this.#recent = new LogTail(limits)
  }

  get first(): number {
    return this.#recent.base + 1
  }

  get bytes(): number {
    return this.#recent.bytes
  }

  clear(): void {
    this.#recent.clear(this.last)
  }

  /** Appends the matching entries in `(after, to]`. Starts afresh unless that range continues from `last`. */
  extend(logId: number, after: number, to: number, entries: readonly LogEntry[]): void {
    if (logId !== this.logId || after !== this.last) this.#recent = new LogTail(this.#limits, after)
    for (const { sequence, time, topic, bytes } of entries) this.#recent.push(sequence, time, topic, bytes)
    this.logId = logId
    this.last = to
  }

  end(): number {
    return this.last
  }

  /** Replicas have no time index. */
  before(): number {
    return this.#recent.base
  }

  scan(after: number): LogScan {
    return new TailScan(this, this.#recent, after)
  }
}
