/** The most spans that are kept of one trace, so that an endless trace cannot evict all others. */
const MAX_SPANS_PER_TRACE = 500

/** Traces in the order of their first span, with their total number of spans. */
interface Tier<S> {
  readonly traces: Map<string, Map<string, S>>
  spans: number
}

/**
 * Bounded FIFO cache of traces. Pinned traces have a capacity of their own, so ordinary traffic does not evict them.
 *
 * Invariant: a trace is in exactly one tier, and is evicted as a whole.
 */
export class SpanBuffer<S extends { readonly traceId: string; readonly spanId: string }> {
  readonly #capacity: number
  readonly #maxPerTrace: number
  readonly #recent: Tier<S> = { traces: new Map(), spans: 0 }
  readonly #pinned: Tier<S> = { traces: new Map(), spans: 0 }

  /** `capacity` is the number of spans in each tier. */
  constructor(capacity: number, maxPerTrace = MAX_SPANS_PER_TRACE) {
    this.#capacity = capacity
    this.#maxPerTrace = maxPerTrace
  }

  get pinnedSpans(): number {
    return this.#pinned.spans
  }

  isFull(traceId: string): boolean {
    return (this.#tierOf(traceId).traces.get(traceId)?.size ?? 0) >= this.#maxPerTrace
  }

  /** Adds a span, or replaces the one with its id. A new span of a full trace is ignored. */
  add(span: S): void {
    const tier = this.#tierOf(span.traceId)
    const spans = tier.traces.get(span.traceId) ?? new Map<string, S>()
    if (!spans.has(span.spanId)) {
      if (spans.size >= this.#maxPerTrace) return
      tier.spans++
    }
    tier.traces.set(span.traceId, spans.set(span.spanId, span))
    this.#evict(tier)
  }

  pin(traceId: string): void {
    const spans = this.#recent.traces.get(traceId)
    if (spans === undefined) return
    this.#recent.traces.delete(traceId)
    this.#recent.spans -= spans.size
    this.#pinned.traces.set(traceId, spans)
    this.#pinned.spans += spans.size
    this.#evict(this.#pinned)
  }

  find(traceId: string, spanId: string): S | undefined {
    return this.#tierOf(traceId).traces.get(traceId)?.get(spanId)
  }

  get(traceId: string): S[] {
    return [...(this.#tierOf(traceId).traces.get(traceId)?.values() ?? [])]
  }

  /** The spans of each trace. Pinned traces come last, and each tier starts with its oldest. */
  *traces(): Iterable<S[]> {
    for (const { traces } of [this.#recent, this.#pinned])
      for (const spans of traces.values()) yield [...spans.values()]
  }

  #tierOf(traceId: string): Tier<S> {
    return this.#pinned.traces.has(traceId) ? this.#pinned : this.#recent
  }

  #evict(tier: Tier<S>): void {
    if (tier.spans <= this.#capacity) return
    for (const [traceId, { size }] of tier.traces) {
      tier.traces.delete(traceId)
      tier.spans -= size
      if (tier.spans <= this.#capacity) return
    }
  }
}
