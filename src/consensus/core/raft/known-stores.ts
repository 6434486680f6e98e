/** Tracks which store each member of a group uses, so that a member with an empty disk cannot vote as its old self. */

import { MAX_KNOWN_STORES } from '../../../../protocols/raft/constants.ts'
import type { KnownStore, StoreList } from '../../../../protocols/raft/messages.ts'
import type { Sink } from '../../../base/core/machine.ts'
import { isMember, members } from './configuration.ts'
import type { RaftView } from './raft.ts'

export type KnownStoresEffect =
  /** Must not be sent before all earlier saves are on disk. */
  | { readonly kind: 'send-stores'; readonly to: string; readonly list: StoreList }
  /** `all` has changed. */
  | { readonly kind: 'save' }

export interface KnownStoresOptions {
  readonly raft: RaftView
  /** The id of this node's store. */
  readonly store: string
  /** The entries that were last saved. */
  readonly stores: readonly KnownStore[]
  readonly sink: Sink<KnownStoresEffect>
  isAlive(peer: string): boolean
}

/** The state of sending the list to one member. */
interface Exchange {
  /** The latest version that the member has confirmed. */
  confirmed: number
  /** The tick of the last request, and the ticks to wait before the next one. */
  sentAt: number
  backoff: number
}

/** An older node never answers, and neither does one that has not opened the group. */
const MAX_BACKOFF_TICKS = 64

/**
 * A replicated map from peer ID to store id. The first store seen for a peer is kept, and only an entry with a higher
 * serial number replaces it. A member raises its own serial number once it is safe for the others to count its new
 * store. Each change is saved and then sent to every member until that member confirms it.
 *
 * The map is not part of the log, so it needs no quorum and leaves the log readable for older members.
 */
export class KnownStores {
  readonly #options: KnownStoresOptions
  readonly #raft: RaftView
  /** In order of insertion. Always has an entry for this node. */
  readonly #entries: Map<string, KnownStore>
  readonly #exchanges = new Map<string, Exchange>()
  #version = 1
  #ticks = 0
  #askedStrangerAt = -1

  constructor(options: KnownStoresOptions) {
    const { raft, store, stores } = options
    this.#options = options
    this.#raft = raft
    this.#entries = new Map([{ peer: raft.id, store, serial: 0 }, ...stores].map((entry) => [entry.peer, entry]))
  }

  get all(): KnownStore[] {
    return [...this.#entries.values()]
  }

  /** Whether the group knows this node by another store. */
  get replaced(): boolean {
    return this.#own.store !== this.#options.store
  }

  get #own(): KnownStore {
    return this.#entries.get(this.#raft.id)!
  }

  /** Whether the peer uses its known store. If it does not, it is sent the list at the next tick. */
  check(peer: string, store: string): boolean {
    const known = this.#entries.get(peer)
    if (known === undefined) this.#add([{ peer, store, serial: 0 }])
    if (known === undefined || known.store === store) return true
    const exchange = this.#exchangeWith(peer)
    exchange.confirmed = exchange.backoff = 0
    return false
  }

  /** Returns the list's entry for this node if it shows that the node has lost data. */
  contradiction({ stores }: StoreList): KnownStore | undefined {
    const own = this.#own
    const entry = stores.find(({ peer }) => peer === own.peer)
    if (entry === undefined || entry.serial < own.serial) return undefined
    return entry.serial > own.serial || (!this.replaced && entry.store !== own.store) ? entry : undefined
  }

  /** Accepts the result of `contradiction`. The caller saves it. */
  accept(entry: KnownStore): void {
    this.#entries.set(entry.peer, entry)
  }

  /** Merges a member's entries about other nodes, and answers a request. */
  receive(from: string, { reply, version, stores }: StoreList): void {
    const isNewer = ({ peer, serial }: KnownStore): boolean =>
      peer !== this.#raft.id && serial > (this.#entries.get(peer)?.serial ?? -1)
    this.#add(stores.filter(isNewer))
    if (!reply) this.#send(from, true, version, this.#ofMembers(from))
    else if (this.#exchanges.has(from)) this.#exchangeWith(from).confirmed = version
  }

  /** Asks a peer outside the configuration what it knows. The request reveals only this node's entry. */
  askStranger(peer: string): void {
    if (this.#askedStrangerAt === this.#ticks) return
    this.#askedStrangerAt = this.#ticks
    this.#send(peer, false, 0, [this.#own])
  }

  /** Makes this node's store the one that the group knows. */
  supersede(): void {
    if (this.replaced) this.#add([{ ...this.#own, store: this.#options.store, serial: this.#own.serial + 1 }])
  }

  tick(): void {
    const { id, configuration } = this.#raft
    this.#ticks++
    if (isMember(configuration, id)) {
      for (const peer of members(configuration)) if (peer !== id) this.#exchangeWith(peer)
    }
    for (const [peer, exchange] of this.#exchanges) {
      const isDue = exchange.confirmed !== this.#version && this.#ticks - exchange.sentAt >= exchange.backoff
      if (isDue && (exchange.backoff === 0 || this.#options.isAlive(peer))) this.#request(peer, exchange)
      if (!isMember(configuration, peer)) this.#exchanges.delete(peer)
    }
  }

  #request(peer: string, exchange: Exchange): void {
    exchange.sentAt = this.#ticks
    exchange.backoff = Math.min(MAX_BACKOFF_TICKS, Math.max(1, 2 * exchange.backoff))
    this.#send(peer, false, this.#version, this.#ofMembers(peer))
  }

  #exchangeWith(peer: string): Exchange {
    let exchange = this.#exchanges.get(peer)
    if (exchange === undefined) this.#exchanges.set(peer, (exchange = { confirmed: 0, sentAt: 0, backoff: 1 }))
    return exchange
  }

  #add(entries: readonly KnownStore[]): void {
    if (entries.length === 0) return
    for (const entry of entries) this.#entries.set(entry.peer, entry)
    // Entries of removed members are kept while there is room, because they may be added again.
    for (const peer of this.#entries.keys()) {
      if (this.#entries.size <= MAX_KNOWN_STORES) break
      if (peer !== this.#raft.id && !isMember(this.#raft.configuration, peer)) this.#entries.delete(peer)
    }
    this.#version++
    for (const exchange of this.#exchanges.values()) exchange.backoff = Math.min(exchange.backoff, 1)
    this.#options.sink.push({ kind: 'save' })
  }

  #ofMembers(receiver: string): KnownStore[] {
    const { id, configuration } = this.#raft
    return this.all.filter(({ peer }) => peer === id || peer === receiver || isMember(configuration, peer))
  }

  #send(to: string, reply: boolean, version: number, stores: readonly KnownStore[]): void {
    this.#options.sink.push({ kind: 'send-stores', to, list: { reply, version, stores } })
  }
}
