/** Mutants of worker pools: slots, returned jobs, cancellation and draining. */

import type { Mutant } from './types.ts'

const POOL = { guarantee: 'a pool shares and finishes its jobs', scenario: 'worker-pool' } as const

export const workerPool: readonly Mutant[] = [
  {
    ...POOL,
    name: 'a freed slot is not offered',
    soon: true,
    file: 'src/agent/handlers/handler-queue.ts',
    find: 'if (this.reservations.length > 0) this.#host.offers.offer(this)',
    replace: ''
  },
  {
    ...POOL,
    name: 'jobs that wait for their key use up free slots',
    file: 'src/agent/handlers/handler-queue.ts',
    find: '(this.length - this.blocked)',
    replace: 'this.length'
  },
  {
    ...POOL,
    name: 'a cancelled run frees its slot before the handler returns',
    file: 'src/agent/handlers/receivers.ts',
    find: '&& this.unusedSlots > 0 &&',
    replace: '&& this.unusedSlots + this.abandoned > 0 &&'
  },
  {
    ...POOL,
    name: 'a lease limits the handler like an explicit timeout',
    file: 'src/agent/handlers/receivers.ts',
    find: 'context.message.guarantee?.lease === true ? undefined : context.inbound.timeout',
    replace: 'context.inbound.timeout'
  },
  {
    ...POOL,
    name: 'a returned message is acknowledged',
    file: 'src/agent/work-item.ts',
    find: 'else item.refuse(error)',
    replace: 'else item.done()'
  },
  {
    ...POOL,
    name: 'a returned job counts as failed',
    file: 'src/agent/work-item.ts',
    find: "new MeshError('ERR_RETURNED',",
    replace: "new MeshError('ERR_TERMINATED',"
  },
  {
    ...POOL,
    name: 'a job that waited for its key is dropped',
    file: 'src/agent/handlers/receivers.ts',
    find: 'if (next !== undefined) this.#next.push(next)',
    replace: ''
  },
  {
    ...POOL,
    name: 'jobs of one key leave in reverse order',
    file: 'src/delivery/core/key-order.ts',
    find: 'lane.line.push(item)',
    replace: 'lane.line.unshift(item)'
  },
  {
    ...POOL,
    name: 'a cancellation does not reach the delivery',
    file: 'src/agent/agent.ts',
    find: 'return this.#node.cancel(this.#sends.source, id)',
    replace: 'return true'
  },
  {
    ...POOL,
    name: 'a draining worker keeps its queue',
    file: 'src/agent/handlers/handler-queue.ts',
    find: 'for (const item of this.extractAll((item) => this.#goesElsewhere(item))) this.#sendElsewhere(item)',
    replace: ''
  },
  {
    ...POOL,
    name: 'a drain does not wait for running handlers',
    file: 'src/agent/handlers/inbox.ts',
    find: 'return this.active > 0 || ',
    replace: 'return '
  }
]
