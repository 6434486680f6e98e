/** Tracks which store each member of a group uses, so that a member with an empty disk cannot vote as its old self. */

import { MAX_KNOWN_STORES } from '../../../../protocols/raft/constants.ts'
import type { KnownStore, StoreList } from '../../../../protocols/raft/messages.ts'
import type { Sink } from '../../../base/core/machine.ts'
import { isMember, isPair, members } from './configuration.ts'
import type { RaftView } from './raft.ts'

/** The durable state of `KnownStores`. */
export interface KnownStoresState {
  readonly entries: readonly KnownStore[]
  /** The store of the leader that wrote the log's first entries. Undefined if the log was stored without it. */
  readonly origin: string | undefined
}

export type KnownStoresEffect =
  /** Must not be sent before all earlier saves are on disk. */
  | { readonly kind: 'send-stores'; readonly to: string; readonly list: StoreList }
  /** `state` has changed. */
  | { readonly kind: 'save' }

export interface KnownStoresOptions {
  readonly raft: RaftView
  /** The id of this node's store. */
  readonly store: string
  readonly stores: KnownStoresState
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

/** A member that has not opened the group never answers. */
const MAX_BACKOFF_TICKS = 64

/**
 * A replicated map from peer ID to store id. The first store seen for a peer is kept, and only an entry with a higher
 * serial number replaces it. A member raises its own serial number once it is safe for the others to count its new
 * store. Each change is saved and then sent to every member until that member confirms it.
 *
 * The map is not part of the log, so it needs no quorum.
 */
export class KnownStores {
  readonly #options: KnownStoresOptions
  readonly #raft: RaftView
  /** In order of insertion. Always has an entry for this node. */
  readonly #entries: Map<string, KnownStore>
  readonly #exchanges = new Map<string, Exchange>()
  /** The `pair` flag in each member's latest list. */
  readonly #pairs = new Map<string, boolean>()
  #origin: string | undefined
  /** The peer for which this node's lists have the `pair` flag. */
  #partner: string | undefined
  #version = 1
  #ticks = 0
  #askedStrangerAt = -1

  constructor(options: KnownStoresOptions) {
    const { raft, store, stores } = options
    this.#options = options
    this.#raft = raft
    const own = { peer: raft.id, store, first: store, serial: 0 }
    this.#entries = new Map([own, ...stores.entries].map((entry) => [entry.peer, entry]))
    this.#origin = raft.log.last === 0 ? store : stores.origin
  }

  get state(): KnownStoresState {
    return { entries: [...this.#entries.values()], origin: this.#origin }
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
    if (known === undefined) this.#add([{ peer, store, first: store, serial: 0 }])
    if (known === undefined || known.store === store) return true
    const exchange = this.#exchangeWith(peer)
    exchange.confirmed = exchange.backoff = 0
    return false
  }

  /** Call it before an empty log takes entries from the leader with this store. */
  setOrigin(store: string): void {
    if (store === this.#origin) return
    this.#origin = store
    this.#options.sink.push({ kind: 'save' })
  }

  /** Whether the log was begun by a store that the list's sender never knew, and so belongs to another history. */
  isForeignTo({ stores }: StoreList): boolean {
    const origin = this.#origin
    if (origin === undefined || this.#raft.log.last === 0) return false
    return !stores.some(({ store, first }) => store === origin || first === origin)
  }

  /** Whether the peer says that it and this node are the only voters. */
  confirmsPair(peer: string): boolean {
    return this.#pairs.get(peer) === true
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
  receive(from: string, { reply, version, pair, stores }: StoreList): void {
    const { id, configuration } = this.#raft
    const fits = this.#entries.size + stores.filter(({ peer }) => !this.#entries.has(peer)).length <= MAX_KNOWN_STORES
    const isNews = ({ peer, serial }: KnownStore): boolean => {
      const known = this.#entries.get(peer)
      // A full map takes no former members, because those may be the very entries that it has evicted.
      return known === undefined ? fits || isMember(configuration, peer) : peer !== id && serial > known.serial
    }
    this.#add(stores.filter(isNews))
    if (this.#entries.has(from)) this.#pairs.set(from, pair)
    if (!reply) this.#send(from, true, version, this.state.entries)
    else if (this.#exchanges.has(from)) this.#exchangeWith(from).confirmed = version
  }

  /** Tells a former member which store it had. With an empty disk it would otherwise found the group again. */
  answerStranger(from: string, { reply, version }: StoreList): void {
    const entry = this.#entries.get(from)
    if (!reply && entry !== undefined) this.#send(from, true, version, [entry])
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
    const { id, log, configuration } = this.#raft
    this.#ticks++
    const inPair = log.last > 0 && isPair(configuration) && configuration.voters.includes(id)
    const partner = inPair ? configuration.voters.find((peer) => peer !== id) : undefined
    if (partner !== this.#partner) this.#sendAgain()
    this.#partner = partner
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
    this.#send(peer, false, this.#version, this.state.entries)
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
      if (peer === this.#raft.id || isMember(this.#raft.configuration, peer)) continue
      this.#entries.delete(peer)
      this.#pairs.delete(peer)
    }
    this.#sendAgain()
    this.#options.sink.push({ kind: 'save' })
  }

  #sendAgain(): void {
    this.#version++
    for (const exchange of this.#exchanges.values()) exchange.backoff = Math.min(exchange.backoff, 1)
  }

  #send(to: string, reply: boolean, version: number, stores: readonly KnownStore[]): void {
    this.#options.sink.push({ kind: 'send-stores', to, list: { reply, version, pair: to === this.#partner, stores } })
  }
}
