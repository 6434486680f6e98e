/** The list of simulation scenarios. */

import { acceptedWork } from './accepted-work/accepted-work.ts'
import { atLeastOnce, atLeastOnceInTime } from './at-least-once.ts'
import { atMostOnce } from './at-most-once.ts'
import { causal } from './causal.ts'
import { consensus } from './consensus/consensus.ts'
import { lateDisks } from './consensus/late-disks.ts'
import { leaderNoise } from './consensus/leader-noise.ts'
import { leaderPlacement } from './consensus/leader-placement.ts'
import { leaderUplink } from './consensus/leader-uplink.ts'
import { consensusRecovery } from './consensus/recovery.ts'
import { voterDisks } from './consensus/voter-disks.ts'
import { controlPlane } from './control-plane/control-plane.ts'
import { rollingUpdate } from './control-plane/rolling-update.ts'
import { dataFaults } from './data-faults/data-faults.ts'
import { determinism } from './determinism.ts'
import { durable } from './durable.ts'
import { durableSubscriptions } from './durable-subscriptions.ts'
import { exactlyOnce } from './exactly-once.ts'
import { flow } from './flow.ts'
import { fullDisks } from './full-disks.ts'
import { gossip } from './gossip.ts'
import { gossipMaps } from './gossip-maps.ts'
import { groupKeys } from './group-keys/group-keys.ts'
import { httpWorkers } from './http-workers/http-workers.ts'
import { hyparview } from './hyparview/hyparview.ts'
import { hyparview1000, hyparview10000 } from './hyparview/papers.ts'
import {
  commandInterruptions,
  httpInterruptions,
  interruptions,
  waitInterruptions
} from './interruptions/interruptions.ts'
import { invitations } from './invitations.ts'
import { jobEngine } from './job-engine/job-engine.ts'
import { jobLimits } from './job-limits/job-limits.ts'
import { jobOutcomes } from './job-outcomes/job-outcomes.ts'
import { jobSteps } from './job-steps/job-steps.ts'
import { keyOrder } from './key-order.ts'
import { lostPayloads } from './lost-payloads/lost-payloads.ts'
import { membership } from './membership.ts'
import { monitoring } from './monitoring.ts'
import { outages } from './outages/outages.ts'
import { overlays } from './overlays.ts'
import { parkedJobs } from './parked-jobs.ts'
import { pipeline } from './pipeline.ts'
import { protectedBacklogs } from './protected-backlogs.ts'
import { protectedMessages } from './protected-messages.ts'
import { protectedTopics } from './protected-topics.ts'
import { publishSubscribe } from './publish-subscribe.ts'
import { queueGroups } from './queue-groups.ts'
import { raft } from './raft/raft.ts'
import { rateLimits } from './rate-limits.ts'
import { rejoining } from './rejoining.ts'
import { crowdedJobs, replicatedJobs } from './replicated-jobs/replicated-jobs.ts'
import { replicatedTopics } from './replicated-topics/replicated-topics.ts'
import { realTime, requestResponse } from './request-response.ts'
import { resumption } from './resumption/resumption.ts'
import { senderOutage } from './resumption/sender-outage.ts'
import { revocationLists } from './revocation-lists/revocation-lists.ts'
import { revocations } from './revocations.ts'
import { lateBroadcasts } from './slow-links/late-broadcasts.ts'
import { slowLinks } from './slow-links/slow-links.ts'
import { spending } from './spending/spending.ts'
import { streamingJobs } from './streaming-jobs.ts'
import { topicCycles } from './topic-cycles.ts'
import { topicViews } from './topic-views/topic-views.ts'
import { totalOrder } from './total-order/total-order.ts'
import type { Scenario } from './types.ts'
import { workerPool } from './worker-pool/worker-pool.ts'

const claims: readonly Scenario[] = [
  atLeastOnce,
  atLeastOnceInTime,
  atMostOnce,
  durable,
  dataFaults,
  exactlyOnce,
  keyOrder,
  causal,
  requestResponse,
  realTime,
  publishSubscribe,
  durableSubscriptions,
  queueGroups,
  topicViews,
  groupKeys,
  protectedMessages,
  protectedTopics,
  protectedBacklogs,
  membership,
  rejoining,
  monitoring,
  gossip,
  gossipMaps,
  hyparview,
  overlays,
  pipeline,
  workerPool,
  jobEngine,
  jobOutcomes,
  parkedJobs,
  streamingJobs,
  flow,
  rateLimits,
  invitations,
  revocations,
  revocationLists,
  totalOrder,
  raft,
  consensus,
  consensusRecovery,
  controlPlane,
  rollingUpdate,
  leaderPlacement,
  leaderNoise,
  leaderUplink,
  lateDisks,
  voterDisks,
  lostPayloads,
  fullDisks,
  replicatedJobs,
  crowdedJobs,
  jobSteps,
  jobLimits,
  spending,
  interruptions,
  waitInterruptions,
  outages,
  httpWorkers,
  httpInterruptions,
  commandInterruptions,
  replicatedTopics,
  topicCycles,
  ...slowLinks,
  lateBroadcasts,
  resumption,
  senderOutage,
  acceptedWork
]

export const scenarios: readonly Scenario[] = [...claims, determinism(claims)]

/** Large experiments that report figures. They run only when named. */
export const experiments: readonly Scenario[] = [hyparview1000, hyparview10000]
