/** Mutants of the voters' disk budget. Each triggers a check in `scenarios/full-disks.ts`. */

import type { Mutant } from './types.ts'

const DISKS = { guarantee: 'full disks do not stop the backlog', scenario: 'full-disks' } as const
const PLAN = 'src/consensus/core/control-plane/disk-plan.ts'
const VOTER_DISKS = 'src/consensus/control-plane/voter-disks.ts'

export const fullDisks: readonly Mutant[] = [
  {
    ...DISKS,
    name: 'the leader takes work until the disks are full',
    soon: true,
    file: 'src/consensus/paged/proposer.ts',
    find: 'return this.disks.refusal(state, bytes, this.#pendingBytes, owned)',
    replace: 'return undefined'
  },
  {
    ...DISKS,
    name: 'the smallest disk limits the whole group',
    file: PLAN,
    find: 'b.limit - a.limit)[Math.min(reports.length - 1, Math.floor(voters / 2))]',
    replace: 'a.limit - b.limit)[0]'
  },
  {
    ...DISKS,
    name: 'one backlog takes the space of the other group',
    file: PLAN,
    find: 'limit - Math.max(others, OTHER_GROUP_SHARE * capacity)',
    replace: 'others > OTHER_GROUP_SHARE * capacity ? 0 : limit - OTHER_GROUP_SHARE * capacity'
  },
  {
    ...DISKS,
    name: 'filling disks raise no warning',
    file: VOTER_DISKS,
    find: 'const WARN_AT = 0.75',
    replace: 'const WARN_AT = 2'
  },
  {
    ...DISKS,
    name: 'a stored job is refused on full disks',
    file: 'src/jobs/leader/intake.ts',
    find: 'if (results.includes(Admission.duplicate)) return { results }',
    replace: ''
  },
  {
    ...DISKS,
    name: 'a stored publication is refused on full disks',
    file: 'src/pubsub/replicated/leader/intake.ts',
    find: 'if (one.original === undefined) one.refusal',
    replace: 'one.refusal'
  },
  {
    ...DISKS,
    name: 'finished jobs keep their space on full disks',
    file: 'src/jobs/leader/proposer.ts',
    find: 'if (kept === undefined) return this.#limits',
    replace: 'return this.#limits'
  },
  {
    ...DISKS,
    name: 'read publications keep their space on full disks',
    file: 'src/pubsub/replicated/leader/evictor.ts',
    find: 'this.#proposer.disks.kept(state)',
    replace: 'undefined'
  },
  {
    ...DISKS,
    name: 'unread publications are evicted to make room',
    file: 'src/pubsub/replicated/leader/evictor.ts',
    find: '(isOver ? table.log.bytes : sumOf(read))',
    replace: '(isOver ? table.log.bytes : table.log.diskBytes)'
  },
  {
    ...DISKS,
    name: 'a store compacts only once its disk is full',
    file: 'src/storage/store/compaction.ts',
    find: 'if (isTight && this.#isUrgent(oldest)) return true',
    replace: ''
  },
  {
    ...DISKS,
    name: 'entries do not wait for compaction',
    file: 'src/consensus/replica/replica.ts',
    find: 'this.#engine.snapshots.isBehind || ',
    replace: ''
  },
  {
    ...DISKS,
    name: 'a voter that lacked space never takes entries again',
    file: 'src/consensus/replica/replica.ts',
    find: '|| this.#engine.lacksSpace()',
    replace: '|| (this.wasShort ||= this.#engine.lacksSpace())'
  },
  {
    ...DISKS,
    name: 'results are refused on full disks',
    file: 'src/jobs/leader/leadership.ts',
    find: "case 'report':",
    replace: `case 'report':
        if (this.#proposer.refusal(this.#state, 50_000)) throw new MeshError('ERR_OVERLOADED', 'full')`
  }
]
