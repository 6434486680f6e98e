import type { Cluster } from '../../../scripts/simulate/scenarios/control-plane/cluster.ts'
import { markRestored } from '../../../src/consensus/replica/store/restore-marker.ts'
import { FolderFiles } from '../../../src/storage/folder/folder-files.ts'
import { type OpenFolder, openFolder } from '../../../src/storage/folder/open-folder.ts'
import { seededRng } from '../../../src/testing/random.ts'

/** Opens the data folder of a crashed node. */
export async function offline(
  cluster: Cluster,
  label: string,
  use: (folder: OpenFolder) => Promise<void>
): Promise<void> {
  const disk = cluster.world.disks.get(label)!.attach(cluster.world.time.clock())
  const folder = new FolderFiles(disk, disk.folder('groups'))
  const peer = await cluster.peerOf(label)
  const opened = await cluster.run(openFolder({ folder, peer, rng: seededRng(label), markRestored }))
  await cluster.run(use(opened))
  await cluster.run(opened.close())
}
