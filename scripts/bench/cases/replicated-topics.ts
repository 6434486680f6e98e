/** The benchmark case for replicated topics: publications that one durable reader acknowledges, against JetStream. */

import { missingPrograms } from '../baselines/broker.ts'
import { missingForSync } from '../baselines/nats-cluster.ts'
import { measureInSlices, measurePair } from '../harness/pair.ts'
import type { Job } from '../harness/types.ts'
import { timed } from './peers.ts'
import { type Case, rate } from './types.ts'

const stream = (contender: string): Job =>
  timed(contender, 'replicated-topics', { inFlight: 256, seconds: { warmUp: 5, measured: 5 } })

const SYNCED = { name: 'jetstream', job: stream('nats-stream'), lacks: missingForSync(), atLeast: 2 }
const UNSYNCED = {
  name: 'jetstream-unsynced',
  job: stream('nats-stream-unsynced'),
  lacks: missingPrograms('nats-server'),
  atLeast: 1.2
}

export const replicatedTopics: Case = {
  name: 'replicated-topics',
  sideBySide: true,
  unit: 'messages/s',
  measure: (it) => measurePair(it),
  measureBoth: measureInSlices,
  value: rate,
  ours: stream('topics'),
  against: [SYNCED, UNSYNCED]
}
