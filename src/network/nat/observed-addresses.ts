/** Tracks this host's public addresses, as peers observe them on outbound connections. */

import { randomInt } from 'node:crypto'
import { isPrivate } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import type { ConnectionTransport } from '../../base/ports.ts'
import { transportOf } from '../dialing/transports.ts'
import { localPortOf } from '../patches/internals.ts'
import type { NatComponents } from './components.ts'

/** Ephemeral on Linux, macOS and Windows. A port that is in use costs one attempt. */
const NEW_PORTS = { from: 49_152, below: 61_000 }

export interface ObservedAddress {
  /** Public, without a PeerId. */
  readonly address: Multiaddr
  readonly transport: ConnectionTransport
  /** The local port, if the transport exposes it. */
  readonly port: number | undefined
}

export class ObservedAddresses {
  readonly #seen = new Map<string, ObservedAddress>()

  constructor(events: NatComponents['events']) {
    events.addEventListener('peer:identify', ({ detail: { connection, observedAddr } }) => {
      if (observedAddr === undefined || connection.direction !== 'outbound' || connection.status !== 'open') return
      const transport = transportOf(connection.remoteAddr.toString())
      if (transport !== 'tcp' && transport !== 'quic') return
      const address = withoutPeer(observedAddr)
      if (isPublicIp(address)) this.#seen.set(connection.id, { address, transport, port: localPortOf(connection) })
    })
    events.addEventListener('connection:close', ({ detail }) => this.#seen.delete(detail.id))
  }

  /** The latest observation, optionally for one transport. */
  last(transport?: 'tcp' | 'quic'): ObservedAddress | undefined {
    return [...this.#seen.values()].findLast((seen) => transport === undefined || seen.transport === transport)
  }
}

/** Predicts the public address of a random local TCP port. Undefined unless the NAT has preserved the observed port. */
export function withNewPort(observed: ObservedAddress): ObservedAddress | undefined {
  const [ip, tcp] = observed.address.getComponents()
  if (ip === undefined || Number(tcp?.value) !== observed.port) return undefined
  const port = randomInt(NEW_PORTS.from, NEW_PORTS.below)
  return { ...observed, address: multiaddr(`/${ip.name}/${ip.value}/tcp/${port}`), port }
}

/** A peer can report any multiaddr as the one that it observes, such as a name. */
export function isPublicIp(address: Multiaddr): boolean {
  return /^\/ip[46]\//.test(address.toString()) && !isPrivate(address)
}

export function hostOf(address: Multiaddr): string {
  return address.getComponents()[0]?.value ?? ''
}

export function withoutPeer(address: Multiaddr): Multiaddr {
  return address.getComponents().at(-1)?.name === 'p2p' ? address.decapsulateCode(P2P) : address
}

const P2P = 421
