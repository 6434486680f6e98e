/** Keeps the state of each peer, dials the lost ones, and ends their links if they stay away. */

import { MeshError } from '../../../protocols/errors.ts'
import { BoundedMap, BoundedSet, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { Timer } from '../../base/ports.ts'
import { type Absence, Contact, nextState, type OutageLimits, type PeerState } from '../core/peer-state.ts'
import { ChannelResumer, type ChannelResumerOptions } from './channel-resumer.ts'

const REVIEW_MS = 250
/** How long a peer is dialled after it was last needed. Membership goes on dialling it, with backoff. */
const DIAL_MS = 2_000
/** How soon an absence begins if a channel cannot resume although its peer is connected. */
const STUCK_MS = 2_000
/** A peer refuses this node if it completes this many handshakes and sends nothing, as after a revocation. */
const MAX_CLOSES_UNHEARD = 6
/** More than a host has connections. */
const MAX_PEERS = MAX_TRACKED_PEERS

const GONE = {
  left: 'has left the mesh',
  restarted: 'has restarted',
  refused: 'refuses connections or is not allowed to connect',
  timeout: 'did not reconnect in time (limits.resumeTimeout)',
  limit: 'was away while too much data was kept for absent peers'
} as const

/** Why a node has stopped waiting for a peer. */
export type GoneReason = keyof typeof GONE

/** A peer's calls wait for a new connection, continue on one, or have failed. */
export type ReconnectionEvent =
  | { kind: 'peer-reconnecting'; peer: string }
  | { kind: 'peer-reconnected'; peer: string }
  | { kind: 'peer-gone'; peer: string; reason: GoneReason }

/** A peer has entered a state. A silence begins and ends without an event. */
export interface PeerChange {
  readonly peer: string
  readonly state: Exclude<PeerState, 'silent'>
  /** Whether membership has declared the peer dead during this outage. */
  readonly wasDeclaredDead: boolean
}

export interface SuspendedLink {
  readonly attached: boolean
  /** Called at each review once repeatable work may move. */
  overdue(): void
  abort(error: Error): void
}

export interface ReconnectionsOptions extends ChannelResumerOptions {
  readonly limits: ChannelResumerOptions['limits'] & OutageLimits
  suspendedLinks(peer: string): SuspendedLink[]
  emit(event: ReconnectionEvent): void
}

/** What membership knows about a peer. */
export interface PeerStanding {
  readonly state: 'alive' | 'suspect' | 'dead' | 'left'
  readonly record: { readonly addresses: readonly string[] }
}

/** The parts of a member's record that are kept while it is awaited. */
export interface AwaitedMember {
  readonly peer: string
  readonly incarnation: number
  readonly name: string
  readonly region: string | undefined
  readonly zone: string | undefined
}

interface Reconnection extends Absence {
  /** Set while the peer is outside the view. Membership may forget it before `resumeTimeout` ends. */
  departed: AwaitedMember | undefined
  neededAt: number
  dial: AbortController | undefined
  /** Resolves when the peer has a connection again, or is gone. */
  connected: PromiseWithResolvers<void> | undefined
}

/**
 * Invariant: a peer that becomes `reconnecting` later becomes `up` or `gone` exactly once, unless the node stops. It may
 * be `overdue` in between. Only a peer that can resume is ever silent, reconnecting or overdue.
 */
export class Reconnections {
  readonly channels: ChannelResumer
  /** Set by membership. */
  standingOf: (peer: string) => PeerStanding | undefined = () => undefined
  /** Set by routing. Called when traffic with the peer has moved to another connection or transport. */
  onPathReplaced: (peer: string) => void = () => {}
  readonly #options: ReconnectionsOptions
  readonly #contacts = new BoundedMap<string, Contact>(MAX_PEERS)
  readonly #gone = new BoundedSet<string>(MAX_PEERS)
  /** The peers that a drain has stopped waiting for. */
  readonly #givenUp = new Set<string>()
  readonly #absent = new Map<string, Reconnection>()
  /** The peers that are absent or have a suspended channel, with the time of their first review. */
  readonly #watched = new Map<string, number>()
  readonly #listeners = new Set<(change: PeerChange) => void>()
  /** Stands for all peers together. Their silence is this node's own outage. */
  readonly #anyPeer: Contact
  #timer: Timer | undefined
  #isDraining = false
  #isStopped = false

  constructor(options: ReconnectionsOptions) {
    this.#options = options
    this.#anyPeer = new Contact(options.limits, options.clock.monotonic())
    this.channels = new ChannelResumer(
      options,
      (peer) => this.changed(peer),
      (peer) => this.onPathReplaced(peer)
    )
    if (this.isEnabled) this.channels.listen()
  }

  // ---- queries -----------------------------------------------------------------------------------------------------

  get isEnabled(): boolean {
    return this.#options.limits.resumeTimeout > 0
  }

  /** The number of reconnecting peers. */
  get size(): number {
    return this.#absent.size
  }

  /** When this node's own latest outage ended, in monotonic ms. */
  get onlineSince(): number {
    return this.#anyPeer.spokeAgainAt
  }

  /** Whether this node hears no peer, or has only just begun to hear one again. */
  get isIsolated(): boolean {
    return !this.#anyPeer.isUnbroken(this.#options.clock.monotonic())
  }

  /** The peers that are reconnecting or overdue. */
  peers(): string[] {
    return [...this.#absent.keys()]
  }

  /** Those of `peers()` that have dropped out of the view. */
  departed(): AwaitedMember[] {
    return [...this.#absent.values()].flatMap(({ departed }) => departed ?? [])
  }

  stateOf(peer: string): PeerState {
    const absence = this.#absent.get(peer)
    if (absence !== undefined) return absence.state
    if (this.#gone.has(peer)) return 'gone'
    const { clock, host } = this.#options
    return this.contactWith(peer)?.isSilent(clock.monotonic()) && host.isConnected(peer) ? 'silent' : 'up'
  }

  /** Whether the peer is `gone` only because this node is draining. It may still return. */
  isGivenUp(peer: string): boolean {
    return this.#givenUp.has(peer)
  }

  /** Whether the state is `reconnecting` or `overdue`. It reads no clock, so it suits the path of each message. */
  isReconnecting(peer: string): boolean {
    return this.#absent.has(peer)
  }

  /** Undefined unless the peer can resume. */
  contactWith(peer: string): Readonly<Contact> | undefined {
    return this.#contacts.get(peer)
  }

  /** Whether this node would wait for the peer. */
  canResume(peer: string): boolean {
    return !this.#isStopped && this.#contacts.has(peer) && this.standingOf(peer)?.state !== 'left'
  }

  /** Whether work may move to the peer. Peers leave and return one by one in a shared outage, which is no reason to move. */
  isSteady(peer: string): boolean {
    const { host, clock, limits } = this.#options
    const state = this.standingOf(peer)?.state
    const contact = this.#contacts.get(peer)
    if (peer === host.peer || (state === undefined && contact === undefined)) return true
    if (this.#absent.has(peer) || state === 'suspect' || this.isIsolated) return false
    return contact === undefined || clock.monotonic() - contact.returnedAt > limits.failureTimeout
  }

  /** Listeners are called synchronously and must not throw. Returns a function that unsubscribes. */
  onChange(listener: (change: PeerChange) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Undefined unless the peer is reconnecting and has no connection. Also resolves if the peer is gone. */
  whenConnected(peer: string): Promise<void> | undefined {
    const absence = this.#absent.get(peer)
    if (absence === undefined || this.#options.host.isConnected(peer)) return undefined
    return (absence.connected ??= Promise.withResolvers()).promise
  }

  // ---- inputs ------------------------------------------------------------------------------------------------------

  /** Records whether the peer's current process can resume. */
  met(peer: string, canResume: boolean): void {
    if (!this.isEnabled) return
    const { clock, limits } = this.#options
    this.#gone.delete(peer)
    if (canResume) this.#contacts.touch(peer, this.#contacts.get(peer) ?? new Contact(limits, clock.monotonic()))
    else if (this.#contacts.delete(peer)) this.gone(peer, 'restarted')
    this.changed(peer)
  }

  /** A relay has brought a message of the peer. */
  heardOf(peer: string): void {
    this.#gone.delete(peer)
  }

  heard(peer: string, now: number): void {
    this.#anyPeer.heard(now)
    this.#contacts.get(peer)?.heard(now)
  }

  /** The peer owes no frame for a while, so it counts as heard until that monotonic time. */
  excuse(peer: string, until: number): void {
    const contact = this.#contacts.get(peer)
    if (contact !== undefined) contact.excusedUntil = until
    // The other peers may all be due at the same time.
    this.#anyPeer.excusedUntil = until
  }

  /** The member has entered the view, which reports no restart of a member that was outside it. */
  memberUp({ peer, incarnation }: AwaitedMember): void {
    const absence = this.#absent.get(peer)
    if (absence === undefined || (absence.departed?.incarnation ?? incarnation) === incarnation) {
      if (absence !== undefined) absence.departed = undefined
      this.changed(peer)
    } else this.gone(peer, 'restarted')
  }

  /** The member has dropped out of the view, although its process may still run. */
  memberMissing(member: AwaitedMember, wasDeclaredDead: boolean): void {
    if (wasDeclaredDead) this.lost(member.peer)
    const absence = this.#absent.get(member.peer)
    if (absence === undefined) return
    absence.departed = member
    absence.wasDeclaredDead ||= wasDeclaredDead
  }

  /** Keeps a reconnecting peer being dialled, because a call waits for it. */
  hasten(peer: string): void {
    const absence = this.#absent.get(peer)
    if (absence !== undefined) absence.neededAt = this.#options.clock.monotonic()
  }

  /** Call when the last connection with the peer has closed. `isWanted` says that it was not closed for being idle. */
  disconnected(peer: string, isWanted: boolean): void {
    this.channels.disconnected(peer)
    const contact = this.#contacts.get(peer)
    if (contact !== undefined && ++contact.closesUnheard > MAX_CLOSES_UNHEARD) this.gone(peer, 'refused')
    else if (isWanted || this.channels.of(peer).length > 0) this.lost(peer)
  }

  /** Starts to wait for the peer, if it can resume. */
  lost(peer: string): void {
    if (!this.#absent.has(peer) && this.canResume(peer)) {
      const lostAt = this.#options.clock.monotonic()
      const absence: Reconnection = {
        state: 'reconnecting',
        lostAt,
        heardAt: this.#contacts.get(peer)!.activeAt(lostAt),
        wasDeclaredDead: false,
        departed: undefined,
        neededAt: lostAt,
        dial: undefined,
        connected: undefined
      }
      this.#absent.set(peer, absence)
      this.#notify(peer, 'reconnecting', absence)
      this.#options.emit({ kind: 'peer-reconnecting', peer })
    }
    this.changed(peer)
  }

  /** Ends the peer's suspended links. Its other links end with their connection. */
  gone(peer: string, reason: GoneReason): void {
    if (reason === 'timeout' && this.#isDraining) this.#givenUp.add(peer)
    else this.#givenUp.delete(peer)
    if (reason === 'restarted') this.#gone.delete(peer)
    else if (reason !== 'limit') this.#gone.add(peer)
    // The new process may have sent its hello already.
    if (reason !== 'restarted' || !this.#options.host.isConnected(peer)) this.#contacts.delete(peer)
    // A link that has sent nothing can open to the new process.
    const links = this.#options.suspendedLinks(peer).filter((link) => link.attached || reason !== 'restarted')
    // An ordinary dial that began in the outage may hang for seconds, and would delay the calls to the new process.
    const absence = this.#endAbsence(peer, reason === 'restarted')
    const code = 'ERR_PEER_UNREACHABLE'
    for (const link of links) link.abort(new MeshError(code, `Peer ${peer} ${GONE[reason]}.`, { details: { peer } }))
    if (absence === undefined) return
    this.#notify(peer, 'gone', absence)
    this.#options.emit({ kind: 'peer-gone', peer, reason })
  }

  /** Reviews the peer soon. A closing connection ends its streams first, so the host's state may still change. */
  changed(peer: string): void {
    if (!this.#absent.has(peer) && !this.#hasSuspended(peer)) return
    this.#options.clock.endOfIteration(() => this.#review(peer))
  }

  /** From now on, an absent peer gets only the failure timeout. */
  drain(): void {
    this.#isDraining = true
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    for (const peer of this.peers()) this.#endAbsence(peer)
  }

  // ---- reviews -----------------------------------------------------------------------------------------------------

  #hasSuspended(peer: string): boolean {
    return this.channels.of(peer).some((channel) => channel.isSuspended)
  }

  #review(peer: string): void {
    if (this.#isStopped) return
    const { host, clock } = this.#options
    const now = clock.monotonic()
    const absence = this.#absent.get(peer)
    const since = this.#watched.get(peer) ?? now
    this.#watched.delete(peer)
    if (absence === undefined && !this.#hasSuspended(peer)) return
    if (!this.canResume(peer)) {
      this.gone(peer, 'left')
      return
    }
    this.#watched.set(peer, since)
    this.#timer ??= clock.after(REVIEW_MS, () => {
      this.#timer = undefined
      for (const watched of [...this.#watched.keys()]) this.#review(watched)
    })
    if (host.isConnected(peer)) this.channels.resume(peer)
    if (absence !== undefined) this.#reviewAbsence(peer, absence, now)
    else if (!host.isConnected(peer) || now - since >= STUCK_MS) this.lost(peer)
  }

  #reviewAbsence(peer: string, absence: Reconnection, now: number): void {
    const { host, limits, suspendedLinks } = this.#options
    const isConnected = host.isConnected(peer)
    if (isConnected) {
      absence.connected?.resolve()
      absence.connected = undefined
    }
    if (this.#isBack(peer, absence)) {
      this.#contacts.get(peer)!.returnedAt = now
      this.#endAbsence(peer)
      this.onPathReplaced(peer)
      this.#notify(peer, 'up', absence)
      this.#options.emit({ kind: 'peer-reconnected', peer })
      return
    }
    const isDialable = isConnected || this.#isDialable(peer)
    const state = nextState(absence, now, limits, { isDialable, isDraining: this.#isDraining })
    if (state === 'gone') {
      this.gone(peer, 'timeout')
      return
    }
    if (state !== absence.state) {
      absence.state = state
      this.#notify(peer, state, absence)
    }
    if (state === 'overdue') for (const link of suspendedLinks(peer)) link.overdue()
    this.#dialIfNeeded(peer, absence, now)
  }

  #dialIfNeeded(peer: string, absence: Reconnection, now: number): void {
    const { host, suspendedLinks } = this.#options
    if (suspendedLinks(peer).length > 0 || this.#isRevived(peer, absence)) absence.neededAt = now
    if (now - absence.neededAt > DIAL_MS) absence.dial?.abort()
    else if (!host.isConnected(peer) && absence.dial === undefined) void this.#dial(peer, absence)
  }

  /** Other nodes have heard from the peer since it was declared dead. */
  #isRevived(peer: string, { wasDeclaredDead }: Absence): boolean {
    return wasDeclaredDead && this.standingOf(peer)?.state === 'alive'
  }

  #isBack(peer: string, absence: Absence): boolean {
    if (this.#hasSuspended(peer) || this.standingOf(peer)?.state === 'dead') return false
    return this.#options.host.isConnected(peer) && this.#contacts.get(peer)!.heardAt > absence.heardAt
  }

  /** A peer behind a relay counts, because it has no address while the relay is down. */
  #isDialable(peer: string): boolean {
    if (this.standingOf(peer)?.record.addresses.length !== 0 || this.#options.host.offers(peer).length > 0) return true
    return this.channels.of(peer).some(({ transport }) => transport === 'relay')
  }

  async #dial(peer: string, absence: Reconnection): Promise<void> {
    absence.dial = new AbortController()
    const { signal } = absence.dial
    const outcome = await this.#options.host.reconnect(peer, signal).catch(() => undefined)
    // The peer may close each connection at once.
    this.#options.clock.after(REVIEW_MS, () => (absence.dial = undefined))
    if (outcome === 'refused' && !signal.aborted && this.#absent.get(peer) === absence) this.gone(peer, 'refused')
  }

  #endAbsence(peer: string, keepsDialling = false): Absence | undefined {
    const absence = this.#absent.get(peer)
    const dial = absence?.dial
    if (keepsDialling && dial !== undefined) this.#options.clock.after(DIAL_MS, () => dial.abort())
    else dial?.abort()
    absence?.connected?.resolve()
    this.#watched.delete(peer)
    this.#absent.delete(peer)
    return absence
  }

  #notify(peer: string, state: PeerChange['state'], { wasDeclaredDead }: Absence): void {
    for (const listener of this.#listeners) listener({ peer, state, wasDeclaredDead })
  }
}
