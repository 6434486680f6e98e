import type { Node, NodeOptions } from '../../src/index.ts'
import { loadIdentity, seedOf } from '../../src/network/crypto/identity.ts'
import { createLibp2pNetwork, type Libp2pNetwork } from '../../src/network/network.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import type { NodeEvent } from '../../src/node/events.ts'
import { Lifecycle } from '../../src/node/lifecycle.ts'
import { Services } from '../../src/node/services.ts'
import type { PublishedMessage } from '../../src/pubsub/common/publishing.ts'
import { PublicationFactory } from '../../src/pubsub/common/publishing.ts'
import { HostKey } from '../../src/security/keys/host-key.ts'
import { systemClock } from '../../src/system/clock.ts'
import { systemRng } from '../../src/system/random.ts'
import { until } from './until.ts'

/** A mesh member with exposed internals, so that tests can make it misbehave. */
export interface Insider extends AsyncDisposable {
  readonly peer: string
  readonly services: Services
  readonly network: Libp2pNetwork
  readonly events: readonly NodeEvent[]
  /** A publication with an arbitrary source, for `services.pubsub`. */
  message(source: string, topic: string, data: unknown): PublishedMessage
}

export async function insiderAmong(nodes: readonly Node[], options: NodeOptions = {}): Promise<Insider> {
  const bootstrap = nodes.flatMap(({ multiaddrs }) => multiaddrs)
  const config = resolveConfig({ name: 'insider', bootstrap, ...options })
  const identity = await loadIdentity(undefined)
  const network = await createLibp2pNetwork({ identity, listen: config.listen })
  const events: NodeEvent[] = []
  const services = new Services(config, {
    network,
    clock: systemClock,
    rng: systemRng,
    identity: new HostKey(seedOf(identity)),
    log: (event) => events.push(event)
  })
  const lifecycle = new Lifecycle(services)
  await lifecycle.start()
  await services.membership.joined(nodes.length)
  await until('all to know the insider', () =>
    nodes.every((node) => node.peers().some(({ peerId }) => String(peerId) === identity.peer))
  )
  const publications = new PublicationFactory(services.messageBuilder, () => undefined)
  const message = (source: string, topic: string, data: unknown): PublishedMessage =>
    publications.message(source, topic, data, {}, undefined, Date)
  return { peer: identity.peer, services, network, events, message, [Symbol.asyncDispose]: () => lifecycle.close() }
}
