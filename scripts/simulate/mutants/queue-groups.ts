/** Mutants of queue groups. */

import type { Mutant } from './types.ts'

const guarantee = 'a queue group shares its publications'
const scenario = 'queue-groups'
const file = 'src/pubsub/queue/core/queue-group.ts'
const reclaim = "if (member.delivery !== 'at-least-once')"

export const queueGroups: readonly Mutant[] = [
  {
    name: 'the jobs of a dead queue member are dropped',
    guarantee,
    scenario,
    file,
    find: reclaim,
    replace: 'if (now >= 0)'
  },
  {
    name: 'at-most-once queue jobs are redelivered',
    guarantee,
    scenario,
    file,
    find: reclaim,
    replace: 'if (now < 0)'
  },
  {
    name: 'a busy queue member keeps unstarted jobs',
    guarantee,
    scenario,
    file: 'src/pubsub/queue/core/queue-worker.ts',
    find: "if (!isKept && this.#canReturn(task)) this.settle(task, 'returned')",
    replace: "if (this.state === 'closed') this.settle(task, 'returned')"
  },
  {
    name: 'a poison publication is redelivered for ever',
    guarantee,
    scenario,
    file,
    find: "delay === undefined ? 'ERR_MAX_RETRIES' : undefined",
    replace: 'undefined'
  },
  {
    name: 'a poison publication is dropped silently',
    guarantee,
    scenario,
    file,
    find: 'this.#ports.gaveUp(item, code)',
    replace: 'void item'
  },
  {
    name: 'a queue job is given up one retry early',
    guarantee,
    scenario,
    file,
    find: 'const limits = { maxRetries, ',
    replace: 'const limits = { maxRetries: maxRetries - 1, '
  },
  {
    name: 'a returned queue job is forgotten',
    guarantee,
    scenario,
    soon: true,
    file,
    find: "if (outcome !== 'done') returned",
    replace: "if (outcome === 'failed') returned"
  },
  {
    name: 'a queue group stops collecting when its last member closes',
    guarantee,
    scenario,
    file,
    find: 'collects, isFirstHand: true',
    replace: 'collects: collects && failed, isFirstHand: true'
  },
  {
    name: 'a broken queue member is never ejected',
    guarantee,
    scenario,
    file,
    find: 'if (!outliers.isEjected(worker, now) || outliers.isFailing(now)) return false',
    replace: 'if (now >= 0) return false'
  },
  {
    name: 'a queue group runs at full speed while every member fails',
    guarantee,
    scenario,
    file,
    find: 'member.pool.outliers.isFailing(now) ? 0 : ',
    replace: ''
  },
  {
    name: 'a queue group stays slow after a probe has succeeded',
    guarantee,
    scenario,
    file,
    find: 'outliers.itemSucceeded(worker, item.assignedAt)',
    replace: 'outliers.itemEnded(item.assignedAt, now)'
  },
  {
    name: 'a queue job that survived an outage runs again',
    guarantee,
    scenario,
    file,
    find: 'if (this.#backlog.remove(item)) member.inFlight.set(tag, item)',
    replace: 'void [tag, item]'
  },
  {
    name: 'a queue member does not repeat lost outcomes',
    guarantee,
    scenario,
    file: 'src/pubsub/queue/core/queue-worker.ts',
    find: 'slice(probed ? 0 : source.reported)',
    replace: 'slice(source.reported)'
  }
]
