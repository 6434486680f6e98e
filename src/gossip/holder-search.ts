/** Brings the holders of one map into a view that cannot hold the whole mesh. */

import { MeshError } from '../../protocols/errors.ts'
import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import { fingerprint } from '../base/core/fingerprint.ts'
import { pick } from '../base/core/pick.ts'
import { handled, sleep, withDeadline } from '../base/deadline.ts'
import { hasWholeView } from '../membership/core/crowding.ts'
import type { HolderInquiries } from './holder-inquiries.ts'
import type { MapHolders } from './map-holders.ts'
import type { GossipComponents } from './types.ts'

export interface HolderSearchComponents
  extends Pick<GossipComponents, 'membership' | 'copies' | 'pins' | 'directory' | 'host' | 'clock' | 'rng' | 'admits'> {
  holders: MapHolders
  inquiries: HolderInquiries
  /** Whether the replica lacks a change that an absent node stores. That node may return outside the view. */
  awaitsCopy(): boolean
}

/** What one search has seen so far. */
interface Search {
  readonly tried: Set<string>
  readonly found: Set<string>
  hasUnreachable: boolean
}

const ASKED_MEMBERS = 3
/** A search ends once it has found this many ready holders, or `MAX_PINS` of any kind. */
const ENOUGH_READY = 3
const MAX_PINS = 8
/** A holder that cannot be dialled counts as failed after this long, about when a member would be declared dead. */
const DOUBT_MS = 10_000
const ADMISSION_TIMEOUT_MS = 15_000
const ADMISSION_POLL_MS = 25
/** The announcement may wait behind those of 1,000 other maps. */
const ANNOUNCE_TIMEOUT_MS = 60_000
/** The pause after a search grows fourfold, up to the interval at which the directory renews its records. */
const FIRST_PAUSE_MS = 2_000
const MAX_PAUSE_MS = 1_800_000

/** The name under which a map's holders announce themselves. No agent can have it, and a collision costs one inquiry. */
export function directoryKeyOf(map: string, kind: 'map' | 'stored-map' = 'map'): string {
  return `\0${kind}/${fingerprint(map)}`
}

/**
 * A search asks a few members, and then the directory, and pins the holders that it finds. Their entries are then in
 * the view, so the replica treats them as in a small mesh. A member whose view is not full knows every holder, even one
 * that has yet to reach the directory. The search is repeated ever more rarely, which joins replicas that have missed
 * each other, as in a partition. While the view has room for the whole mesh, nothing is sent.
 */
export class HolderSearch {
  /** Why the latest search has failed, if it has. */
  failure: unknown
  readonly #map: string
  readonly #c: HolderSearchComponents
  /** The pinned peers, oldest first. Until one has entered the view, the value is the monotonic time of its pin. */
  readonly #pinned = new Map<string, number>()
  #running: AbortController | undefined
  #isComplete = false
  #joins = 0
  #pause = FIRST_PAUSE_MS
  /** In monotonic ms. */
  #dueAt = 0
  #doubtedSince: number | undefined

  constructor(map: string, components: HolderSearchComponents) {
    this.#map = map
    this.#c = components
  }

  /** Whether the first search is still advancing. Each of its steps has a timeout of its own. */
  get isAdvancing(): boolean {
    return this.#c.membership.crowded && this.#c.membership.isJoined && !this.#isComplete && this.failure === undefined
  }

