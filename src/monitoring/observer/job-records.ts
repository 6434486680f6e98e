import type { SpanReport } from '../../../protocols/monitoring/messages.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { Clock } from '../../base/ports.ts'
import type { JobRecord, Jobs } from '../../jobs/types.ts'
import { RateCap } from '../../telemetry/core/rate-cap.ts'
import type { Standing } from '../core/outcome.ts'

const MAX_ENTRIES = 5_000
const MAX_READS_PER_SECOND = 20
/** The most jobs that are read for one trace. */
const MAX_READS_PER_TRACE = 50
const FRESH_MS = 2_000
/** A trace is shown without the records if the control plane takes longer. */
const TIMEOUT_MS = 2_000

interface Entry {
  standing: Standing | undefined
  /** Monotonic ms from which the record is read again. */
  staleAt: number
}

/**
 * Bounded cache of the states of the replicated jobs that appear in traces. Their spans do not suffice: the submitter,
 * the leader and the worker that recorded them may all be gone.
 */
export class JobRecords {
  readonly #jobs: () => Pick<Jobs, 'get'>
  readonly #clock: Clock
  readonly #entries = new BoundedMap<string, Entry>(MAX_ENTRIES)
  readonly #reads = new RateCap(MAX_READS_PER_SECOND)

  constructor(jobs: () => Pick<Jobs, 'get'>, clock: Clock) {
    this.#jobs = jobs
    this.#clock = clock
  }

  /** Returns what is known of the span's job, and refreshes it in the background. `derived` is what the spans say. */
  readonly standingOf = (span: SpanReport, derived: Standing): Standing => {
    const entry = this.#entries.get(keyOf(span))
    const standing = entry?.standing ?? derived
    const now = this.#clock.monotonic()
    if (standing.outcome !== 'succeeded' && now >= (entry?.staleAt ?? 0) && this.#reads.admits(now))
      void this.#read(span)
    return standing
  }

  /** Reads the records of the replicated jobs among these spans. Never rejects. */
  async load(spans: readonly SpanReport[], signal: AbortSignal | undefined): Promise<void> {
    const jobs = new Map(spans.filter((span) => span.replicated && span.messageId).map((span) => [keyOf(span), span]))
    await Promise.all([...jobs.values()].slice(0, MAX_READS_PER_TRACE).map((span) => this.#read(span, signal)))
  }

  async #read(span: SpanReport, signal?: AbortSignal): Promise<void> {
    const key = keyOf(span)
    const entry = this.#entries.get(key) ?? { standing: undefined, staleAt: 0 }
    this.#entries.touch(key, entry)
    entry.staleAt = Number.POSITIVE_INFINITY
    try {
      const record = await this.#jobs().get(span.destination, span.messageId!, { timeout: TIMEOUT_MS, signal })
      if (record === undefined) {
        // The record has expired, so a state from before the job's end would never be corrected.
        if (entry.standing?.outcome === 'running' || entry.standing?.outcome === 'waiting') entry.standing = undefined
        return
      }
      entry.standing = standingOf(record)
      entry.staleAt = this.#clock.monotonic() + FRESH_MS
    } catch (error) {
      if ((error as { code?: string }).code !== 'ERR_FORBIDDEN') entry.staleAt = this.#clock.monotonic() + FRESH_MS
    }
  }
}

function keyOf({ traceId, destination, messageId }: SpanReport): string {
  return JSON.stringify([traceId, destination, messageId])
}

function standingOf({ state, error }: JobRecord): Standing {
  return { outcome: state === 'scheduled' ? 'waiting' : state, error: state === 'failed' ? error?.code : undefined }
}
