/** Stores which control plane a node has accepted or joined. */

import { CONFIGURED_ID } from '../../../protocols/consensus/announcement.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import type { Disk } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import type { FormationRecord } from '../core/control-plane/formation.ts'
import { inspect } from '../replica/store/load.ts'
import { CONTROL_PLANE } from './names.ts'

export type JoinedRecord = FormationRecord & { readonly id: string; readonly voters: readonly string[] }

const KEY = 'control-plane/formation'

export async function readFormationRecord(store: Store): Promise<FormationRecord | undefined> {
  const value = await store.get(KEY)
  return value === undefined ? undefined : (unpack(value) as FormationRecord)
}

export function writeFormationRecord(store: Store, record: FormationRecord): Promise<void> {
  const phase = record.phase === 'seen' ? 'joined' : record.phase
  return store.write([{ key: KEY, value: pack({ ...record, phase }) }])
}

/**
 * Describes a control plane whose log is in the store without a record. It was configured with `voters`, unless the
 * folder was `repaired` and has lost the record. Rejects with `ERR_CORRUPT` if the log is damaged.
 */
export async function findUnrecordedLog(
  store: Store,
  marks: Disk | undefined
): Promise<{ record: JoinedRecord; repaired: boolean } | undefined> {
  const { fresh, base, configuration, recovery } = await inspect(store, CONTROL_PLANE, marks)
  if (fresh || configuration.voters.length === 0) return undefined
  return { record: { phase: 'joined', id: CONFIGURED_ID, voters: base.voters }, repaired: recovery.restored }
}
