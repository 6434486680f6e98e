/** Keeps libp2p's peer store as objects in a map. */

import {
  InvalidParametersError,
  type Libp2pEvents,
  NotFoundError,
  type Peer,
  type PeerData,
  type PeerId,
  type PeerQuery,
  type PeerStore,
  type Tag,
  type TagOptions,
  type TypedEventTarget
} from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import type { Clock } from '../../base/ports.ts'
import { unpooled } from '../../base/unpooled.ts'
import { unpoolPeerId } from './internals.ts'

export interface PeerStoreComponents {
  peerId: PeerId
  peerStore: PeerStore
  events: TypedEventTarget<Libp2pEvents>
}

/** libp2p's limits. An address expires an hour after it was last written. */
const ADDRESS_LIFETIME_MS = 3_600_000
const MAX_ADDRESSES = 100

/** A peer's data. It is never modified, so an update shares the unchanged parts with its predecessor. */
interface Stored {
  readonly id: PeerId
  /** Keyed by the address without the peer's own id. `writtenAt` is in monotonic ms. */
  readonly addresses: ReadonlyMap<string, { isCertified: boolean; writtenAt: number }>
  /** Sorted. */
  readonly protocols: readonly string[]
  readonly metadata: ReadonlyMap<string, Uint8Array>
  readonly tags: ReadonlyMap<string, Tag>
  readonly envelope: Uint8Array | undefined
}

/**
 * libp2p writes to its peer store for every stream that opens. The stock store takes a lock, then decodes, sorts and
 * encodes the peer's whole entry, even if nothing changes. Here each write is synchronous and therefore atomic.
 *
 * The addresses in a member's record are not stored. Reading a peer adds them, even if the peer has no entry.
 */
export class MemoryPeerStore {
  memberAddresses: (peer: string) => readonly string[] | undefined = () => undefined
  readonly #components: PeerStoreComponents
  readonly #clock: Clock
  readonly #peers = new Map<string, Stored>()

  constructor(components: PeerStoreComponents, clock: Clock) {
    this.#components = components
    this.#clock = clock
  }

