import dns, { type LookupAddress } from 'node:dns'
import type { LookupFunction } from 'node:net'
import { type QuicComponents, quic } from '@chainsafe/libp2p-quic'
import type { Transport } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { untilAborted } from '../failure.ts'
import type { HostLimits } from '../limits.ts'
import { beforeUpgrades } from '../upgrades.ts'
import { quicMuxer } from './muxer.ts'
import type { NativeConnection } from './native.ts'
import { Slabs } from './slabs.ts'

/** ms without a packet after which a connection is gone, and after which one is sent (the specification). */
const IDLE = 30_000
const KEEP_ALIVE = 15_000
/** What all streams of a connection may hold unread, in windows of one stream: several that stand still must not stop the others. */
const WINDOWS = 16

/** libp2p's QUIC with streams of our own over its connections: see `QuicStream` for what was wrong with the package's. */
export function quicTransport(
  limits: HostLimits,
  lookup: LookupFunction = dns.lookup
): (components: QuicComponents) => Transport {
  const slabs = new Slabs()
  const create = quic({
    handshakeTimeout: limits.addressDialTimeout,
    maxIdleTimeout: IDLE,
    keepAliveInterval: KEEP_ALIVE,
    maxConcurrentStreamLimit: limits.streamsPerProtocol * 32,
    maxStreamData: limits.channelReadBytes,
    maxConnectionData: WINDOWS * limits.channelReadBytes
  })
  return (components) => {
    const transport = create(components)
    resolveNames(transport, lookup)
    boundDials(transport)
    return beforeUpgrades(transport, (_connection, init) => {
      const { connection } = (init.muxerFactory as { init: { connection: NativeConnection } }).init
      init.muxerFactory = quicMuxer(connection, slabs, limits.streamsPerProtocol)
    })
  }
}

const DNS_FAMILIES: Readonly<Record<string, number>> = { dns: 0, dns4: 4, dns6: 6 }

/** The package dials only IP addresses. A name is dialled at the first address that `lookup` returns, IPv4 first. */
function resolveNames(transport: Transport, lookup: LookupFunction): void {
  const dial = transport.dial.bind(transport)
  transport.dial = async (address, options) => {
    const [host, ...rest] = address.getComponents()
    const family = DNS_FAMILIES[host!.name]
    if (family === undefined) return dial(address, options)
    const ip = await new Promise<LookupAddress>((resolve, reject) => {
      lookup(host!.value!, { family, order: 'ipv4first', all: true }, (error, found) =>
        error ? reject(error) : resolve(found[0] as LookupAddress)
      )
    })
    return dial(multiaddr(`/ip${ip.family}/${ip.address}`).encapsulate(multiaddr(rest)), options)
  }
}

/** The package waits for an answer as long as for an idle connection, whatever the signal says, and libp2p dials one address after the other. */
function boundDials(transport: Transport): void {
  const dial = transport.dial.bind(transport)
  transport.dial = async (address, options) => {
    const dialling = dial(address, options)
    try {
      return await untilAborted(dialling, `Dialling ${address}`, options.signal)
    } catch (cause) {
      dialling.then((late) => late.abort(cause as Error)).catch(() => {})
      throw options.signal.aborted ? new Error(`no answer from ${address} in time`, { cause }) : cause
    }
  }
}
