/** Plans the offline recovery of a group that has lost its majority. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Disk } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import { members } from '../core/raft/configuration.ts'
import { withFormerMembers } from '../core/raft/recovery-guard.ts'
import { inspect } from './load.ts'
import { checkGroup } from './members.ts'
import { Keys } from './raft-store.ts'
import { encodeRecovery } from './records.ts'

export interface RecoverySummary {
  readonly group: string
  /** The only voter after the recovery. */
  readonly survivor: string
  /** The members that are removed and fenced. */
  readonly removed: readonly string[]
  /** The end of the survivor's log. The best survivor has the highest term, then the highest index. */
  readonly lastTerm: number
  readonly lastIndex: number
  /** Entries that are not known to be committed. They are kept, because clients may have seen them succeed. */
  readonly unconfirmed: number
  /** The group has already been recovered on another node, which probably has newer data. */
  readonly superseded: boolean
}

export interface RecoveryPlan {
  readonly summary: RecoverySummary
  /** Stores the request. Rebuilding the group needs the program's state machine, so it happens at the next open. */
  confirm(): Promise<void>
}

/**
 * Plans to rebuild a group from the store of a stopped node, without changing the store. Rejects with
 * `ERR_NO_CONSENSUS` if the store has no log of the group, and with `ERR_CORRUPT` if the log is damaged.
 */
export async function planRecovery(store: Store, marks: Disk, group: string, self: string): Promise<RecoveryPlan> {
  checkGroup(group)
  const { base, log, recovery, restoreId, configuration } = await inspect(store, group, marks)
  const last = log.entries.at(-1) ?? base.snapshot
  if (last.index === 0 && recovery.epoch === 0) {
    const text = `This data folder has no log of the group ${JSON.stringify(group)}. Use the folder of a voter or learner.`
    throw new MeshError('ERR_NO_CONSENSUS', text, { details: { group } })
  }
  // The latest configuration may be uncommitted, so the members of earlier ones may still consider themselves voters.
  const logged = log.entries.flatMap((entry) => (entry.kind === 'configuration' ? [entry.configuration] : []))
  const former = withFormerMembers(recovery, [base.snapshot.configuration, ...logged].reverse().flatMap(members))
  const value = encodeRecovery({ ...recovery, former, request: restoreId })
  return {
    summary: {
      group,
      survivor: self,
      removed: members(configuration).filter((peer) => peer !== self),
      lastTerm: last.term,
      lastIndex: last.index,
      unconfirmed: Math.max(0, last.index - Math.max(log.hardState.commit, base.snapshot.index)),
      superseded: last.index < recovery.epoch
    },
    confirm: () => store.write([{ key: new Keys(group).recovery, value }])
  }
}
