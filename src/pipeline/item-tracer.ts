import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import type { Clock } from '../base/ports.ts'
import type { Operation, Span, Tracer } from '../telemetry/types.ts'
import type { ItemOwner } from './driver.ts'

/** Traces a pipeline item with a span from entry to exit. The stage calls are its children, and carry its queue time. */
export class ItemTracer {
  readonly #tracer: Tracer
  readonly #clock: Clock
  /** When each waiting item entered its stage's queue, by the context of the item's span. In monotonic ms. */
  readonly #queuedAt = new WeakMap<TraceContext, number>()

  constructor(tracer: Tracer, clock: Clock) {
    this.#tracer = tracer
    this.#clock = clock
  }

  /** Returns `owner` itself if the item is not sampled. */
  record(owner: ItemOwner, pipeline: string): ItemOwner {
    if (!this.#tracer.samples(owner.trace, 'pipeline', pipeline)) return owner
    const span = this.#tracer.start({ name: 'pipeline', destination: pipeline }, owner.trace)
    this.#queuedAt.set(span.trace, this.#clock.monotonic())
    return {
      trace: span.trace,
      finished: (sequence, value) => {
        span.end()
        owner.finished(sequence, value)
      },
      lost: (sequence, reason, loss) => {
        span.end(loss.error)
        owner.lost(sequence, reason, loss)
      },
      stopped: (sequence, loss, error) => {
        span.end(error)
        owner.stopped(sequence, loss, error)
      },
      withdrawn: () => span.end()
    }
  }

  /** Starts the span of a stage call. A retry has no queue time, because the item keeps its slot during the backoff. */
  startCall(operation: Operation, item: TraceContext | undefined): Span {
    if (item === undefined) return this.#tracer.start(operation, item)
    const since = this.#queuedAt.get(item)
    this.#queuedAt.delete(item)
    const queued = since === undefined ? undefined : this.#clock.monotonic() - since
    const attributes = { ...operation.attributes, 'phoenix.queued_ms': queued }
    const span = this.#tracer.start({ ...operation, attributes }, item)
    return {
      trace: span.trace,
      set: (facts) => span.set(facts),
      end: (error) => {
        span.end(error)
        if (error === undefined) this.#queuedAt.set(item, this.#clock.monotonic())
      }
    }
  }
}
