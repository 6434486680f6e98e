/** Mutants of consensus restore and recovery. */

import type { Mutant } from './types.ts'

const guarantee = 'a group survives restores'
const scenario = 'consensus-recovery'

export const recovery: readonly Mutant[] = [
  {
    name: 'a restored voter votes at once',
    guarantee,
    scenario,
    seed: 1,
    file: 'src/consensus/core/raft/recovery-guard.ts',
    find: "if (kind === 'vote') return this.#admitCandidate(message)",
    replace:
      "if (kind === 'vote' && !message.force) return true\n    if (kind === 'vote') return this.#admitCandidate(message)"
  },
  {
    name: "a restart ends a restored voter's abstention",
    guarantee,
    scenario,
    file: 'src/consensus/replica/load.ts',
    find: 'restored: record.restored || newlyRestored',
    replace: 'restored: newlyRestored'
  },
  {
    name: 'a restored voter trusts a leader elected before the restore',
    guarantee,
    scenario,
    file: 'src/consensus/core/raft/recovery-guard.ts',
    find: 'term > (this.#challenged.get(from) ?? Infinity)',
    replace: 'term > 0'
  },
  {
    name: 'a copied-back folder is not noticed',
    guarantee,
    scenario,
    file: 'src/consensus/core/raft/recovery-guard.ts',
    find: 'return message.commit > log.last',
    replace: 'return false'
  },
  {
    name: 'restored voters continue from the oldest backup',
    guarantee,
    scenario,
    file: 'src/consensus/core/raft/recovery-guard.ts',
    find: 'id < peer : lead > 0',
    replace: 'id < peer : lead < 0'
  },
  {
    name: 'a former member ignores the fence',
    guarantee,
    scenario,
    file: 'src/consensus/core/raft/recovery-guard.ts',
    find: 'if (known || isRival) this.#enterEpoch(epoch, from)',
    replace: ''
  },
  {
    name: 'a fence is not stored',
    guarantee,
    scenario,
    file: 'src/consensus/replica/recovery.ts',
    find: 'this.#save().catch(',
    replace: 'if (!this.#guard.fenced) this.#save().catch('
  },
  {
    name: 'one backup restored twice gives the same epoch',
    guarantee,
    scenario,
    file: 'src/consensus/core/raft/epoch.ts',
    find: 'usable ? fromClock : highest + EPOCH_STEP',
    replace: 'highest + EPOCH_STEP'
  },
  {
    name: 'sequence numbers are reused in a new epoch',
    guarantee,
    scenario,
    file: 'src/consensus/replica/raft-driver.ts',
    find: 'state.startEpoch?.(epoch)',
    replace: ''
  },
  {
    name: 'the last commit index is not stored',
    guarantee,
    scenario,
    file: 'src/consensus/replica/raft-driver.ts',
    find: 'if (write?.sync === false) this.#saveCommitSoon()',
    replace: ''
  }
]
