import type { Channel } from '../../src/base/ports.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import type { HostLimits } from '../../src/network/limits.ts'
import { createLibp2pNetwork, type Libp2pNetwork, type NetworkOptions } from '../../src/network/network.ts'
import { until as wait } from '../kit/until.ts'

export const LOOPBACK = ['/ip4/127.0.0.1/tcp/0']

/** Time in ms for a handshake and a query on a busy machine. */
const LONG_WAIT = { dialTimeout: 60_000, addressDialTimeout: 30_000, queryTimeout: 60_000 }

/** Real nodes on loopback, all stopped by `stop()`. */
export class Loopback {
  readonly nodes: Libp2pNetwork[] = []

  async start(
    listen: readonly string[] = LOOPBACK,
    limits: Partial<HostLimits> = {},
    options: Partial<NetworkOptions> = {}
  ): Promise<Libp2pNetwork> {
    const network = await createLibp2pNetwork({
      identity: await loadIdentity(),
      listen,
      limits: { ...LONG_WAIT, ...limits },
      ...options
    })
    this.nodes.push(network)
    await network.host.start()
    return network
  }

  async startMany(count: number): Promise<Libp2pNetwork[]> {
    const first = await this.start()
    const others: Libp2pNetwork[] = []
    // Staggered: handshakes and self-queries of nodes that start at once in one process starve each other.
    while (others.length < count - 1) {
      const next = await this.start()
      await next.host.dial(first.host.addresses()[0]!)
      others.push(next)
    }
    return [first, ...others]
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.splice(0).map(({ host }) => host.stop()))
  }
}

/** Polls a condition, because gossipsub and the DHT have no suitable events. */
export function until(holds: () => boolean | Promise<boolean>): Promise<void> {
  return wait(String(holds), holds)
}

/** Records a channel's callbacks. */
export interface Record {
  channel: Channel
  bytes: number
  pieces: Uint8Array[]
  closes: Array<Error | undefined>
  drains: number
}

export function record(channel: Channel): Record {
  const seen: Record = { channel, bytes: 0, pieces: [], closes: [], drains: 0 }
  channel.onBytes = (chunk) => {
    seen.bytes += chunk.length
    seen.pieces.push(chunk)
  }
  channel.onDrain = () => {
    seen.drains++
  }
  channel.onClose = (error) => {
    seen.closes.push(error)
  }
  return seen
}

/** A channel from one node to the other, both ends recorded. */
export async function connect(from: Libp2pNetwork, to: Libp2pNetwork, protocol: string): Promise<[Record, Record]> {
  const { promise, resolve } = Promise.withResolvers<Record>()
  to.host.handle(protocol, (channel) => resolve(record(channel)))
  await from.host.dial(to.host.addresses()[0]!)
  const near = record(await from.host.open(to.host.peer, protocol))
  return [near, await promise]
}
