import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import { MeshError } from '../../../protocols/errors.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { ConnectionTransport, OpenOptions, WaitOptions } from '../../base/ports.ts'
import { unreachable, untilAborted } from '../errors.ts'
import type { HostLimits } from '../limits.ts'
import { unpoolPeerId } from '../patches/internals.ts'
import type { Redialer } from './redialer.ts'
import { bestOf, transportOf } from './transports.ts'

/** More than the largest membership view. */
const MAX_CACHED_IDS = 1_024
/** After this time, a dial of a peer that was relayed before tries all of its routes side by side. */
const RELAY_DELAY_MS = 250

/**
 * Dials peers, with one dial in flight per target. Callers share it, because overlapping libp2p dials fail together.
 */
export class Dialer {
  readonly #libp2p: Libp2p
  readonly #limits: HostLimits
  readonly #ids = new BoundedMap<string, PeerId>(MAX_CACHED_IDS)
  readonly #flights = new Map<string, Promise<Connection>>()
  /** Ends the dial of a peer as soon as any connection with it opens, including one that the peer has dialled. */
  readonly #awaited = new Map<string, (connection: Connection) => void>()
  readonly #redialer: Redialer

  constructor(libp2p: Libp2p, limits: HostLimits, redialer: Redialer) {
    this.#libp2p = libp2p
    this.#limits = limits
    this.#redialer = redialer
    libp2p.addEventListener('connection:open', ({ detail }) => {
      if (detail.status === 'open') this.#awaited.get(detail.remotePeer.toString())?.(detail)
    })
  }

  /** A cached `parsePeer`. Decoding a peer ID, and encoding it again as libp2p's maps do, takes 50 µs. */
  idOf(peer: string): PeerId {
    let id = this.#ids.get(peer)
    if (id === undefined) {
      id = parsePeer(peer)
      unpoolPeerId(id)
      this.#ids.set(peer, id)
    }
    return id
  }

  isValid(peer: string): boolean {
    try {
      this.idOf(peer)
      return true
    } catch {
      return false
    }
  }

  /** Returns the best open connection, optionally of one transport, and dials if there is none. */
  async reach(peer: string, { signal, transport }: OpenOptions = {}): Promise<Connection> {
    const id = this.idOf(peer)
    const open = this.connection(id, transport)
    if (open !== undefined) return open
    const flight =
      transport === undefined
        ? this.#singleFlight(peer, (until) => this.#toPeer(id, until))
        : this.#singleFlight(`${peer} over ${transport}`, (until) => this.#over(id, transport, until))
    return untilAborted(flight, `Dialling ${peer}`, signal)
  }

  /** `target` is a PeerId or a multiaddr, with or without /p2p at its end. */
  async dial(target: string, { signal }: WaitOptions = {}): Promise<string> {
    if (!target.startsWith('/')) return (await this.reach(target, { signal })).remotePeer.toString()
    const address = parseAddress(target)
    const flight = this.#singleFlight(target, async (until) => {
      // libp2p tries concurrently dialled addresses in call order. Yield so that TCP goes first.
      if (transportOf(target) !== 'tcp') await Promise.resolve()
      return this.#libp2p.dial(address, { signal: until })
    })
    const connection = await untilAborted(flight, `Dialling ${target}`, signal)
    return connection.remotePeer.toString()
  }

  connection(id: PeerId, transport?: ConnectionTransport): Connection | undefined {
    return bestOf(this.#libp2p.getConnections(id), transport)
  }

  #singleFlight(key: string, dial: (signal: AbortSignal) => Promise<Connection>): Promise<Connection> {
    const flying = this.#flights.get(key)
    if (flying !== undefined) return flying
    const flight = dial(AbortSignal.timeout(this.#limits.dialTimeout))
      .catch((cause: unknown) => {
        throw unreachable(key, cause)
      })
      .finally(() => this.#flights.delete(key))
    this.#flights.set(key, flight)
    return flight
  }

  /**
   * Looks up an unknown peer before calling libp2p's dial. Otherwise a concurrent dial by address would join that dial,
   * lose its address and wait for the lookup.
   */
  async #toPeer(id: PeerId, signal: AbortSignal): Promise<Connection> {
    if (!(await this.#hasAddress(id))) await this.#lookUp(id, signal)
    const open = this.connection(id)
    if (open !== undefined) return open
    const peer = id.toString()
    const { promise, resolve, reject } = Promise.withResolvers<Connection>()
    this.#awaited.set(peer, resolve)
    this.#libp2p.dial(id, { signal }).then(resolve, reject)
    const done = new AbortController()
    const redial = (): void => {
      if (this.#redialer.wasRelayed(peer)) this.#redialer.reconnect(id, done.signal).catch(() => {})
    }
    const timer = setTimeout(redial, RELAY_DELAY_MS).unref()
    return promise.finally(() => {
      clearTimeout(timer)
      done.abort()
      this.#awaited.delete(peer)
    })
  }

  /** Opens an additional connection over a specific transport. */
  async #over(id: PeerId, transport: ConnectionTransport, signal: AbortSignal): Promise<Connection> {
    if (!(await this.#hasAddress(id))) await this.#lookUp(id, signal)
    const { addresses } = await this.#libp2p.peerStore.get(id)
    const offered = addresses
      .map(({ multiaddr }) => multiaddr)
      .filter((address) => transportOf(address.toString()) === transport)
      .map((address) => (address.toString().endsWith(`/p2p/${id}`) ? address : address.encapsulate(`/p2p/${id}`)))
    if (offered.length === 0) throw new Error(`it has no known ${transport} address`)
    for (;;) {
      signal.throwIfAborted()
      const connection = await this.#libp2p.dial(offered, { signal, force: true })
      // libp2p may have joined a concurrent dial that connected over another transport.
      if (transportOf(connection.remoteAddr.toString()) === transport) return connection
    }
  }

  async #hasAddress(id: PeerId): Promise<boolean> {
    try {
      return (await this.#libp2p.peerStore.get(id)).addresses.length > 0
    } catch {
      // The peer is not in the peer store.
      return false
    }
  }

  /** Resolves once the peer's address is in the peer store or the peer has connected. */
  async #lookUp(id: PeerId, signal: AbortSignal): Promise<void> {
    const found = new AbortController()
    const connected = (event: CustomEvent<PeerId>): void => {
      if (event.detail.equals(id)) found.abort()
    }
    this.#libp2p.addEventListener('peer:connect', connected)
    try {
      await this.#libp2p.peerRouting.findPeer(id, { signal: AbortSignal.any([signal, found.signal]) })
    } catch (error) {
      if (!found.signal.aborted) throw error
    } finally {
      this.#libp2p.removeEventListener('peer:connect', connected)
    }
  }
}

export function parsePeer(peer: string): PeerId {
  try {
    return peerIdFromString(peer)
  } catch (cause) {
    throw new MeshError('ERR_PEER_UNREACHABLE', `'${peer}' is not a valid PeerId`, { cause, details: { peer } })
  }
}

export function isPeer(peer: string): boolean {
  try {
    peerIdFromString(peer)
    return true
  } catch {
    return false
  }
}

function parseAddress(target: string): ReturnType<typeof multiaddr> {
  try {
    return multiaddr(target)
  } catch (cause) {
    throw new MeshError('ERR_CONFIG', `'${target}' is not a valid multiaddr`, { cause, details: { address: target } })
  }
}
