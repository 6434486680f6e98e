/** Validation and defaults of the `transports`, `libp2p`, `relay` and `listen` options. */

import type { PeerDiscovery, Transport } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import * as v from 'valibot'
import { flag, MAX_TIMER, whole } from '../../base/config-schema.ts'
import { erlang } from '../../gateways/erlang/config.ts'
import { http2 } from '../../gateways/http2/config.ts'
import { defaultHostLimits } from '../../network/limits.ts'
import { isPlainWebSocket } from '../../network/websocket/address.ts'
import { peer } from './peer.ts'

const TCP = '/ip4/127.0.0.1/tcp/0'
const QUIC = '/ip4/127.0.0.1/udp/0/quic-v1'
const OBJECT = 'must be an object'

const ENDPOINT = 'must be an IP address and a port such as 127.0.0.1:4002 or [::1]:4002'

const ip = v.pipe(v.string(), v.ip())

/** Parses `address:port`. */
const endpoint = v.pipe(
  v.string(ENDPOINT),
  v.regex(/^(\d[\d.]*|\[[\da-fA-F:.]+\]):\d{1,5}$/, ENDPOINT),
  v.transform((text) => {
    const colon = text.lastIndexOf(':')
    return { address: text.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(text.slice(colon + 1)) }
  }),
  v.check(({ address, port }) => v.is(ip, address) && port < 65_536, ENDPOINT)
)

const datagram = v.strictObject({ listen: endpoint }, OBJECT)

export const transports = v.strictObject(
  {
    tcp: v.optional(flag, true),
    implementation: v.optional(v.picklist(['built-in', 'stock'], 'must be built-in or stock'), 'built-in'),
    quic: v.optional(v.boolean('must be true or false (its timers are quic.idleTimeout and quic.keepAlive)')),
    datagram: v.optional(datagram),
    http2: v.optional(http2),
    erlang: v.optional(erlang)
  },
  OBJECT
)

/** Without a value of its own, the keep-alive follows a shorter idle timeout. */
export const quic = v.pipe(
  v.strictObject(
    {
      idleTimeout: v.optional(whole('milliseconds', 100, MAX_TIMER), defaultHostLimits.quicIdleTimeout),
      keepAlive: v.optional(whole('milliseconds', 10, MAX_TIMER))
    },
    'must be an object of timers (transports.quic enables QUIC)'
  ),
  v.transform(({ idleTimeout, keepAlive }) => ({
    idleTimeout,
    keepAlive: keepAlive ?? Math.min(defaultHostLimits.quicKeepAlive, Math.floor(idleTimeout / 2))
  })),
  v.forward(
    v.check(
      ({ idleTimeout, keepAlive }) => keepAlive < idleTimeout,
      ({ input }) => `must be below quic.idleTimeout (${input.idleTimeout} ms), or idle connections would close`
    ),
    ['keepAlive']
  )
)

const factory = <Module>(example: string) =>
  v.custom<(components: never) => Module>(
    (given) => typeof given === 'function',
    `must be a libp2p module such as ${example}`
  )

export const libp2p = v.strictObject(
  {
    transports: v.optional(v.array(factory<Transport>('webSockets()'), 'must be a list')),
    peerDiscovery: v.optional(v.array(factory<PeerDiscovery>('mdns()'), 'must be a list')),
    services: v.optional(v.record(v.string(), factory<unknown>('identifyPush()'), OBJECT))
  },
  OBJECT
)

export const relay = v.strictObject(
  {
    server: v.optional(flag, true),
    peers: v.optional(v.array(peer, 'must be a list of PeerIds')),
    reservations: v.optional(whole('places', 1, 100_000), 1_024),
    connectionBytes: v.optional(whole('bytes', 1_024, Number.MAX_SAFE_INTEGER)),
    connectionTime: v.optional(whole('milliseconds', 1_000, MAX_TIMER))
  },
  OBJECT
)

/** The transport that can listen on the address, if any. */
export function listenable(address: string): 'tcp' | 'quic' | 'ws' | undefined {
  if (!parses(address)) return undefined
  if (isPlainWebSocket(multiaddr(address))) return 'ws'
  const names = multiaddr(address)
    .getComponents()
    .map(({ name }) => name)
  if (names.at(-1) === 'p2p') names.pop()
  if (names.length === 2 && names[1] === 'tcp') return 'tcp'
  return /^ip[46] udp quic-v1$/.test(names.join(' ')) ? 'quic' : undefined
}

/** Unless set explicitly, QUIC is enabled when `listen` has a QUIC address. */
export function speaksQuic(asked: boolean | undefined, listen: readonly string[] | undefined): boolean {
  return asked ?? listen?.some((address) => listenable(address) === 'quic') ?? false
}

/** One loopback address for each enabled transport. */
export function defaultListen({ tcp, quic }: { tcp: boolean; quic: boolean }): string[] {
  return [...(tcp ? [TCP] : []), ...(quic ? [QUIC] : [])]
}

/** Whether the text is a non-empty multiaddr. */
export function parses(text: string): boolean {
  try {
    return text.startsWith('/') && multiaddr(text).getComponents().length > 0
  } catch {
    return false
  }
}
