/** Upgrades relayed connections to direct ones by hole punching (DCUtR). */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection, PeerId, Stream } from '@libp2p/interface'
import { isPrivate } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import { MeshError } from '../../../protocols/errors.ts'
import { transportOf } from '../dialing/transports.ts'
import type { NatComponents } from './components.ts'
import { dial } from './dial.ts'
import { DCUTR, NatStream, Punch, type PunchMessage, punchFields, readPunch } from './messages.ts'
import { type ObservedAddress, type ObservedAddresses, withNewPort } from './observed-addresses.ts'
import { Pinhole } from './pinhole.ts'

/** Per attempt. Covers the exchange of addresses, the dial and the handshake. */
const TIMEOUT_MS = 8_000

/**
 * Both ends dial simultaneously from ports whose public addresses they know. `DirectUpgrades` decides when.
 *
 * A failed TCP attempt can leave a closing socket or a stale NAT entry, which blocks its pair of ports for a minute or
 * more. Retries therefore use a new port where possible. It is enough if one end does so.
 *
 * libp2p's DCUtR service is not used: it dials from other ports than it announces, and its dial queue drops `initiator`.
 */
export class HolePunching {
  readonly #components: NatComponents
  readonly #observed: ObservedAddresses
  readonly #stopping = new AbortController()
  /** Peers with an upgrade in progress that this host started. */
  readonly #busy = new Set<string>()
  /** Peers with an upgrade in progress that they started. */
  readonly #asking = new Set<string>()
  /** The relayed connections that have carried an attempt. */
  readonly #tried = new WeakSet<Connection>()

  constructor(components: NatComponents, observed: ObservedAddresses) {
    this.#components = components
    this.#observed = observed
  }

  async start(): Promise<void> {
    await this.#components.registrar.handle(DCUTR, (stream, connection) => this.#asked(stream, connection), {
      maxInboundStreams: 1,
      maxOutboundStreams: 1,
      runOnLimitedConnection: true
    })
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new MeshError('ERR_STOPPED', 'the host is stopped'))
    await this.#components.registrar.unhandle(DCUTR)
  }

  /** Makes one attempt if this side is the one to start it, which is the inbound side. Never rejects. */
  async attempt(id: PeerId): Promise<void> {
    const peer = id.toString()
    const relayed = this.#components.connectionManager
      .getConnections(id)
      .findLast((each) => isRelayed(each) && each.direction === 'inbound' && each.status === 'open')
    if (relayed === undefined || !this.#begins(id) || this.#busy.has(peer)) return
    this.#busy.add(peer)
    await this.#begin(relayed).catch(() => {})
    this.#busy.delete(peer)
  }

  /** If both sides have an inbound connection, the lower PeerId starts. Concurrent attempts would interfere. */
  #begins(peer: PeerId): boolean {
    const open = this.#components.connectionManager.getConnections(peer)
    return !open.some(({ direction }) => direction === 'outbound') || `${this.#components.peerId}` < `${peer}`
  }

  async #begin(relayed: Connection): Promise<void> {
    const signal = this.#deadline()
    const stream = await relayed.newStream(DCUTR, { signal, runOnLimitedConnection: true })
    const exchange = new NatStream(stream, signal)
    const tcp = this.#nextTcpAddress(relayed)
    const pinhole = await Pinhole.create(this.#components, this.#observed.last())
    try {
      const begun = performance.now()
      const own = [tcp?.address, pinhole?.address].filter((address) => address !== undefined)
      await exchange.write(punchFields(Punch.connect, own))
      const { addresses } = expect(Punch.connect, readPunch(await exchange.read()))
      const roundTrip = performance.now() - begun
      await pinhole?.open(addresses.filter((address) => isPublic(address) && isQuic(address)))
      await exchange.write(punchFields(Punch.sync))
      await sleep(roundTrip / 2, undefined, { signal })
      const dials = addresses
        .filter((address) => isPublic(address) && !isQuic(address))
        .map((address) =>
          dial(this.#components, relayed.remotePeer, address, { signal, initiator: false, ...from(tcp?.port) })
        )
      await this.#first([...dials, ...(pinhole === undefined ? [] : [pinhole.entered(relayed.remotePeer, signal)])])
    } finally {
      pinhole?.close()
      await exchange.close()
    }
  }

  async #asked(stream: Stream, relayed: Connection): Promise<void> {
    const peer = relayed.remotePeer.toString()
    // One attempt per peer at a time, because each dials addresses that the peer chooses.
    if (!isRelayed(relayed) || this.#asking.has(peer)) {
      stream.abort(
        new MeshError('ERR_PROTOCOL', `${peer} is connected directly or already has a hole punch in progress`)
      )
      return
    }
    this.#asking.add(peer)
    const signal = this.#deadline()
    const exchange = new NatStream(stream, signal)
    try {
      const { addresses } = expect(Punch.connect, readPunch(await exchange.read()))
      const tcp = this.#nextTcpAddress(relayed)
      const own = [tcp?.address, this.#observed.last('quic')?.address].filter((address) => address !== undefined)
      await exchange.write(punchFields(Punch.connect, own))
      expect(Punch.sync, readPunch(await exchange.read()))
      const dials = addresses
        .filter(isPublic)
        .map((address) =>
          dial(this.#components, relayed.remotePeer, address, { signal, ...(isQuic(address) ? {} : from(tcp?.port)) })
        )
      await this.#first(dials)
      await exchange.close()
    } catch (error) {
      exchange.abort(error)
    } finally {
      this.#asking.delete(peer)
    }
  }

  #nextTcpAddress(relayed: Connection): ObservedAddress | undefined {
    const observed = this.#observed.last('tcp')
    if (observed === undefined) return undefined
    if (this.#tried.has(relayed)) return withNewPort(observed) ?? observed
    this.#tried.add(relayed)
    return observed
  }

  /** Resolves with the first that succeeds, or when all have failed. */
  async #first(attempts: Promise<unknown>[]): Promise<void> {
    await Promise.any(attempts).catch(() => {})
  }

  #deadline(): AbortSignal {
    return AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), this.#stopping.signal])
  }
}

function expect(type: number, message: PunchMessage): PunchMessage {
  if (message.type !== type)
    throw new MeshError('ERR_PROTOCOL', `Received DCUtR message type ${message.type}, expected ${type}`)
  return message
}

const from = (localPort: number | undefined): { localPort?: number } => (localPort === undefined ? {} : { localPort })

function isRelayed({ remoteAddr }: Connection): boolean {
  return transportOf(remoteAddr.toString()) === 'relay'
}

function isPublic(address: Multiaddr): boolean {
  return transportOf(address.toString()) !== 'relay' && !isPrivate(address)
}

function isQuic(address: Multiaddr): boolean {
  return transportOf(address.toString()) === 'quic'
}
