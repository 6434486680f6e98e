/** Entry point of a forked process that runs one member of the control plane. */
import { flushCompileCache } from 'node:module'
import { createNode, type Node, type NodeOptions } from '../../../../src/index.ts'
import { saveProfile, startProfile } from '../../harness/profile.ts'
import { serveCalls } from '../../harness/serve-calls.ts'
import { type UsageCalls, usageCalls } from '../../harness/usage.ts'

export interface VoterCalls extends UsageCalls {
  /** Resolves once the modules are loaded. */
  load(): Promise<void>
  start(options: NodeOptions): Promise<{ peer: string; address: string }>
  /** Whether this node leads the companion group. */
  isLeader(group: string): Promise<boolean>
  /** The peer IDs of the companion group's voters. */
  voters(group: string): Promise<readonly string[]>
  startProfile(name: string): Promise<void>
  saveProfile(): Promise<void>
}

let node: Node
const status = (name: string) => node.controlPlane().groups.find(({ group }) => group === name)

serveCalls<VoterCalls>({
  ...usageCalls,

  async load() {},

  async start(options) {
    node = await createNode(options)
    // The node has loaded further modules.
    flushCompileCache()
    return { peer: String(node.peerId), address: String(node.multiaddrs[0]) }
  },

  isLeader: async (group) => status(group)?.role === 'leader',
  voters: async (group) => status(group)?.voters ?? [],
  startProfile,
  saveProfile
})
