/** Stores a node's peers, and dials them after a restart until a bootstrap peer answers. */

import { TAG_ENTRY } from '../../protocols/rejoin/constants.ts'
import type { Clock, Host, RandomSource, Rejoining, Timer } from '../base/ports.ts'
import type { Store } from '../storage/types.ts'
import { bootstrapFile } from './bootstrap.ts'
import { PeerMemory, seedsOf } from './core/rejoin/peer-memory.ts'
import type { RememberedPeer } from './core/rejoin/peer-record.ts'
import { PeerSearch } from './core/rejoin/peer-search.ts'
import type { MembershipDriver } from './driver.ts'
import type { HolderStore } from './holder-store.ts'
import { decodePeerRecord, encodePeerRecord, PEERS_KEY } from './stored-peers.ts'
import type { PeersForgottenEvent } from './types.ts'

/** The head start of a silent bootstrap peer. It leaves time to rejoin while a node's first calls are held. */
const BOOTSTRAP_WAIT_MS = 2_000
const SEARCH_INTERVAL_MS = 250
/** A member's new addresses cause no event, so the view is also polled. */
const REVIEW_INTERVAL_MS = 5_000

/** Choosing the peers to remember takes time in the size of the view, so a node pauses for each member beyond `free`. */
const SELECTION_PAUSE = { free: 50, msPerMember: 25 }

const REASONS: Readonly<Record<PeersForgottenEvent['reason'], string>> = {
  restored: 'its data folder was restored, repaired or copied',
  'bootstrap-changed': 'it has none of its earlier bootstrap addresses',
  'other-mesh': 'its bootstrap peer knows none of them'
}

interface Config {
  readonly bootstrap: readonly string[]
  readonly bootstrapFile: string | undefined
}

interface Components {
  readonly host: Host
  readonly rejoining: Rejoining
  readonly membership: MembershipDriver
  readonly clock: Clock
  readonly rng: RandomSource
  readonly store: Store
  /** Stored together with the peers. */
  readonly holders: HolderStore
  emit(event: PeersForgottenEvent): void
}

/** Runs beside membership's own dials, so no start, readiness check or registration waits for a remembered peer. */
export class Rejoiner {
  readonly #components: Components
  readonly #dials = new AbortController()
  #memory: PeerMemory | undefined
  #search: PeerSearch | undefined
  #searchTimer: Timer | undefined
  #reviewTimer: Timer | undefined
  /** Monotonic ms. */
  #reviewedAt = Number.NEGATIVE_INFINITY
  #selectAt = Number.NEGATIVE_INFINITY
  #unsubscribe: (() => void) | undefined

  constructor(components: Components) {
    this.#components = components
  }

