/** Peer: the stream of `nats-stream.ts` with JetStream's default, which acknowledges before it syncs. */
import { streamContender } from './nats-stream.ts'

export const contender = streamContender(false)
