/** Benchmark cases for agents on the same node. */

import { measureSolo } from '../harness/solo.ts'
import type { Pattern } from '../harness/types.ts'
import { type Case, job, rate } from './types.ts'

const hand = (contender: string, pattern: Pattern = 'local') =>
  job({ contender, pattern, messages: 200_000, inFlight: 256 })

/** Between two agents of one node. */
export const local: Case = {
  name: 'local',
  unit: 'messages/s',
  measure: measureSolo,
  value: rate,
  ours: hand('ours'),
  against: [{ job: hand('structuredClone'), atLeast: 0.5 }]
}

/** Each request costs two messages and a promise. */
export const localRequests: Case = {
  name: 'local-requests',
  unit: 'requests/s',
  measure: measureSolo,
  value: rate,
  ours: hand('ours', 'local-requests'),
  against: [{ name: 'local', job: hand('ours'), atLeast: 0.3 }]
}

export const localStream: Case = {
  name: 'local-stream',
  unit: 'parts/s',
  measure: measureSolo,
  value: rate,
  ours: hand('ours', 'local-stream'),
  against: [{ name: 'local', job: hand('ours'), atLeast: 0.5 }]
}

/** The cost of ordering, retries and statistics, compared with plain requests. */
export const pipeline: Case = {
  name: 'pipeline',
  unit: 'items/s',
  measure: measureSolo,
  value: rate,
  ours: hand('ours', 'pipeline'),
  against: [{ name: 'local-requests', job: hand('ours', 'local-requests'), atLeast: 0.25 }]
}