  /** The host must be listening. `restore` is the id of the folder's latest restore. */
  async start({ bootstrap, bootstrapFile: file = '' }: Config, restore: string): Promise<void> {
    const { host, membership, clock, rng, store, holders } = this.#components
    // The store reports damage, and membership reports an unreadable file.
    const reading = store.get(PEERS_KEY).then((bytes) => bytes && decodePeerRecord(bytes))
    const stored = await reading.catch(() => undefined)
    const addresses = file === '' ? bootstrap : await bootstrapFile(file)().catch(() => [])
    const origin = { restore, file, seeds: seedsOf(addresses, host.peer, host.addresses()) }
    const memory = new PeerMemory(stored, origin, store.id)
    // The stored maps and limits outlast a change of the bootstrap peers, so the records of their other copies must too.
    if (stored !== undefined && memory.discarded !== 'restored') await holders.load()
    if (this.#dials.signal.aborted) return
    this.#memory = memory
    this.#announce(memory.tag, memory.discarded)
    membership.remembered = memory.peers
    this.#search = new PeerSearch(memory.peers, () => rng.random())
    this.#searchAfter(clock.monotonic() + BOOTSTRAP_WAIT_MS)
    this.#unsubscribe = membership.subscribe((event) => {
      const { peer } = event.member.record
      const hasLeft = event.kind === 'member-down' && event.reason === 'left'
      if (hasLeft) memory.left(peer)
      else if (event.kind !== 'member-up' && (event.kind !== 'entry' || event.entry.key !== TAG_ENTRY)) return
      this.#search?.end(peer)
      this.#reviewAfter(Math.max(0, this.#reviewedAt + SEARCH_INTERVAL_MS - clock.monotonic()))
    })
  }

  /** Call it before membership stops. Closing the store waits for the last write. */
  stop(): void {
    this.#unsubscribe?.()
    this.#review(true)
    this.#reviewTimer?.cancel()
    this.#endSearch()
    this.#memory = undefined
  }

  #announce(tag: string, reason: PeersForgottenEvent['reason'] | undefined): void {
    const { rejoining, membership, emit } = this.#components
    rejoining.tag = tag
    membership.set(TAG_ENTRY, tag)
    if (reason === undefined) return
    emit({
      kind: 'peers-forgotten',
      reason,
      message: `The node does not dial its former peers, because ${REASONS[reason]}.`
    })
  }

  #reviewAfter(ms: number): void {
    this.#reviewTimer?.cancel()
    this.#reviewTimer = this.#components.clock.after(ms, () => this.#review(false))
  }

  #review(isLast: boolean): void {
    const { host, membership, clock, store, holders } = this.#components
    const memory = this.#memory
    if (memory === undefined) return
    this.#reviewedAt = clock.monotonic()
    const members = [...membership.members()]
    // The join causes no event either.
    this.#reviewAfter(membership.isJoined || members.length === 0 ? REVIEW_INTERVAL_MS : SEARCH_INTERVAL_MS)
    const bootstrap = membership.joinedThrough()
    if (bootstrap !== undefined) {
      this.#endSearch()
      const seeds = seedsOf(bootstrap, host.peer, host.addresses())
      if (!memory.joined(seeds, members)) {
        this.#announce(memory.tag, 'other-mesh')
        this.#selectAt = this.#reviewedAt
      }
    }
    // Reaching a remembered peer counts as a join, so peers that were met outside the mesh must not be remembered.
    if (membership.isJoined && (isLast || this.#reviewedAt >= this.#selectAt)) {
      memory.observe(members, membership.self, clock.now())
      this.#selectAt = this.#reviewedAt + (members.length - SELECTION_PAUSE.free) * SELECTION_PAUSE.msPerMember
    }
    holders.save(isLast)
    // On a full disk, a failing write would take the other writes of its group with it.
    const record = store.full ? undefined : memory.takeWrite(clock.monotonic(), isLast)
    if (record === undefined) return
    store.write([{ key: PEERS_KEY, value: encodePeerRecord(record) }]).catch(() => memory.writeFailed())
  }

  /** Until `bootstrapUntil`, in monotonic ms, a pending bootstrap dial goes first. */
  #searchAfter(bootstrapUntil: number): void {
    const { membership, clock } = this.#components
    if (this.#search?.isOver !== false) return
    this.#searchTimer = clock.after(SEARCH_INTERVAL_MS, () => {
      if (membership.joinedThrough() !== undefined) this.#review(false)
      this.#searchAfter(bootstrapUntil)
      const { isSettled, exchanged } = membership.joinProgress
      if (!isSettled && clock.monotonic() < bootstrapUntil) return
      for (const target of this.#search?.due(clock.monotonic(), exchanged === 0) ?? []) void this.#dial(target)
    })
  }

  async #dial(target: RememberedPeer): Promise<void> {
    const { host, rejoining, membership, clock } = this.#components
    const { peer } = target
    const outcome = host.isConnected(peer) ? 'connected' : await rejoining.dial(target, this.#dials.signal)
    if (outcome === 'moved' && this.#search?.end(peer)) this.#memory?.forget(peer)
    // A connection may still be lost before the views are exchanged. A full view may never list the peer.
    else if (outcome === 'connected' && membership.crowded) this.#search?.end(peer)
    else this.#search?.failed(peer, clock.monotonic())
  }

  #endSearch(): void {
    this.#search = undefined
    this.#searchTimer?.cancel()
    this.#dials.abort()
  }
}
