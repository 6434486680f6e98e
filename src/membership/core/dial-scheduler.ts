/** Decides which members and bootstrap addresses to dial, and when. */

import { BoundedMap, BoundedSet } from '../../base/core/collections/bounded-map.ts'
import { backoff } from '../../base/core/retry.ts'
import { LOST_CONTACTS, PartitionProbes } from './failures/partition-probes.ts'
import { isOwnAddress } from './join/bootstrap-list.ts'
import type { JoinState } from './join/join-state.ts'
import { watch } from './liveness.ts'
import type { MemberEntry } from './view/member-entry.ts'
import type { MembershipView } from './view/view.ts'

/** Past peers kept for redialling after all connections are lost. */
const MAX_REMEMBERED = 128
/** Bootstrap addresses dialled in one attempt. */
const MAX_BOOTSTRAP = 16
/**
 * Initial delays in multiples of `dialBackoff`: to let the other peer dial first, and before dialling a dead member.
 */
const SECOND_DIALER_DELAY = 8
const DEAD_MEMBER_DELAY = 20
/**
 * Average bootstrap intervals between probe dials to unconnected members: after deaths that may hide others, and
 * otherwise. Each dial costs both sides a handshake.
 */
const PROBE_INTERVALS = 2
const IDLE_PROBE_INTERVALS = 30
/** A full view dials a bootstrap peer that it does not hold about every half hour. */
const FULL_VIEW_BOOTSTRAP_CHANCE = 1 / 180
/** Event-loop lag above which dials run one at a time. About the CPU time of two handshakes. */
const BUSY_LAG_MS = 40
/** Connections that a node keeps while it postpones the full mesh. They carry gossip and failure detection. */
const SURGE_CONTACTS = 3
/**
 * For `ms` after it has lost its last contact, a node keeps dialling up to `peers` bootstrap peers and as many recent
 * contacts. The wait for the bootstrap addresses, where a new identity may listen, doubles only `doublings` times. So it
 * does after the loss of its last bootstrap peer, which may be a restarting seed that cannot dial this node.
 */
const REJOIN = { ms: 90_000, peers: 3, doublings: 3 }

type JoinStatus = Readonly<Pick<JoinState, 'isJoined' | 'needsRefusals'>>

/** Backoff state of one target. It uses steady time, so that a local stall does not make all targets due at once. */
interface Attempt {
  at: number
  failures: number
  inFlight: boolean
}

/**
 * At most one dial per target and `maxDials` in total are in flight, apart from an isolated node's bootstrap dials
 * and `PartitionProbes`.
 * Every delay is jittered, so nodes that start together do not dial together. While the event loop lags, dials run one
 * at a time, because handshakes that compete for a CPU time out and waste their work.
 */
export class DialScheduler {
  readonly #view: MembershipView
  readonly #join: JoinStatus
  readonly #attempts = new Map<string, Attempt>()
  /** The PeerId found at each bootstrap address. */
  readonly #reached = new BoundedMap<string, string>(MAX_REMEMBERED)
  /** The bootstrap addresses whose latest dial has failed. */
  readonly #unreached = new BoundedSet<string>(MAX_REMEMBERED)
  /** Previously connected peers, most recent last. */
  readonly #remembered = new BoundedSet<string>(MAX_REMEMBERED)
  readonly #partitionProbes: PartitionProbes
  #inFlight = 0
  /** The current limit on concurrent dials. */
  #dials = 1
  /** Addresses of the first bootstrap attempt that are still being dialled. Undefined before it starts. */
  #first: Set<string> | undefined
  #addresses: readonly string[] = []
  /** When the connection to a bootstrap peer last closed, in steady ms. */
  #bootstrapLostAt = Number.NEGATIVE_INFINITY
  #bootstrapAt = 0
  #bootstrapFailures = 0
  /** Start of the current interval between probe dials, in steady ms. `#jitter` scales its length. */
  #probedAt: number | undefined
  #jitter = 1
  /** A caller is waiting for connections, so none is postponed. */
  #awaited = false
  /** Set during the first part of an isolation. `until` is in steady ms. */
  #rejoin: { readonly until: number; hasBegun: boolean } | undefined

  constructor(view: MembershipView, join: JoinStatus) {
    this.#join = join
    this.#view = view
    this.#partitionProbes = new PartitionProbes(view)
  }

