/** Mutants of the handling of clones, restores and disk faults. */

import type { Mutant } from './types.ts'

const common = { guarantee: 'data faults lose nothing silently', scenario: 'data-faults' } as const

export const dataFaults: readonly Mutant[] = [
  {
    ...common,
    name: 'a running clone is never detected',
    file: 'src/membership/core/view/identity-conflict.ts',
    find: 'const proven = theirs !== undefined &&',
    replace: 'const proven = theirs === -1 &&'
  },
  {
    ...common,
    name: 'an earlier process is taken for a running clone',
    soon: true,
    file: 'src/membership/core/view/identity-conflict.ts',
    find: 'const isNews = proven &&',
    replace: 'const isNews ='
  },
  {
    ...common,
    name: 'a restored sender believes every duplicate answer',
    file: 'src/delivery/sender/sends/collisions.ts',
    find: 'if (claim === undefined || send.gone)',
    replace: 'if (claim !== null)'
  },
  {
    ...common,
    name: 'a restart forgets which numbers are unverified',
    file: 'src/delivery/core/sequence-history.ts',
    find: 'stored?.unverified ?? []',
    replace: '[]'
  },
  {
    ...common,
    name: 'a refused write runs the handler again',
    file: 'src/delivery/receiver/producer.ts',
    find: 'if (isRetryableWrite(error))',
    replace: 'if (error === null)'
  },
  {
    ...common,
    name: 'a refused commit is recorded without its changes',
    file: 'src/delivery/receiver/producer.ts',
    find: '(retry === undefined ? write() : retry(write))',
    replace: 'write().catch(() => this.record(delivery))'
  },
  {
    ...common,
    name: 'a retried commit stores its changes and still refuses the message',
    file: 'src/delivery/receiver/producer.ts',
    find: '(retry === undefined ? write() : retry(write))',
    replace: 'write().catch((error) => retry(() => this.#host.write([], changes)).then(() => Promise.reject(error)))'
  },
  {
    ...common,
    name: 'repair does not report what it dropped',
    file: 'src/storage/folder/integrity.ts',
    find: 'return repaired',
    replace: 'return []'
  },
  {
    ...common,
    name: 'a restored publication log is taken for the original',
    file: 'src/pubsub/log/core/log-history.ts',
    find: 'return Math.min(sequence, shared.sequence)',
    replace: 'return headOf(theirs)'
  }
]