  /** Starts a search if one is due. Returns whether a holder's absence from the view can be trusted. */
  poll(): boolean {
    const { membership, clock } = this.#c
    if (!membership.crowded) {
      this.stop()
      return true
    }
    const hadPins = this.#pinned.size > 0
    for (const [peer, since] of this.#pinned) {
      if (this.#isHolder(peer)) this.#pinned.set(peer, Number.NEGATIVE_INFINITY)
      else if (clock.monotonic() - since > ADMISSION_TIMEOUT_MS) this.#unpin(peer)
    }
    if (membership.joins !== this.#joins || (hadPins && this.#pinned.size === 0)) this.restart()
    this.#joins = membership.joins
    if (this.#running === undefined && membership.isJoined && clock.monotonic() >= this.#dueAt) void this.#run()
    return this.#isComplete
  }

  /** A peer has compared its replica with this one. Writes need its confirmation, so it belongs in the view. */
  heard(peer: string): void {
    if (this.#c.membership.crowded && this.#pinned.size < MAX_PINS && !this.#pinned.has(peer)) this.#pin(peer)
  }

  restart(): void {
    this.#running?.abort()
    this.#running = this.#doubtedSince = this.failure = undefined
    this.#isComplete = false
    this.#pause = FIRST_PAUSE_MS
    this.#dueAt = 0
  }

  stop(): void {
    this.restart()
    for (const peer of this.#pinned.keys()) this.#unpin(peer)
  }

  async #run(): Promise<void> {
    const { clock } = this.#c
    const running = (this.#running = new AbortController())
    const search: Search = { tried: new Set([this.#c.host.peer]), found: new Set(), hasUnreachable: false }
    const failure = await this.#search(search, running.signal).catch((error: unknown) => error)
    if (running.signal.aborted) return
    running.abort()
    this.#running = undefined
    const now = clock.monotonic()
    const isEmpty = !search.found.values().some((peer) => this.#stateOf(peer) === 'ready')
    const isInDoubt = isEmpty && search.hasUnreachable && now - (this.#doubtedSince ??= now) < DOUBT_MS
    this.failure = failure
    this.#isComplete ||= !isEmpty || (failure === undefined && !isInDoubt)
    this.#dueAt = now + this.#pause
    this.#pause = Math.min(4 * this.#pause, this.#isComplete && !this.#c.awaitsCopy() ? MAX_PAUSE_MS : DOUBT_MS)
  }

  async #search(search: Search, signal: AbortSignal): Promise<void> {
    const { membership, directory, holders, host, clock, rng } = this.#c
    // The holders in the view are pinned first, because each new connection may evict a member.
    for (const { peer, isAlive } of holders.of(this.#map).slice(0, ENOUGH_READY)) {
      if (isAlive) this.#pin(peer)
      if (isAlive && !this.#isComplete) search.found.add(peer)
    }
    const members = [...membership.members()].filter(({ state }) => state === 'alive')
    const whole = members.filter(hasWholeView)
    const near = (whole.length > 0 ? whole : members).filter(({ record }) => host.isConnected(record.peer))
    const asked = pick(near.length > 0 ? near : whole, ASKED_MEMBERS, () => rng.random())
    const visits = asked.map(({ record }) => handled(this.#visit(record.peer, search, signal)))
    await Promise.allSettled(visits)
    if (this.#hasEnough(search)) return
    // Of two nodes that open a new map at once, at least one finds the other's record.
    const key = directoryKeyOf(this.#map)
    await withDeadline(directory.provided(key), clock, { signal, timeout: ANNOUNCE_TIMEOUT_MS })
    directory.forget(key)
    const unreachable = (peer: string): void => this.#noteUnreachable(peer, search)
    for await (const peer of directory.find(key, { signal, unreachable })) {
      visits.push(handled(this.#visit(peer, search, signal)))
      await Promise.allSettled(visits.slice(-1))
      if (this.#hasEnough(search)) return
    }
    await Promise.all(visits)
    if (search.found.values().every((peer) => this.#stateOf(peer) === 'opening')) await this.#checkStored(signal)
  }

  /** The record of an absent copy arrives only once a member has noticed the failure. Until then, the directory has its node. */
  async #checkStored(signal: AbortSignal): Promise<void> {
    const { directory } = this.#c
    const peers: string[] = []
    const key = directoryKeyOf(this.#map, 'stored-map')
    directory.forget(key)
    await Array.fromAsync(directory.find(key, { signal, unreachable: (peer) => peers.push(peer) }))
    if (peers.length === 0) return
    const message = `Node ${peers[0]} has a stored copy, and cannot be reached. Start it with its dataDir, or use another name if its data is gone.`
    throw new MeshError('ERR_TIMEOUT', message, { details: { peers } })
  }

  /** Asks the peer, pins it if it holds the map, and visits the holders that it names. Rejects if a connected peer is silent. */
  async #visit(peer: string, search: Search, signal: AbortSignal): Promise<void> {
    const { host, inquiries, copies, admits } = this.#c
    if (signal.aborted || search.tried.has(peer) || this.#hasEnough(search)) return
    search.tried.add(peer)
    try {
      await host.dial(peer, { signal, detour: true })
      const { holds, away, others } = await inquiries.ask(peer, this.#map)
      for (const holder of away) copies.adopt(ENTRY_PREFIX + this.#map, holder)
      // A later search looks for other holders than those that the replica already knows.
      const isNews = !this.#isComplete || !this.#pinned.has(peer)
      if (holds && isNews && admits(peer, this.#map) && !signal.aborted) {
        await this.#admit(peer, signal)
        search.found.add(peer)
      }
      // A peer could keep naming further peers.
      if (search.tried.size > 4 * MAX_PINS) return
      for (const other of others) host.learn(other.peer, other.addresses)
      await Promise.all(others.map((other) => this.#visit(other.peer, search, signal)))
    } catch (error) {
      if (host.isConnected(peer)) throw error
      this.#noteUnreachable(peer, search)
    }
  }

  #noteUnreachable(peer: string, search: Search): void {
    const state = this.#c.membership.member(peer)?.state
    search.hasUnreachable ||= state !== 'left' && state !== 'dead'
  }

  #hasEnough({ found }: Search): boolean {
    return found.size >= MAX_PINS || [...found].filter((peer) => this.#stateOf(peer) === 'ready').length >= ENOUGH_READY
  }

  /** Pins the peer, and resolves once its entry is in the view. */
  async #admit(peer: string, signal: AbortSignal): Promise<void> {
    const { clock, host } = this.#c
    this.#pin(peer)
    const until = clock.monotonic() + ADMISSION_TIMEOUT_MS
    while (!this.#isHolder(peer) && this.#pinned.has(peer) && !signal.aborted) {
      if (clock.monotonic() + ADMISSION_POLL_MS >= until || !host.isConnected(peer))
        throw new MeshError('ERR_TIMEOUT', `Node ${peer} holds the map, but has not entered this node's view.`)
      await sleep(clock, ADMISSION_POLL_MS)
    }
  }

  #stateOf(peer: string): unknown {
    return this.#c.holders.of(this.#map).find((holder) => holder.peer === peer)?.state
  }

  #isHolder(peer: string): boolean {
    return this.#stateOf(peer) !== undefined
  }

  #pin(peer: string): void {
    this.#pinned.set(peer, this.#c.clock.monotonic())
    this.#c.pins.set(this, peer, true)
    if (this.#pinned.size > MAX_PINS) this.#unpin(this.#pinned.keys().next().value!)
  }

  #unpin(peer: string): void {
    this.#pinned.delete(peer)
    this.#c.pins.set(this, peer, false)
  }
}