  /** True until the first bootstrap attempt is over. */
  get joining(): boolean {
    return this.#first === undefined || this.#first.size > 0
  }

  /** `lag` is how late the tick was, in ms. */
  tick(lag: number, awaited: boolean): void {
    const view = this.#view
    this.#awaited = awaited
    if (view.leaving || !view.ready) return
    this.#dials = lag > BUSY_LAG_MS ? 1 : view.options.maxDials
    // A call must not fail for a backoff that is longer than its wait.
    if (awaited && !this.#join.isJoined) this.#bootstrapSoon()
    if (this.#join.needsRefusals) this.#bootstrapSoon(2 ** REJOIN.doublings)
    if (view.steady >= this.#bootstrapAt) {
      this.#bootstrapAt = view.steady + this.#bootstrapWait()
      view.sink.push({ kind: 'read-bootstrap' })
    }
    this.#tickRejoin()
    this.#probeRandomMember()
    for (const peer of this.#partitionProbes.due(this.#remembered)) this.#dial(peer, this.#attempt(peer, 0), Infinity)
    this.#dialWanted()
    for (const [target, attempt] of this.#attempts) {
      if (!attempt.inFlight && view.steady - attempt.at > 2 * view.options.maxDialBackoff) this.#attempts.delete(target)
    }
  }

  #dialWanted(): void {
    for (const target of this.#wanted()) {
      if (this.#inFlight >= this.#dials) return
      this.#dialWhenDue(target)
    }
  }

  /** Dials several bootstrap addresses while the node seeks its mesh, and otherwise one that is not connected. */
  bootstrap(addresses: readonly string[]): void {
    const view = this.#view
    this.#addresses = addresses
    // A full view may have left out a live bootstrap peer. Each dial would make both ends evict a member.
    const needsPeers = this.#isSeeking || this.#awaited
    const skips = view.sparse && view.room === 0 && !needsPeers && !this.#isProbeDue(FULL_VIEW_BOOTSTRAP_CHANCE)
    const open = addresses.filter((address) => {
      if (isOwnAddress(address, view.own.record.addresses)) return false
      const peer = this.#peerAt(address)
      if (skips && !this.#unreached.has(address) && !view.known.has(peer ?? '')) return false
      if (peer === undefined) return true
      // In a sparse overlay, skip live members. Otherwise every node would stay connected to the bootstrap peers.
      const known = view.sparse && view.contacts.size > 0 && view.known.get(peer)?.isLive === true
      return peer !== view.own.peer && !view.contacts.has(peer) && !known
    })
    const count = this.#isSeeking ? MAX_BOOTSTRAP : 1
    const { maxDials } = view.options
    // Silent addresses must not keep an isolated node from the others, so each attempt allows more dials.
    const extra = this.#isSeeking && this.#dials > 1 ? Math.min(2 * this.#inFlight, MAX_BOOTSTRAP) : 0
    const limit = this.#join.needsRefusals ? Infinity : maxDials + extra + this.#partitionProbes.inFlight.size
    const begun = new Set<string>()
    for (let i = 0; i < count && open.length > 0; i++) {
      const [address] = open.splice(Math.floor(view.random() * open.length), 1)
      const attempt = this.#attempt(address!, 0)
      this.#dial(address!, attempt, limit)
      if (attempt.inFlight) begun.add(address!)
    }
    this.#first ??= begun
  }

  dialled(target: string, reached: string | undefined): void {
    this.#first?.delete(target)
    if (reached !== undefined) this.#unreached.delete(target)
    else if (this.#addresses.includes(target)) this.#unreached.add(target)
    this.#partitionProbes.dialled(target, reached !== undefined)
    const attempt = this.#attempts.get(target)
    if (attempt === undefined || !attempt.inFlight) return
    attempt.inFlight = false
    this.#inFlight--
    // Back off after a success too, until the peer becomes a contact: it may not support our protocol.
    attempt.failures++
    attempt.at = this.#view.steady + this.#backoff(attempt.failures)
    const member = this.#view.known.get(target)
    if (reached === undefined && this.#view.sparse && member !== undefined) watch(this.#view, member)
    if (reached !== undefined && reached !== target) {
      this.#reached.set(target, reached)
    }
    if (this.#view.ready && !this.#view.leaving) this.#dialWanted()
  }

  connected(peer: string): void {
    this.#endRejoin()
    this.#bootstrapFailures = 0
    // The peer may be joining too, and be at an address that has failed so far.
    if (!this.#join.isJoined) this.#bootstrapSoon()
    this.#settle(peer)
    if (this.#view.contacts.size === 1 && !this.#view.sparse) this.#endIsolation(peer)
    this.#remembered.delete(peer)
    this.#remembered.add(peer)
  }

  disconnected(peer: string): void {
    this.#settle(peer)
    if (this.#remembered.delete(peer)) this.#remembered.add(peer)
    if (this.#addresses.some((address) => this.#peerAt(address) === peer)) this.#bootstrapLostAt = this.#view.steady
    if (this.#view.contacts.size === 0) this.#startOver()
    else if (this.#missesBootstrap) this.#bootstrapSoon()
  }

  #peerAt(address: string): string | undefined {
    return peerOf(address) ?? this.#reached.get(address)
  }

  get #isSeeking(): boolean {
    return this.#view.contacts.size === 0 || !this.#join.isJoined || this.#missesBootstrap
  }

  get #missesBootstrap(): boolean {
    const { sparse, steady, contacts } = this.#view
    if (sparse || steady - this.#bootstrapLostAt >= REJOIN.ms) return false
    return !this.#addresses.some((address) => contacts.has(this.#peerAt(address) ?? ''))
  }

  /** `delay` is in multiples of `dialBackoff`. */
  #bootstrapSoon(delay = 2): void {
    const { steady, options } = this.#view
    this.#bootstrapAt = Math.min(this.#bootstrapAt, steady + delay * options.dialBackoff)
  }

  networkChanged(): void {
    this.#bootstrapFailures = 0
    for (const attempt of this.#attempts.values()) {
      attempt.failures = 0
      attempt.at = this.#view.steady
    }
    this.#startOver()
  }

  #startOver(): void {
    const { steady, contacts } = this.#view
    this.#bootstrapAt = steady
    this.#endRejoin()
    if (contacts.size === 0) this.#rejoin = { until: steady + REJOIN.ms, hasBegun: false }
  }

  #tickRejoin(): void {
    const { steady, known, own, sink } = this.#view
    if (this.#rejoin !== undefined && steady >= this.#rejoin.until) this.#endRejoin()
    if (this.#rejoin?.hasBegun !== false) return
    this.#rejoin.hasBegun = true
    const latest = (peers: Iterable<string>): string[] =>
      [...new Set(peers)].filter((peer) => peer !== own.peer && known.get(peer)?.state !== 'left').slice(-REJOIN.peers)
    sink.push({ kind: 'rejoin', peers: [...new Set([this.#reached.values(), this.#remembered].flatMap(latest))] })
  }

  #endRejoin(): void {
    if (this.#rejoin?.hasBegun) this.#view.sink.push({ kind: 'rejoin', peers: [] })
    this.#rejoin = undefined
  }

  /** The fault was probably this node's own network. Its former peers may be unable to dial it, so it does not wait. */
  #endIsolation(first: string): void {
    for (const peer of this.#remembered) {
      if (peer === first) continue
      this.#settle(peer)
      this.#attempt(peer, 0)
    }
  }

  #settle(peer: string): void {
    const attempt = this.#attempts.get(peer)
    if (attempt === undefined) return
    if (attempt.inFlight) attempt.failures = 0
    else this.#attempts.delete(peer)
  }

  /**
   * In a sparse overlay, no node notices a member that dies together with all its neighbours. Each node therefore dials
   * one random member per interval, as a SWIM probe. Each member is probed about once per interval at any mesh size.
   * The deaths of those neighbours are noticed, so one or two deaths shorten the interval only for their former contacts.
   */
  #probeRandomMember(): void {
    const { sparse, steady, known, contacts, options, random } = this.#view
    if (!sparse) return
    this.#probedAt ??= steady
    if (steady - this.#probedAt < PROBE_INTERVALS * options.bootstrapInterval * this.#jitter) return
    // The interval goes on when a probe is skipped, or all nodes would dial at the moment they learn of a death.
    this.#probedAt = steady
    this.#jitter = 0.75 + 0.5 * random()
    if (!this.#isProbeDue(PROBE_INTERVALS / IDLE_PROBE_INTERVALS)) return
    // A full view takes no news of other members, so only a dial shows that a partition has healed.
    const isProbed = (member: MemberEntry): boolean =>
      member.isLive || (this.#view.room === 0 && member.state === 'dead')
    const others = [...known.values()].filter((member) => isProbed(member) && !contacts.has(member.peer))
    const chosen = others[Math.floor(random() * others.length)]
    if (chosen !== undefined) this.#dial(chosen.peer, this.#attempt(chosen.peer, 0), this.#dials)
  }

  /** `chance` applies unless several members are dead, or a former contact is. */
  #isProbeDue(chance: number): boolean {
    const { dead, random } = this.#view
    return dead.length >= LOST_CONTACTS || dead.some(({ peer }) => this.#remembered.has(peer)) || random() < chance
  }

  /**
   * A full mesh of 50 nodes takes 1,225 handshakes, which are wasted if it goes on to outgrow its limit. While the mesh
   * surges, a node therefore makes only a few connections, to random members.
   */
  *#wanted(): Generator<string> {
    const { contacts, known, options, sparse, surging, random } = this.#view
    if (!sparse && surging && !this.#awaited && contacts.size > 0) {
      const missing = Math.min(SURGE_CONTACTS, options.fullMeshLimit) - contacts.size - this.#inFlight
      const others = missing > 0 ? [...known.values()].filter((member) => this.#isWanted(member)) : []
      if (others.length > 0) yield others[Math.floor(random() * others.length)]!.peer
    } else if (sparse ? contacts.size === 0 : contacts.size < options.fullMeshLimit) {
      for (const member of known.values()) if (this.#isWanted(member)) yield member.peer
    }
    if (contacts.size === 0) for (const peer of this.#remembered) if (!known.has(peer)) yield peer
  }

  /** Skips members without an address: failed dials would only build up backoff before a relay provides one. */
  #isWanted(member: MemberEntry): boolean {
    return member.state !== 'left' && member.record.addresses.length > 0 && !this.#view.contacts.has(member.peer)
  }

  #dialWhenDue(target: string): void {
    const { own, steady, known, contacts, options, surging } = this.#view
    // In a surge the other peer is probably postponing its dial. An isolated node's peers may not have noticed a loss.
    const first =
      surging || contacts.size === 0 || dialsFirst(own.peer, target) ? 0 : SECOND_DIALER_DELAY * options.dialBackoff
    const dead = known.get(target)?.isLive === false ? DEAD_MEMBER_DELAY * options.dialBackoff : 0
    const attempt = this.#attempt(target, first + dead)
    if (attempt.at <= steady) this.#dial(target, attempt, this.#dials)
  }

  #attempt(target: string, wait: number): Attempt {
    let attempt = this.#attempts.get(target)
    if (attempt === undefined) {
      const jitter = this.#view.random() * this.#view.options.dialBackoff
      attempt = { at: this.#view.steady + wait + jitter, failures: 0, inFlight: false }
      this.#attempts.set(target, attempt)
    }
    return attempt
  }

  #dial(target: string, attempt: Attempt, limit: number): void {
    if (attempt.inFlight || this.#inFlight >= limit) return
    attempt.inFlight = true
    this.#inFlight++
    this.#view.sink.push({ kind: 'dial', target })
  }

  /** Exponential backoff, jittered between 10% and 100%. */
  #backoff(failures: number): number {
    const { dialBackoff, maxDialBackoff } = this.#view.options
    const ceiling = backoff(dialBackoff, failures, maxDialBackoff)
    return ceiling * (0.1 + 0.9 * this.#view.random())
  }

  #bootstrapWait(): number {
    const { options, random } = this.#view
    if (!this.#isSeeking) return options.bootstrapInterval * (0.75 + 0.5 * random())
    const failures = this.#bootstrapFailures++
    const isRecent = this.#rejoin !== undefined || this.#missesBootstrap
    return this.#backoff(isRecent ? Math.min(failures, REJOIN.doublings) : failures)
  }
}

/** Picks which of two peers dials first. Both sides agree, and each peer is first for about half of the others. */
function dialsFirst(own: string, other: string): boolean {
  const even = (own.charCodeAt(own.length - 1) + other.charCodeAt(other.length - 1)) % 2 === 0
  return even === own < other
}

/** The PeerId that a multiaddr ends in. */
export function peerOf(address: string): string | undefined {
  const at = address.lastIndexOf('/p2p/')
  return at === -1 ? undefined : address.slice(at + 5).split('/')[0]
}
