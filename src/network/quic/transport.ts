/** The QUIC transport: `@chainsafe/libp2p-quic` with replacement streams, DNS resolution and abortable dials. */

import dns, { type LookupAddress } from 'node:dns'
import type { LookupFunction } from 'node:net'
import { type QuicComponents, quic } from '@chainsafe/libp2p-quic'
import type { Transport } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { untilAborted } from '../errors.ts'
import type { HostLimits } from '../limits.ts'
import { beforeUpgrades } from '../upgrades.ts'
import { quicMuxer } from './muxer.ts'
import type { NativeConnection } from './native.ts'
import { Slabs } from './slabs.ts'

const IDLE_TIMEOUT_MS = 30_000
const KEEP_ALIVE_MS = 15_000
/** The connection window, in stream windows, so that a few stalled streams do not block the rest. */
const WINDOWS = 16

/** See `QuicStream` for why the package's streams are replaced. */
export function quicTransport(
  limits: HostLimits,
  lookup: LookupFunction = dns.lookup
): (components: QuicComponents) => Transport {
  const slabs = new Slabs()
  const create = quic({
    handshakeTimeout: limits.addressDialTimeout,
    maxIdleTimeout: IDLE_TIMEOUT_MS,
    keepAliveInterval: KEEP_ALIVE_MS,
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

/**
 * The package ignores the abort signal and waits for the idle timeout, which would block the peer's other addresses.
 */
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
