import { FileDisk } from '../../storage/file-disk.ts'
import { lockFolder } from '../../storage/folder-lock.ts'
import { openStore } from '../../storage/store.ts'
import { planRecovery, type RecoveryPlan } from './recovery-plan.ts'

/** Locks a data folder while `use` decides on a recovery. Rejects with `ERR_CONFIG` if a node runs on the folder. */
export async function withRecoveryPlan(
  dataDir: string,
  group: string,
  self: string,
  use: (plan: RecoveryPlan) => Promise<void>
): Promise<void> {
  await using _lock = await lockFolder(dataDir)
  const folder = new FileDisk(dataDir)
  const store = await openStore(folder.folder('store'))
  try {
    await use(await planRecovery(store, folder.folder('groups'), group, self))
  } finally {
    await store.close()
  }
}
