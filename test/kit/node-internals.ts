import type { Node, NodeOptions } from '../../src/index.ts'
import { loadIdentity, seedOf } from '../../src/network/crypto/identity.ts'
import { createLibp2pNetwork } from '../../src/network/network.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { MeshNode } from '../../src/node/mesh-node.ts'
import { Services } from '../../src/node/services.ts'
import { HostKey } from '../../src/security/keys/host-key.ts'
import { systemClock } from '../../src/system/clock.ts'
import { systemRng } from '../../src/system/random.ts'

/** A libp2p node with its internal services exposed. */
export interface NodeInternals extends AsyncDisposable {
  readonly node: Node
  readonly services: Services
  readonly peer: string
  readonly host: HostKey
  /** Wall-clock skew in ms. */
  readonly clock: { ahead: number }
}

export async function openInternals(options: NodeOptions = {}): Promise<NodeInternals> {
  const config = resolveConfig(options)
  const identity = await loadIdentity()
  const network = await createLibp2pNetwork({ identity, listen: config.listen })
  const host = new HostKey(seedOf(identity))
  const clock = { ...systemClock, ahead: 0, now: () => systemClock.now() + clock.ahead }
  const services = new Services(config, { network, identity: host, clock, rng: systemRng })
  const node = new MeshNode(config, services, network.libp2p)
  const insides: NodeInternals = {
    node,
    services,
    host,
    peer: identity.peer,
    clock,
    [Symbol.asyncDispose]: () => node.stop({ drain: false })
  }
  await node.start()
  if (config.bootstrap.length > 0) await node.ready({ peers: 1, timeout: 60_000 })
  return insides
}
