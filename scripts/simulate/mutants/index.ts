/** The list of all mutants. */

import { acceptedWork } from './accepted-work.ts'
import { causalOrder } from './causal-order.ts'
import { consensus } from './consensus.ts'
import { controlPlane } from './control-plane.ts'
import { dataFaults } from './data-faults.ts'
import { deadLetters } from './dead-letters.ts'
import { duplicates } from './duplicates.ts'
import { fullDisks } from './full-disks.ts'
import { gaps } from './gaps.ts'
import { gossip } from './gossip.ts'
import { httpWorkers } from './http-workers.ts'
import { interruptions } from './interruptions.ts'
import { jobEngine } from './job-engine.ts'
import { jobLimits } from './job-limits.ts'
import { jobSteps } from './job-steps.ts'
import { keyOrder } from './key-order.ts'
import { keys } from './keys.ts'
import { lostPayloads } from './lost-payloads.ts'
import { messageLoss } from './message-loss.ts'
import { outages } from './outages.ts'
import { overlay } from './overlay.ts'
import { protection } from './protection.ts'
import { queueGroups } from './queue-groups.ts'
import { raft } from './raft.ts'
import { recovery } from './recovery.ts'
import { replicatedJobs } from './replicated-jobs.ts'
import { replicatedTopics } from './replicated-topics.ts'
import { resumption } from './resumption.ts'
import { rollingUpdate } from './rolling-update.ts'
import { slowLinks } from './slow-links.ts'
import { spending } from './spending.ts'
import { topicViews } from './topic-views.ts'
import { totalOrder } from './total-order.ts'
import type { Mutant } from './types.ts'
import { workerPool } from './worker-pool.ts'

export const mutants: readonly Mutant[] = [
  ...messageLoss,
  ...duplicates,
  ...dataFaults,
  ...keyOrder,
  ...causalOrder,
  ...deadLetters,
  ...workerPool,
  ...jobEngine,
  ...gaps,
  ...topicViews,
  ...queueGroups,
  ...raft,
  ...totalOrder,
  ...consensus,
  ...recovery,
  ...lostPayloads,
  ...controlPlane,
  ...rollingUpdate,
  ...replicatedJobs,
  ...jobSteps,
  ...jobLimits,
  ...spending,
  ...interruptions,
  ...outages,
  ...httpWorkers,
  ...replicatedTopics,
  ...fullDisks,
  ...gossip,
  ...keys,
  ...protection,
  ...overlay,
  ...slowLinks,
  ...resumption,
  ...acceptedWork
]
