/** The benchmark case for replicated topics: publications that one durable reader acknowledges, against JetStream. */

import { missingPrograms } from '../baselines/broker.ts'
import { natsCanSync } from '../baselines/nats-cluster.ts'
import { measureInSlices, measurePair } from '../harness/pair.ts'
import type { Job } from '../harness/types.ts'
import { timed } from './peers.ts'
import { type Case, rate } from './types.ts'

const lacks = missingPrograms('nats-server')
const stream = (contender: string): Job =>
  timed(contender, 'replicated-topics', { inFlight: 256, seconds: { warmUp: 5, measured: 5 } })

const SYNCED = { name: 'jetstream', job: stream('nats-stream'), atLeast: 2 }
/** It promises less than the mesh, so it has no goal. */
const UNSYNCED = { name: 'jetstream-unsynced', job: stream('nats-stream-unsynced') }

export const replicatedTopics: Case = {
  name: 'replicated-topics',
  lacks,
  sideBySide: true,
  unit: 'messages/s',
  measure: (it) => measurePair(it),
  measureBoth: measureInSlices,
  value: rate,
  ours: stream('topics'),
  against: lacks === undefined && !natsCanSync() ? [UNSYNCED] : [SYNCED, UNSYNCED]
}
