/** One of the three processes that keep the jobs: `node voter.ts NAME BOOTSTRAP_ADDRESS DATA_DIR`. */
import { createNode } from 'phoenix-mesh'

const [name, bootstrap, dataDir] = process.argv.slice(2) as [string, string, string]
// The first three nodes with this setting form the control plane. They need no list of each other's peer IDs.
const node = await createNode({ name, dataDir, bootstrap: [bootstrap], controlPlane: { expect: 3 } })
process.once('disconnect', () => process.exit())

// This only tells the example which process to kill.
for await (const event of node.events()) {
  if (event.kind !== 'consensus-leader' || event.group !== 'jobs') continue
  if (event.leader === String(node.peerId)) process.send!('elected')
}
