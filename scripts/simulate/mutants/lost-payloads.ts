/** Mutants of the handling of payloads that are missing, lost on every voter, or from another history. */

import type { Mutant } from './types.ts'

const PAYLOADS = { guarantee: 'a lost payload affects nothing else', scenario: 'lost-payloads' } as const

export const lostPayloads: readonly Mutant[] = [
  {
    ...PAYLOADS,
    soon: true,
    name: 'a page is lost although an absent voter has not answered',
    file: 'src/consensus/paged/page-repair.ts',
    find: 'replies.get(peer)?.[i] === false',
    replace: '(replies.get(peer)?.[i] ?? false) === false'
  },
  {
    ...PAYLOADS,
    name: 'a voter that has been replaced is still awaited',
    file: 'src/consensus/paged/page-repair.ts',
    find: 'wanted.includes(peer))',
    replace: 'true)'
  },
  {
    ...PAYLOADS,
    name: 'a lost page keeps a voter from catching up',
    file: 'src/consensus/paged/paged-replica.ts',
    find: 'this.state.pages.lost.size',
    replace: '0'
  },
  {
    ...PAYLOADS,
    name: 'a job in a lost page keeps waiting',
    file: 'src/jobs/leader/leadership.ts',
    find: 'table.unfinishedIn(pages.lost)',
    replace: 'table.unfinishedIn(new Set())'
  },
  {
    ...PAYLOADS,
    name: 'list() needs the page of every job',
    file: 'src/jobs/leader/queries.ts',
    find: 'state.readPartly(row, call?.id, (stored)',
    replace: 'state.read(row, (stored)'
  },
  {
    ...PAYLOADS,
    name: 'a subscription skips a lost publication without a gap',
    file: 'src/pubsub/replicated/leader/log-reads.ts',
    find: 'if (gap === undefined) return reply',
    replace: 'return reply'
  },
  {
    ...PAYLOADS,
    name: 'a queue group skips a lost publication without a gap',
    file: 'src/pubsub/replicated/leader/queue-window.ts',
    find: ' + (read.gap?.messages ?? 0)',
    replace: ''
  },
  {
    ...PAYLOADS,
    name: 'a snapshot has no checksums, so a page of another history is served',
    file: 'src/consensus/paged/paged-state.ts',
    find: 'checksums ?? new Map()',
    replace: 'new Map()'
  }
]
