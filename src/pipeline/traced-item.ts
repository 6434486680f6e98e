import type { ItemOwner } from '../pipeline/driver.ts'
import type { Tracer } from '../telemetry/types.ts'

/** Traces a pipeline item with a span from entry to exit. The stage calls are its children. */
export function tracedItem(owner: ItemOwner, pipeline: string, tracer: Tracer): ItemOwner {
  if (!tracer.samples(owner.trace)) return owner
  const span = tracer.start({ role: 'internal', name: 'pipeline', destination: pipeline }, owner.trace)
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
