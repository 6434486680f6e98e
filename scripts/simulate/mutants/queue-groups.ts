import type { Mutant } from './types.ts'

const promise = 'a queue group shares its publications'
const scenario = 'queue-groups'
const file = 'src/pubsub/core/queue-group.ts'
const reclaim = "if (member.delivery === 'at-least-once') this.#requeue(jobs)"

export const queueGroups: readonly Mutant[] = [
  {
    name: 'the jobs of a dead queue member are dropped',
    promise,
    scenario,
    file,
    find: reclaim,
    replace: 'if (jobs.length === 0) return'
  },
  {
    name: 'at-most-once queue jobs are redelivered',
    promise,
    scenario,
    file,
    find: reclaim,
    replace: 'if (jobs.length > 0) this.#requeue(jobs)'
  },
  {
    name: 'a busy queue member keeps unstarted jobs',
    promise,
    scenario,
    file: 'src/pubsub/core/queue-worker.ts',
    find: "if (this.#canReturn(task)) this.settle(task, 'returned')",
    replace: "if (this.state === 'closed') this.settle(task, 'returned')"
  }
]
