/** Counts lost at-most-once messages and emits their `dropped` events. */

import { toRemoteShape } from '../../../../protocols/errors.ts'
import type { Inbound } from '../../../messaging/point-to-point/inbound.ts'
import type { Coalescer } from '../../../telemetry/coalesce.ts'
import type { Counters } from '../../../telemetry/core/counters.ts'
import type { DeliveryEvent } from '../../events.ts'

export interface LossComponents {
  counters: Counters
  coalescer: Coalescer
  emit: (event: DeliveryEvent) => void
}

/** Reports a message that arrived for `agent` and was lost on this node. */
export function lost(
  { counters, coalescer, emit }: LossComponents,
  agent: string,
  { peer }: Inbound,
  error: unknown
): void {
  counters.dropped++
  const { code, message } = toRemoteShape(error)
  coalescer.note(`dropped ${code} ${peer} ${agent}`, 0, (count) =>
    emit({ kind: 'dropped', agent, peer, code, message, count })
  )
}

/** Callbacks for messages lost in transit. */
export function lossesOf(counters: Counters, emit: (event: DeliveryEvent) => void) {
  const notify = (peer: string, count: number, code: string, message: string): void =>
    emit({ kind: 'dropped', agent: '', peer, code, message, count })
  return {
    /** The message arrived after causal order had skipped it. */
    late: (peer: string): void => {
      counters.dropped++
      notify(peer, 1, 'ERR_GAP', 'the message arrived after its causal successors')
    },
    /** These may have arrived, so they are not counted. */
    unconfirmed: (peer: string, count: number): void => {
      const message = 'the link closed before the peer had confirmed them, so some may have arrived'
      emit({ kind: 'dropped', agent: '', peer, code: 'ERR_LINK_CLOSED', message, count, uncertain: true })
    },
    /** The messages were queued on a link that closed. */
    dropped: (peer: string, count: number, cause: Error | undefined): void => {
      counters.dropped += count
      notify(peer, count, 'ERR_LINK_CLOSED', cause?.message ?? 'closed')
    }
  }
}
