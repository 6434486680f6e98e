import type { ItemOwner } from '../pipeline/driver.ts'
import type { Tracer } from '../telemetry/types.ts'

/** An item of a pipeline on record, from when it enters until it has left: its stages follow from that. */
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
