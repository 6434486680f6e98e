/** Plans the offline recovery of a group that has lost its majority. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import type { Disk } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import { companionRecord, companionRecords } from '../control-plane/companion-record.ts'
import { COMPANIONS, CONTROL_PLANE, companionGroup } from '../control-plane/names.ts'
import { members } from '../core/raft/configuration.ts'
import { withFormerMembers } from '../core/raft/recovery-guard.ts'
import type { PagedState, PagedStateComponents } from '../paged/paged-state.ts'
import { checkGroup } from './members.ts'
import { inspect } from './store/load.ts'
import { Keys } from './store/raft-store.ts'
import { encodeRecovery } from './store/records.ts'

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
  /** The group itself, and those that are recovered with it. */
  readonly groups: readonly RecoveredLog[]
}

export interface RecoveredLog {
  readonly group: string
  readonly lastTerm: number
  readonly lastIndex: number
  /** The pages that the log refers to and this node lacks. Undefined if this release cannot read the log. */
  readonly missingPayloads: number | undefined
  /** The node was restored or had lost its disk, and has not caught up since. */
  readonly restored: boolean
}

/** The state machines of the companion groups, by name. */
export type PagedStates = Readonly<Record<string, new (components: PagedStateComponents) => PagedState<unknown>>>

export interface RecoveryPlan {
  readonly summary: RecoverySummary
  /** Stores the request. Rebuilding the group needs the program's state machine, so it happens at the next open. */
  confirm(): Promise<void>
}

/**
 * Plans to rebuild a group from the store of a stopped node, without changing the store. Rejects with
 * `ERR_NO_CONSENSUS` if the store has no log of the group, and with `ERR_CORRUPT` if the log is damaged.
 */
export async function planRecovery(
  store: Store,
  marks: Disk,
  group: string,
  self: string,
  states: PagedStates = {}
): Promise<RecoveryPlan> {
  checkGroup(group)
  const found = await inspect(store, group, marks)
  const { base, log, recovery, configuration } = found
  const last = log.entries.at(-1) ?? base.snapshot
  if (last.index === 0 && recovery.recoveryIndex === 0) {
    const isCompanion = COMPANIONS.some((name) => name === group)
    const advice = isCompanion
      ? `Recover "${CONTROL_PLANE}", which includes it.`
      : 'Use the folder of a voter or learner.'
    const text = `This data folder has no log of the group ${JSON.stringify(group)}. ${advice}`
    throw new MeshError('ERR_NO_CONSENSUS', text, { details: { group } })
  }
  const changes = [requestOf(group, found)]
  if (group === CONTROL_PLANE) changes.push(...(await companionRequests(store, marks, self, formerMembersOf(found))))
  const groups = [logOf(group, found, 0)]
  for (const [name, State] of group === CONTROL_PLANE ? Object.entries(states) : []) {
    const held = await inspect(store, companionGroup(name), marks)
    groups.push(logOf(name, held, missingPages(store, held, State)))
  }
  return {
    summary: {
      group,
      survivor: self,
      removed: members(configuration).filter((peer) => peer !== self),
      lastTerm: last.term,
      lastIndex: last.index,
      unconfirmed: Math.max(0, last.index - Math.max(log.hardState.commit, base.snapshot.index)),
      superseded: last.index < recovery.recoveryIndex,
      groups
    },
    confirm: () => store.write(changes)
  }
}

type Inspection = Awaited<ReturnType<typeof inspect>>

function logOf(group: string, { base, log, recovery }: Inspection, missingPayloads: number | undefined): RecoveredLog {
  const { term, index } = log.entries.at(-1) ?? base.snapshot
  return { group, lastTerm: term, lastIndex: index, missingPayloads, restored: recovery.restored }
}

/** Applies the whole log in memory, as the recovery will. The state's deletions do not reach the store. */
function missingPages(store: Store, { base, data, log }: Inspection, State: PagedStates[string]): number | undefined {
  const readOnly = { keys: store.keys.bind(store), version: store.version.bind(store), writeLater: () => {} }
  const state = new State({ store: readOnly as unknown as Store, fetch: async () => new Map(), onMissing: () => {} })
  try {
    if (base.snapshot.index > 0) state.restore(data)
    for (const entry of log.entries) if (entry.kind === 'command') state.apply(entry.data, entry)
  } catch {
    return undefined
  }
  state.start()
  return state.pages.missing.size
}

/** The latest configuration may be uncommitted, so the members of earlier ones may still consider themselves voters. */
function formerMembersOf({ base, log }: Inspection): string[] {
  const logged = log.entries.flatMap((entry) => (entry.kind === 'configuration' ? [entry.configuration] : []))
  return [base.snapshot.configuration, ...logged].reverse().flatMap(members)
}

function requestOf(group: string, found: Inspection, alsoFormer: readonly string[] = []): Change {
  const { recovery, restoreId } = found
  const former = withFormerMembers(recovery, [...formerMembersOf(found), ...alsoFormer])
  return { key: new Keys(group).recovery, value: encodeRecovery({ ...recovery, former, request: restoreId }) }
}

/**
 * Companion groups have lost the same majority. One of which this node has no log starts again empty, because it could
 * otherwise wait forever for the founders that the control plane has recorded.
 */
async function companionRequests(store: Store, marks: Disk, self: string, former: string[]): Promise<Change[]> {
  const changes: Change[] = []
  const records = new Map<string, readonly string[]>(COMPANIONS.map((name) => [name, []]))
  for await (const [name, voters] of companionRecords(store)) records.set(name, voters)
  for (const [name, voters] of records) {
    const group = companionGroup(name)
    changes.push(requestOf(group, await inspect(store, group, marks), former))
    if (voters.length === 0) changes.push(companionRecord(name, [self]))
  }
  return changes
}
