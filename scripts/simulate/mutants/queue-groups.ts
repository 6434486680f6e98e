/** Mutants of queue groups. */

import type { Mutant } from './types.ts'

const guarantee = 'a queue group shares its publications'
const scenario = 'queue-groups'
const file = 'src/pubsub/core/queue-group.ts'
const reclaim = "if (member.delivery === 'at-least-once') this.#requeue(jobs)"

export const queueGroups: readonly Mutant[] = [
  {
    name: 'the jobs of a dead queue member are dropped',
    guarantee,
    scenario,
    file,
    find: reclaim,
    replace: 'if (jobs.length === 0) return'
  },
  {
    name: 'at-most-once queue jobs are redelivered',
    guarantee,
    scenario,
    file,
    find: reclaim,
    replace: 'if (jobs.length > 0) this.#requeue(jobs)'
  },
  {
    name: 'a busy queue member keeps unstarted jobs',
    guarantee,
    scenario,
    file: 'src/pubsub/core/queue-worker.ts',
    find: "if (this.#canReturn(task)) this.settle(task, 'returned')",
    replace: "if (this.state === 'closed') this.settle(task, 'returned')"
  },
  {
    name: 'a poison publication is redelivered for ever',
    guarantee,
    scenario,
    file,
    find: 'job.crashed.length < this.#limits.maxCrashes ||',
    replace: 'job.crashed.length > 0 ||'
  },
  {
    name: 'a poison publication is dropped silently',
    guarantee,
    scenario,
    file,
    find: 'this.#ports.poisoned(job)',
    replace: 'void job'
  },
  {
    name: 'a queue job is given up one crash early',
    guarantee,
    scenario,
    file,
    find: 'job.crashed.length < this.#limits.maxCrashes ||',
    replace: 'job.crashed.length < this.#limits.maxCrashes - 1 ||'
  },
  {
    name: 'a returned queue job is forgotten',
    guarantee,
    scenario,
    soon: true,
    file,
    find: "if (outcome !== 'done') returned",
    replace: "if (outcome === 'failed') returned"
  }
]
