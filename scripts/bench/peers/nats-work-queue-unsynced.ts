/** Peer: the queue of `nats-work-queue.ts` with JetStream's default, which acknowledges before it syncs. */
import { workQueueContender } from './nats-work-queue.ts'

export const contender = workQueueContender(false)
