/**
 * The replicated way: a publication is committed in a consensus group, and subscribers read it from there. A commit is
 * asynchronous, so this way has no sender on the topics' routes.
 */

import type { QueueDispatcher } from '../queue/queue-dispatcher.ts'
import type { Way, WayContext } from '../way.ts'
import { OrderedPublications } from './ordered-publications.ts'

export interface ReplicatedWay extends Way {
  /** Undefined on a node without consensus groups. */
  readonly ordered: OrderedPublications | undefined
}

export function createReplicatedWay(context: WayContext, queues: QueueDispatcher): ReplicatedWay {
  const { ordering } = context
  const ordered = ordering && new OrderedPublications({ ...context, ordering, queues })
  return {
    ordered,
    open: ({ store }) => ordered?.open(store),
    drain: () => ordered?.publisher.pending ?? 0,
    stop: () => ordered?.stop()
  }
}
