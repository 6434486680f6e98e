import type { Libp2p } from '@libp2p/interface'
import type { NodeConfig } from './config/config.ts'
import { MeshNode } from './mesh-node.ts'
import type { Node } from './node.ts'
import type { Platform } from './platform.ts'
import { Services } from './services.ts'

/** Builds a node on a real or simulated platform, and starts it unless `config.start` is false. */
export async function assemble(config: NodeConfig, platform: Platform, libp2p?: Libp2p): Promise<Node> {
  const node = new MeshNode(config, new Services(config, platform), libp2p)
  if (config.start) await node.start()
  return node
}
