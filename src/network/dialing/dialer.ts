import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { MeshError } from '../../../protocols/errors.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { ConnectionTransport, OpenOptions, WaitOptions } from '../../base/ports.ts'
import { unreachable, untilAborted } from '../errors.ts'
import type { HostLimits } from '../limits.ts'
import { redirectDials } from '../patches/dial-queue.ts'
import { unpoolPeerId } from '../patches/internals.ts'
import { isDirect, relayOf, routeOf } from './known-paths.ts'
import type { Races } from './races.ts'
import { bestOf, transportOf } from './transports.ts'

/** Only peers that are dialled or connected need an ID object. */
const MAX_CACHED_IDS = 256

/** Dials peers and addresses, with one dial in flight per target, which its callers share. */
export class Dialer {
  readonly #libp2p: Libp2p
  readonly #limits: HostLimits
  readonly #ids = new BoundedMap<string, PeerId>(MAX_CACHED_IDS)
  readonly #flights = new Map<string, Promise<Connection>>()
  /** The routes of each peer's concurrent dials by address. These dials succeed or fail together. */
  readonly #given = new Map<string, Set<string>>()
  readonly #races: Races

  constructor(libp2p: Libp2p, limits: HostLimits, races: Races) {
    this.#libp2p = libp2p
    this.#limits = limits
    this.#races = races
    // Services get libp2p's errors, and dial only for as long as they wait.
    redirectDials(libp2p, (id, signal) => this.#toPeer(id, signal ?? AbortSignal.timeout(limits.dialTimeout)))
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
    const key = transport === undefined ? peer : `${peer} over ${transport}`
    const flight = this.#singleFlight(key, (until) => this.#toPeer(id, until, transport))
    return untilAborted(flight, `Dialling ${peer}`, signal)
  }

  /** See `Host.dial`. */
  async dial(target: string | readonly string[], { signal }: WaitOptions = {}): Promise<string> {
    if (typeof target === 'string' && !target.startsWith('/'))
      return (await this.reach(target, { signal })).remotePeer.toString()
    const addresses = [target].flat().map(parseAddress)
    const flight = this.#singleFlight([target].flat().join(', '), (until) => this.#toAddresses(addresses, until))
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

  /** With a `transport`, it opens an additional connection if the peer has none of that transport. */
  async #toPeer(id: PeerId, signal: AbortSignal, transport?: ConnectionTransport): Promise<Connection> {
    if (!(await this.#hasAddress(id))) await this.#lookUp(id, signal)
    const fits = (other: ConnectionTransport): boolean => transport === undefined || transport === other
    return this.#races.once(id, signal, {
      accepts: ({ remoteAddr }) => fits(transportOf(remoteAddr.toString())),
      select: (known) => known.filter((route) => fits(isDirect(route) ? transportOf(route) : 'relay'))
    })
  }

  async #toAddresses(addresses: readonly Multiaddr[], signal: AbortSignal): Promise<Connection> {
    const [peer, ...others] = new Set(addresses.map((address) => /.\/p2p\/(\w+)$/.exec(address.toString())?.[1]))
    if (peer === undefined && addresses.length === 1) return this.#libp2p.dial(addresses[0]!, { signal })
    if (peer === undefined || others.length > 0) {
      throw new MeshError(
        'ERR_CONFIG',
        `The addresses [${addresses.join(', ')}] must all end in the same /p2p/<peer ID>.`
      )
    }
    const id = this.idOf(peer)
    const circuits = addresses.filter((address) => relayOf(address) !== undefined)
    // A race finds the addresses of a relay in the peer store.
    if (circuits.length > 0) await this.#libp2p.peerStore.merge(id, { multiaddrs: circuits })
    const routes = this.#given.get(peer) ?? new Set()
    this.#given.set(peer, routes)
    for (const address of addresses) routes.add(relayOf(address) ?? routeOf(address))
    const accepts = ({ direct }: Connection): boolean => direct || !routes.values().every(isDirect)
    const connection = await this.#races
      .once(id, signal, { accepts, select: () => [...routes] })
      .finally(() => this.#given.delete(peer))
    // The peer may be lost before it has identified itself.
    if (connection.direct && connection.direction === 'outbound')
      await this.#libp2p.peerStore.merge(id, { multiaddrs: [connection.remoteAddr] })
    return connection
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

function parseAddress(target: string): Multiaddr {
  try {
    return multiaddr(target)
  } catch (cause) {
    throw new MeshError('ERR_CONFIG', `'${target}' is not a valid multiaddr`, { cause, details: { address: target } })
  }
}
