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
    file: 'src/consensus/replica/store/load.ts',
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
    file: 'src/consensus/core/raft/recovery-election.ts',
    find: 'id < peer : lead > 0',
    replace: 'id < peer : lead < 0'
  },
  {
    name: 'a former member ignores the fence',
    guarantee,
    scenario,
    file: 'src/consensus/core/raft/recovery-guard.ts',
    find: 'if (known || isRival) this.#enterRecovery(recoveryIndex, from)',
    replace: ''
  },
  {
    name: 'a fence is not stored',
    guarantee,
    scenario,
    file: 'src/consensus/replica/recovery.ts',
    find: 'this.#saving = this.#save().catch(',
    replace: 'if (!this.#guard.fenced) this.#saving = this.#save().catch('
  },
  {
    name: 'one backup restored twice gives the same recovery index',
    guarantee,
    scenario,
    file: 'src/consensus/core/raft/recovery-index.ts',
    find: 'usable ? fromClock : highest + RECOVERY_STEP',
    replace: 'highest + RECOVERY_STEP'
  },
  {
    name: 'sequence numbers are reused after a recovery',
    guarantee,
    scenario,
    file: 'src/consensus/replica/raft-driver.ts',
    find: 'state.recover?.(recoveryIndex)',
    replace: ''
  },
  {
    name: 'the last commit index is not stored',
    guarantee,
    scenario,
    file: 'src/consensus/replica/raft-driver.ts',
    find: 'if (write?.sync === false) this.#saveCommitSoon()',
    replace: ''
  },
  {
    name: 'a voter with an empty disk is not noticed',
    guarantee,
    scenario: 'consensus-voter-disks',
    file: 'src/links/link-table.ts',
    find: 'store === undefined ? this.#hello : { ...this.#hello, store }',
    replace: 'this.#hello'
  },
  {
    name: "the members' store ids are not stored",
    guarantee,
    scenario: 'consensus-voter-disks',
    file: 'src/consensus/replica/store/load.ts',
    find: 'const known = await store.get(keys.stores)',
    replace: 'const known = undefined'
  },
  {
    name: 'a new store is never accepted',
    guarantee,
    scenario: 'consensus-voter-disks',
    file: 'src/consensus/core/raft/known-stores.ts',
    find: 'serial: this.#own.serial + 1',
    replace: 'serial: this.#own.serial'
  },
  {
    name: 'a recovery starts without an absent voter',
    guarantee,
    scenario: 'consensus-voter-disks',
    file: 'src/consensus/core/raft/recovery-election.ts',
    find: 'if (heard === undefined || heard.tick < this.#neededSince!) return false',
    replace: 'if (heard === undefined) return true'
  },
  {
    name: 'a failed write is taken for written',
    guarantee,
    scenario: 'consensus-voter-disks',
    file: 'src/consensus/replica/store/write-queue.ts',
    find: 'if (!waiting.inFlight) this.#start(waiting)',
    replace: 'if (!waiting.inFlight) this.#succeeded(waiting)'
  }
]
