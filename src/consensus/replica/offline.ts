import { PEERS_KEY } from '../../membership/stored-peers.ts'
import { FileDisk } from '../../storage/file-disk.ts'
import { FolderFiles } from '../../storage/folder/folder-files.ts'
import { lockFolder } from '../../storage/folder/folder-lock.ts'
import { openFolder } from '../../storage/folder/open-folder.ts'
import { systemRng } from '../../system/random.ts'
import { type PagedStates, planRecovery, type RecoveryPlan } from './recovery-plan.ts'
import { markRestored } from './store/restore-marker.ts'

/** Locks a data folder while `use` decides on a recovery. Rejects with `ERR_CONFIG` if a node runs on the folder. */
export async function withRecoveryPlan(
  dataDir: string,
  group: string,
  self: string,
  states: PagedStates,
  use: (plan: RecoveryPlan) => Promise<void>
): Promise<void> {
  await using _lock = await lockFolder(dataDir)
  const folder = FolderFiles.in(new FileDisk(dataDir))
  const { store, marks, close } = await openFolder({ folder, peer: self, rng: systemRng, markRestored })
  try {
    const plan = await planRecovery(store, marks, group, self, states)
    const confirm = async (): Promise<void> => {
      // The folder may be a volume snapshot in a drill. Reaching its former peers would fence the real voters.
      await store.write([{ key: PEERS_KEY, value: undefined }])
      await plan.confirm()
    }
    await use({ ...plan, confirm })
  } finally {
    await close()
  }
}