  readonly methods: Omit<PeerStore, 'getInfo' | 'consumePeerRecord'> = {
    has: async (id) => this.#find(id) !== undefined,
    get: async (id) => {
      const stored = this.#find(id)
      if (stored === undefined) throw new NotFoundError()
      return this.#toPeer(stored)
    },
    all: async (query) => this.#query(query),
    forEach: async (visit, query) => {
      for (const peer of this.#query(query)) visit(peer)
    },
    delete: async (id) => {
      if (!this.#isOwn(id)) this.#peers.delete(id.toString())
    },
    save: async (id, data) => this.#write(id, data, (stored) => emptyEntry(stored.id)),
    patch: async (id, data) => this.#write(id, data, (stored) => withoutFieldsOf(data, stored)),
    merge: async (id, data) => this.#write(id, data, (stored) => stored)
  }

  /** A peer's addresses as text, without the wait for `get`. Those from its record may be malformed. */
  addressesOf(peer: string): string[] {
    const stored = this.#peers.get(peer)
    return [...(stored ? this.#currentAddresses(stored).map(([text]) => text) : []), ...this.#announced(peer)]
  }

  #announced(peer: string): string[] {
    return (this.memberAddresses(peer) ?? []).map((text) => withoutPeer(text, peer)).filter((text) => text !== '')
  }

  #find(id: PeerId): Stored | undefined {
    return this.#peers.get(id.toString()) ?? (this.memberAddresses(id.toString()) && emptyEntry(id))
  }

  /** Merges `data` into the part of the entry that `keep` returns. */
  #write(id: PeerId, data: PeerData, keep: (stored: Stored) => Stored): Peer {
    if (data.publicKey !== undefined && !id.equals(data.publicKey.toMultihash().bytes)) {
      throw new InvalidParametersError(`The public key does not belong to peer ${id}.`)
    }
    const before = this.#peers.get(id.toString())
    if (before === undefined) unpoolPeerId(id)
    const kept = keep(before ?? emptyEntry(id))
    const after: Stored = {
      // An RSA peer ID has its public key only if it comes from a connection.
      id: kept.id.publicKey === undefined ? id : kept.id,
      addresses: this.#mergeAddresses(kept, data),
      protocols: mergeProtocols(kept.protocols, data.protocols),
      metadata: mergeMap(kept.metadata, data.metadata, unpooled),
      tags: mergeMap(kept.tags, data.tags, (tag) => this.#toTag(tag)),
      envelope: data.peerRecordEnvelope === undefined ? kept.envelope : unpooled(data.peerRecordEnvelope)
    }
    this.#peers.set(id.toString(), after)
    const peer = this.#toPeer(after)
    if (before === undefined || !isSame(before, after)) {
      const detail = { peer, ...(before && { previous: this.#toPeer(before) }) }
      this.#components.events.safeDispatchEvent(this.#isOwn(id) ? 'self:peer:update' : 'peer:update', { detail })
    }
    return peer
  }

  #mergeAddresses(stored: Stored, { multiaddrs = [], addresses = [] }: PeerData): Stored['addresses'] {
    const given = [...multiaddrs.map((multiaddr) => ({ multiaddr, isCertified: false })), ...addresses]
    if (given.length === 0) return stored.addresses
    const merged = new Map(this.#currentAddresses(stored))
    for (const { multiaddr, isCertified } of given) {
      const key = withoutPeer(multiaddr.toString(), stored.id.toString())
      if (key === '') continue
      const wasCertified = merged.get(key)?.isCertified === true
      merged.set(key, { isCertified: isCertified || wasCertified, writtenAt: this.#clock.monotonic() })
    }
    if (merged.size <= MAX_ADDRESSES || this.#isOwn(stored.id)) return merged
    const best = [...merged].sort(([, a], [, b]) => +b.isCertified - +a.isCertified || b.writtenAt - a.writtenAt)
    return new Map(best.slice(0, MAX_ADDRESSES))
  }

  #currentAddresses({ id, addresses }: Stored) {
    const oldest = this.#clock.monotonic() - ADDRESS_LIFETIME_MS
    return [...addresses].filter(([, { writtenAt }]) => writtenAt > oldest || this.#isOwn(id))
  }

  #toTag({ value = 0, ttl }: TagOptions): Tag {
    if (!Number.isInteger(value) || value < 0 || value > 100) {
      throw new InvalidParametersError(`A tag's value must be an integer from 0 to 100, not ${value}.`)
    }
    return ttl === undefined ? { value } : ({ value, expiry: BigInt(Math.floor(this.#clock.now() + ttl)) } as Tag)
  }

  /** Returns a copy, because callers modify it. Most never read the addresses, so those are parsed on demand. */
  #toPeer(stored: Stored): Peer {
    const now = this.#clock.now()
    const parse = (): Peer['addresses'] =>
      [...new Set([...this.#currentAddresses(stored).map(([text]) => text), ...this.#announced(stored.id.toString())])]
        .sort()
        .flatMap((text) =>
          parseLeniently(text).map((multiaddr) => ({
            multiaddr,
            isCertified: stored.addresses.get(text)?.isCertified === true
          }))
        )
    let addresses: Peer['addresses'] | undefined
    return {
      id: stored.id,
      get addresses() {
        return (addresses ??= parse())
      },
      set addresses(given) {
        addresses = given
      },
      protocols: [...stored.protocols],
      metadata: new Map(stored.metadata),
      tags: new Map([...stored.tags].filter(([, tag]) => (expiryOf(tag) ?? now) >= now)),
      ...(stored.envelope && { peerRecordEnvelope: stored.envelope })
    }
  }

  #query({ filters = [], orders = [], offset = 0, limit = Number.POSITIVE_INFINITY }: PeerQuery = {}): Peer[] {
    const peers = [...this.#peers.values()]
      .filter(({ id }) => !this.#isOwn(id))
      .map((stored) => this.#toPeer(stored))
      .filter((peer) => filters.every((accepts) => accepts(peer)))
    for (const order of orders) peers.sort(order)
    return peers.slice(offset, offset + limit)
  }

  #isOwn(id: PeerId): boolean {
    return id.toString() === this.#components.peerId.toString()
  }
}

/**
 * A libp2p service factory that replaces the storage methods of the peer store. The store's other methods call these.
 * It must run before any service that reads or writes peers.
 */
export function memoryPeerStore(clock: Clock): (components: PeerStoreComponents) => MemoryPeerStore {
  return (components) => {
    const store = new MemoryPeerStore(components, clock)
    Object.assign(components.peerStore, store.methods)
    return store
  }
}

export function parseLeniently(address: string): Multiaddr[] {
  try {
    return [multiaddr(address)]
  } catch {
    return []
  }
}

function withoutPeer(address: string, peer: string): string {
  const suffix = `/p2p/${peer}`
  return address.endsWith(suffix) ? address.slice(0, -suffix.length) : address
}

const NONE: ReadonlyMap<string, never> = new Map<string, never>()

function emptyEntry(id: PeerId): Stored {
  return { id, addresses: NONE, protocols: [], metadata: NONE, tags: NONE, envelope: undefined }
}

function withoutFieldsOf(data: PeerData, stored: Stored): Stored {
  return {
    ...stored,
    ...((data.multiaddrs ?? data.addresses) && { addresses: NONE }),
    ...(data.protocols && { protocols: [] }),
    ...(data.metadata && { metadata: NONE }),
    ...(data.tags && { tags: NONE })
  }
}

function mergeProtocols(known: readonly string[], given: readonly string[] = []): readonly string[] {
  return given.every((name) => known.includes(name)) ? known : [...new Set([...known, ...given])].sort()
}

/** An undefined value deletes its key. */
function mergeMap<Given, Value>(
  known: ReadonlyMap<string, Value>,
  given: Map<string, Given | undefined> | Record<string, Given | undefined> | undefined,
  convert: (value: Given) => Value
): ReadonlyMap<string, Value> {
  if (given === undefined) return known
  const merged = new Map(known)
  for (const [key, value] of given instanceof Map ? given : Object.entries(given)) {
    if (value === undefined || value === null) merged.delete(key)
    else merged.set(key, convert(value))
  }
  return merged
}

/** In wall-clock ms. */
function expiryOf(tag: Tag): bigint | undefined {
  return (tag as { expiry?: bigint }).expiry
}

function isSame(a: Stored, b: Stored): boolean {
  return (
    a.protocols.length === b.protocols.length &&
    a.protocols.every((name, i) => name === b.protocols[i]) &&
    sameMaps(a.addresses, b.addresses, (x, y) => x.isCertified === y.isCertified) &&
    sameMaps(a.metadata, b.metadata, sameBytes) &&
    sameMaps(a.tags, b.tags, (x, y) => x.value === y.value && expiryOf(x) === expiryOf(y)) &&
    sameBytes(a.envelope, b.envelope)
  )
}

function sameMaps<V>(a: ReadonlyMap<string, V>, b: ReadonlyMap<string, V>, same: (a: V, b: V) => boolean): boolean {
  return a === b || (a.size === b.size && [...a].every(([key, value]) => b.has(key) && same(value, b.get(key)!)))
}

function sameBytes(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && Buffer.compare(a, b) === 0)
}
