/** Benchmark cases for rumours and gossip maps. */

import { measureSolo } from '../harness/solo.ts'
import { flood } from './publish.ts'
import { type Case, job, rate } from './types.ts'

const NODES = 20

/** Deliveries are rumours × receiving nodes. */
export const gossip: Case = {
  name: 'gossip',
  unit: 'deliveries/s',
  measure: measureSolo,
  value: rate,
  ours: job({ contender: 'ours', pattern: 'gossip', messages: 10_000, size: NODES }),
  against: [{ job: flood('gossipsub', 200), atLeast: 10 }]
}

/** Deliveries are map writes × receiving nodes, timed until all replicas converge. */
export const gossipMap: Case = {
  name: 'gossip-map',
  unit: 'deliveries/s',
  measure: measureSolo,
  value: rate,
  ours: job({ contender: 'ours', pattern: 'gossip-map', messages: 10_000, size: NODES }),
  against: [{ job: flood('gossipsub', 200), atLeast: 10 }]
}
