import { MeshError } from '../../protocols/errors.ts'
import { pack, unpack } from '../../protocols/overlay/pack.ts'
import type { Bound } from '../base/core/round-trip.ts'
import { type WaitBounds, withDeadline } from '../base/deadline.ts'
import type { Timer, WaitOptions } from '../base/ports.ts'
import { DIAL_TIMED_OUT, DIALLED_SELF, incompatibilityOf, isRefusal } from '../network/errors.ts'
import { type BootstrapSource, isOwnName } from './bootstrap.ts'
import type { AnnouncementTracker } from './core/announcement-tracker.ts'
import { peerOf } from './core/dial-scheduler.ts'
import type { JoinPlan, MembershipEffect, MembershipInput } from './core/effects.ts'
import { GRACE_MS } from './core/join/join-state.ts'
import { MembershipMachine } from './core/machine.ts'
import { type MembershipOptions, withDefaults } from './core/options.ts'
import type { Member, MemberRecord, MembershipEvent } from './core/types.ts'
import { estimateSize } from './core/view/encoded-size.ts'
import { JoinDiagnostics } from './join-diagnostics.ts'
import { OverlayLinks } from './overlay-links.ts'
import { RecordSigner } from './record-signer.ts'
import { type Distances, JOIN_TIMEOUT_MS, type Membership, type MembershipInit, type Pinning } from './types.ts'
import { Waiters } from './waiters.ts'

const LEAVE_TIMEOUT_MS = 500
const JOIN_ADVICE =
  'Start or connect a node at one of its bootstrap addresses. To found a new mesh, start every listed node, or start one without `bootstrap`.'

/** Drives the membership state machine: feeds it ticks and network events, and performs its effects. */
export class MembershipDriver implements Membership, Pinning, Distances {
  joins = 0
  /** Called when the node must stop because another copy keeps its identity. */
  onDisplaced: () => void = () => {}
  /** Called when this node must raise its incarnation, which is the first sign of another process with its identity. */
  onOutranked: () => void = () => {}
  /** Called after each sample of the round trip to a peer. */
  onMeasured: (peer: string) => void = () => {}
  /** Called with the monotonic time before which a peer's silence does not count. */
  onExcused: (peer: string, until: number) => void = () => {}
  /** When traffic that bypasses the links last used every connection, in monotonic ms. */
  allUsedAt: () => number = () => Number.NEGATIVE_INFINITY
  /** The peers from earlier runs. Set it before `start`. */
  remembered: JoinPlan['remembered'] = []
  readonly #init: MembershipInit
  readonly #machine: MembershipMachine
  readonly #links: OverlayLinks
  readonly #waiters = new Waiters()
  /** Apart from `#waiters`, because an isolated node may have many, and only the join concerns them. */
  readonly #joinWaiters = new Waiters()
  readonly #listeners = new Set<(event: MembershipEvent) => void>()
  readonly #crowdedListeners: (() => void)[] = []
  readonly #bootstrap: BootstrapSource
  readonly #diagnostics: JoinDiagnostics
  /** When the connection to each member last closed, in monotonic ms. */
  readonly #lostAt = new WeakMap<Member, number>()
  readonly #signer: RecordSigner
  readonly #options: MembershipOptions
  readonly #leaveTimeout: number
  readonly #sources: Omit<JoinPlan, 'remembered'>
  /** Becomes true only after the listeners have seen the view that the node joins with. */
  #isJoined = false
  #isResolving = false
  /** Monotonic ms. */
  #startedAt = 0
  /** Until this monotonic time, a call may be waiting for the join. */
  #neededUntil = Number.NEGATIVE_INFINITY
  #running = false
  /** Incremented at each start and stop, so that the results of earlier asynchronous work are ignored. */
  #generation = 0
  #started = false
  #announced = 0
  /** Monotonic ms. */
  #stoppedAt = 0
  /** The latest change of incarnation. */
  #signing: Promise<void> = Promise.resolve()
  /** `at` is in monotonic ms. */
  #ticker: { timer: Timer; at: number } | undefined
  #rejoining: AbortController | undefined

  constructor(init: MembershipInit) {
    const { host, self, clock, rng, options = {} } = init
    const {
      bootstrap = [],
      hasDiscovery = false,
      mayHaveForgotten = false,
      leaveTimeout = LEAVE_TIMEOUT_MS,
      ...rest
    } = options
    this.#init = init
    this.#diagnostics = new JoinDiagnostics(host)
    this.#options = withDefaults(rest)
    this.#leaveTimeout = leaveTimeout
    this.#bootstrap = typeof bootstrap === 'function' ? bootstrap : async () => bootstrap
    this.#sources = {
      hasBootstrap: typeof bootstrap === 'function' || bootstrap.length > 0,
      hasDiscovery,
      mayHaveForgotten
    }
    this.#signer = new RecordSigner(host, clock, (signed) => this.#handle({ kind: 'record', signed }))
    const record = { peer: host.peer, ...self, addresses: [], incarnation: Math.floor(clock.now()), expires: 0 }
    this.#machine = new MembershipMachine(record, rest, () => rng.random())
    this.#links = new OverlayLinks(init, this.#machine, this.#options.maxMembers, {
      isRunning: () => this.#running,
      allUsedAt: () => this.allUsedAt(),
      heard: (peer) => this.heard(peer),
      receive: (from, message) => this.#handle({ kind: 'receive', from, message }),
      foreign: (peer) => this.#handle({ kind: 'disconnected', peer })
    })
    this.#machine.traffic = this.#links
    host.memberAddresses = (peer) => this.member(peer)?.record.addresses
    host.onNetworkChange = () => this.#handle({ kind: 'network-changed' })
  }

  get self(): MemberRecord {
    return this.#machine.self
  }

  get partial(): boolean {
    return this.#machine.partial
  }

  get crowded(): boolean {
    return this.#machine.crowded
  }

  get isFounder(): boolean {
    return this.#machine.isFounder
  }

  /** True if an overlay keeps a few connections per node. Otherwise membership tries to build a full mesh. */
  get sparse(): boolean {
    return this.#machine.sparse
  }

  set sparse(sparse: boolean) {
    this.#handle({ kind: 'sparse', sparse })
  }

  members(): Iterable<Member> {
    return this.#machine.members()
  }

  member(peer: string): Member | undefined {
    return this.#machine.member(peer)
  }

  /** The connected peers, including those that are not members yet. */
  contacts(): string[] {
    return this.#machine.contacts()
  }

  /** The filtered round-trip time in ms, or undefined if none was measured on this connection. */
  rtt(peer: string): number | undefined {
    return this.#machine.rtt(peer)
  }

  /** The round trip that `distance` rests on, without labels. Asking for it does not raise the rate of sampling. */
  settledRoundTrip(peer: string): number | undefined {
    return this.#machine.settledRoundTrip(peer)
  }

  distance(peer: string, follows = true): number | undefined {
    return this.#machine.distance(peer, follows)
  }

  /** Like `distance`, but a bound from the latest samples on the current connection. */
  distanceBound(peer: string, bound: Bound): number | undefined {
    return this.#machine.distance(peer, true, bound)
  }

  set(key: string, value: unknown): number {
    this.#handle({ kind: 'set', key, value: isolate(key, value) })
    return this.#machine.version
  }

  delete(key: string): number {
    this.#handle({ kind: 'set', key, value: undefined })
    return this.#machine.version
  }

  pin(peer: string, pinned: boolean): void {
    this.#handle({ kind: 'pin', peer, pinned })
  }

  isPinned(peer: string): boolean {
    return this.#machine.isPinned(peer)
  }

  get version(): number {
    return this.#machine.version
  }

  versionAt(peer: string): number | undefined {
    return this.#machine.versionAt(peer)
  }

  connectedFor(peer: string): number {
    const now = this.#init.clock.monotonic()
    return now - (this.#machine.connectedAt(peer) ?? now)
  }

  hasExchanged(peer: string): boolean {
    return this.#machine.hasExchanged(peer)
  }

  announced(version: number, options?: WaitOptions): Promise<void> {
    // Rechecking visits every waiter, and there may be thousands, so skip it unless the version has changed.
    const announced = this.#machine.announced.version
    if (announced !== this.#announced) {
      this.#announced = announced
      this.#waiters.recheck()
    }
    return this.#waiters.until(() => this.#announced >= version, options)
  }

  joined(peers: number, options?: WaitOptions): Promise<void> {
    return this.#waiters.until(() => this.#machine.announced.exchanged >= peers, options)
  }

  get isJoined(): boolean {
    return this.#isJoined && !this.#hasStalled
  }

  get isWaking(): boolean {
    return this.#machine.isWaking || this.#hasStalled
  }

  /** After a stall, the application's overdue timers may run before the machine gets its next input. */
  get #hasStalled(): boolean {
    return this.#running && this.#init.clock.now() > this.#machine.joinedUntil
  }

  whenJoined({ timeout = JOIN_TIMEOUT_MS, signal }: WaitBounds = {}): Promise<void> | undefined {
    if (this.isJoined) return undefined
    if (Number.isFinite(timeout)) this.#needJoin(timeout)
    const waiting = new AbortController()
    const joined = this.#joinWaiters.until(() => this.isJoined, { signal: waiting.signal })
    const bounds = { signal, timeout: Number.isFinite(timeout) ? timeout : undefined }
    return withDeadline(joined, this.#init.clock, bounds, () => this.notJoined()).finally(() => waiting.abort())
  }

  #needJoin(ms: number): void {
    this.#neededUntil = Math.max(this.#neededUntil, this.#init.clock.monotonic() + ms)
  }

  notJoined(): MeshError {
    // The caller waits with this error at hand, or will probably try again.
    this.#needJoin(JOIN_TIMEOUT_MS)
    const { attempts } = this.joinStatus()
    const message = ['This node has not joined the mesh, or has lost its peers.', ...attempts, JOIN_ADVICE].join(' ')
    return new MeshError('ERR_NOT_JOINED', message, { details: { attempts } })
  }

  /** Like `joined`, but also waits for `isJoined` unless `peers` is 0. Rejects with `ERR_INCOMPATIBLE` if the only mesh within reach has another protocol level. */
  async joinedOrRefused(peers: number, options?: WaitOptions): Promise<void> {
    let found: ReturnType<JoinDiagnostics['incompatibility']>
    await this.#waiters.until(() => {
      const { exchanged } = this.#machine.announced
      if (exchanged === 0 && peers > 0) found = this.#diagnostics.incompatibility(this.self.addresses)
      return peers === 0 || (exchanged >= peers && this.isJoined) || found !== undefined
    }, options)
    if (found === undefined) return
    const { target, refusal } = found
    throw new MeshError('ERR_INCOMPATIBLE', `Cannot join the mesh at ${target}: ${refusal.message}`, {
      details: { ...refusal.details, target }
    })
  }

  /** `exchanged` is the peer count of `joined`. `isSettled` is false while a bootstrap dial or view exchange is pending. */
  get joinProgress(): AnnouncementTracker {
    return this.#machine.announced
  }

  /** The number of peers that `joined` counts, and sentences that say what was tried to reach more. */
  joinStatus(): { peers: number; attempts: string[] } {
    const { host } = this.#init
    const attempts = this.#diagnostics.explain(
      this.self.addresses,
      [...this.members()],
      (peer) => host.isConnected(peer),
      this.#isJoined
    )
    return { peers: this.#machine.announced.exchanged, attempts }
  }

  /** The configured bootstrap addresses, if this node has joined and has exchanged views with the peer at one of them. */
  joinedThrough(): string[] | undefined {
    const { targets } = this.#diagnostics
    const isJoined =
      this.#isJoined && targets?.keys().some((target) => this.hasExchanged(this.#diagnostics.peerAt(target)))
    return isJoined ? [...targets!.values()] : undefined
  }

  subscribe(listener: (event: MembershipEvent) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  onCrowded(listener: () => void): void {
    this.#crowdedListeners.push(listener)
  }

  /** Signs the local record and starts joining. The host must already be listening. */
  async start(): Promise<void> {
    if (this.#running) return
    this.#running = true
    this.#waiters.open()
    this.#joinWaiters.open()
    const generation = ++this.#generation
    const { clock, host } = this.#init
    // Time spent stopped does not count as silence of any peer.
    if (this.#started) this.#handle({ kind: 'tick', lag: clock.monotonic() - this.#stoppedAt })
    else this.#handle({ kind: 'plan', plan: { ...this.#sources, remembered: this.remembered } })
    this.#startedAt = clock.monotonic()
    const former = this.#started ? this.self.incarnation + 1 : this.self.incarnation
    await this.#signer.sign(this.#machine.self, Math.max(former, Math.floor(clock.now())))
    if (generation !== this.#generation) return
    this.#started = true
    for (const peer of host.connected()) this.connected(peer)
    // On the system clock, the timers of the whole process wake it together.
    if (clock.align === undefined) this.#machine.tickOrigin = clock.monotonic()
    this.#tickAt(clock.monotonic())
  }

  /**
   * Optionally sends a leave notice, waiting up to `leaveTimeout`, then stops. Pending `announced` and `joined` calls
   * reject with `ERR_STOPPED`.
   */
  async stop({ leave }: { leave: boolean }): Promise<void> {
    if (!this.#running) return
    // The addresses may change at any time, and a new record would take back the leave notice.
    this.#signer.stop()
    if (leave) await this.#leave()
    this.#running = false
    this.#generation++
    this.#stoppedAt = this.#init.clock.monotonic()
    this.#ticker?.timer.cancel()
    this.#ticker = undefined
    this.#rejoining?.abort()
    for (const peer of this.#machine.contacts()) this.#handle({ kind: 'disconnected', peer })
    const stopped = new MeshError('ERR_STOPPED', 'The node was stopped.')
    this.#waiters.close(stopped)
    this.#joinWaiters.close(stopped)
  }

  /** Call these from `Host.onConnect` and `Host.onDisconnect`. */
  connected(peer: string): void {
    if (this.#running && this.#links.isSpokenBy(peer)) this.#handle({ kind: 'connected', peer })
  }

  disconnected(peer: string): void {
    const member = this.member(peer)
    if (member !== undefined) this.#lostAt.set(member, this.#init.clock.monotonic())
    this.#links.disconnected(peer)
    this.#handle({ kind: 'disconnected', peer })
  }

  /** Marks a connection as closing deliberately, so that its end raises no suspicion. */
  parting(peer: string, parting: boolean): void {
    this.#handle({ kind: 'parting', peer, parting })
  }

  /** Records traffic of any protocol as evidence that the peer is alive. Call it per batch, not per message. */
  heard(peer: string): void {
    this.#handle({ kind: 'heard', peer })
  }

  #handle(input: MembershipInput): void {
    const effects: MembershipEffect[] = []
    this.#machine.wallClock = this.#init.clock.now()
    this.#machine.handle(input, this.#init.clock.monotonic(), effects)
    this.#isJoined &&= this.#machine.isJoined
    const { tickAt } = this.#machine
    const isMoved = input.kind === 'tick' || (tickAt !== this.#ticker?.at && Number.isFinite(tickAt))
    if (isMoved && this.#ticker !== undefined) this.#tickAt(tickAt)
    for (const effect of effects) this.#perform(effect)
  }

  #perform(effect: MembershipEffect): void {
    switch (effect.kind) {
      case 'send':
        this.#links.send(effect.to, effect.message)
        break
      case 'emit':
        for (const listener of this.#listeners) listener(effect.event)
        if (effect.event.kind === 'member-down') this.#recheckWaiters()
        break
      case 'flush':
        this.#init.clock.endOfIteration(() => this.#handle({ kind: 'flush' }))
        break
      case 'progress':
        this.#recheckWaiters()
        break
      case 'joined':
        this.joins++
        this.#isJoined = this.#machine.isJoined
        this.#joinWaiters.recheck()
        this.#recheckWaiters()
        break
      case 'excused':
        this.onExcused(effect.peer, effect.until)
        break
      case 'crowded':
        for (const listener of this.#crowdedListeners) listener()
        break
      case 'measured':
        this.onMeasured(effect.peer)
        break
      case 'sign':
        if (effect.incarnation > this.#machine.self.incarnation) this.onOutranked()
        this.#signing = this.#signer.sign(this.#machine.self, effect.incarnation).catch(() => {})
        break
      case 'duplicate':
        this.#duplicate(effect)
        break
      case 'dial':
        void this.#dial(effect.target)
        break
      case 'read-bootstrap':
        void this.#readBootstrap()
        break
      case 'rejoin':
        this.#rejoin(effect.peers)
        break
      case 'stalled':
        this.#init.host.stalled?.(effect.peer)
        break
      case 'hang-up':
        void this.#hangUp(effect.peer)
        break
    }
  }

  #duplicate({ action, addresses }: Extract<MembershipEffect, { kind: 'duplicate' }>): void {
    const message =
      `Another running node has this node's identity. This copy is ${action}. ` +
      'Give each node its own data folder, and start new nodes with an empty one.'
    this.#init.emit?.({ kind: 'duplicate-identity', peer: this.self.peer, addresses, action, message })
    if (action === 'continuing') return
    // The last record tells the other copy, so it has to be sent first.
    void this.#signing.then(() => {
      this.#handle({ kind: 'flush' })
      this.onDisplaced()
    })
  }

  /** Computes the version once for all waiters, because thousands of agents may register together. */
  #recheckWaiters(): void {
    if (this.#waiters.isEmpty) return
    this.#announced = this.#machine.announced.version
    this.#waiters.recheck()
  }

  #tickAt(at: number): void {
    const { clock } = this.#init
    const timer = clock.after(Math.max(0, Math.ceil(at - clock.monotonic())), () => {
      this.#signer.refresh()
      const awaited = this.#isJoined ? !this.#waiters.isEmpty : clock.monotonic() < this.#neededUntil
      this.#handle({ kind: 'tick', lag: Math.max(0, clock.monotonic() - at), awaited })
      // The machine has seen no stall if the wall clock was set back in between.
      if (this.#isJoined) this.#joinWaiters.recheck()
      this.#recheckWaiters()
    })
    this.#ticker?.timer.cancel()
    this.#ticker = { timer, at }
  }

  #rejoin(peers: readonly string[]): void {
    this.#rejoining?.abort()
    this.#rejoining = new AbortController()
    for (const peer of peers) this.#init.host.reconnect(peer, this.#rejoining.signal).catch(() => {})
  }

  async #dial(target: string): Promise<void> {
    const { host, clock } = this.#init
    const abort = new AbortController()
    const timer = clock.after(2 * this.#options.failureTimeout, () => abort.abort())
    const options = { signal: abort.signal, detour: this.#needsDetour(target) }
    let wasRefused = false
    const reached = await host.dial(this.#withAlternatives(target), options).catch((cause: unknown) => {
      wasRefused = isRefusal(cause)
      this.#dialFailed(target, abort.signal.aborted ? DIAL_TIMED_OUT : reasonOf(cause), cause)
      return undefined
    })
    if (reached !== undefined) this.#diagnostics.record(target, { reached })
    timer.cancel()
    this.#handle({ kind: 'dialled', target, reached, wasRefused })
    if (reached !== undefined && host.isConnected(reached)) this.connected(reached)
  }

  /** Adds the other bootstrap addresses of the same peer, so that the host races them. */
  #withAlternatives(target: string): string | string[] {
    const suffix = `/p2p/${peerOf(target)}`
    const same = [...(this.#diagnostics.targets?.keys() ?? [])].filter((address) => address.endsWith(suffix))
    return same.length > 1 ? same : target
  }

  /**
   * A full mesh connects to every live member, through other nodes if necessary. A member that just disconnected has
   * probably crashed, and a search by every node would be wasted.
   */
  #needsDetour(peer: string): boolean {
    const member = this.member(peer)
    if (this.sparse || member?.state !== 'alive') return false
    const lostAt = this.#lostAt.get(member) ?? Number.NEGATIVE_INFINITY
    return this.#init.clock.monotonic() - lostAt > this.#options.failureTimeout
  }

  #dialFailed(target: string, reason: string, cause: unknown): void {
    this.#diagnostics.record(target, { reason, refusal: incompatibilityOf(cause) })
    const source = this.#diagnostics.targets?.get(target)
    if (source === undefined) return
    // A load balancer may lead to this node once and to another the next time, so the first results do not count.
    if (reason.includes(DIALLED_SELF) && this.#init.clock.monotonic() - this.#startedAt >= GRACE_MS)
      this.#handle({ kind: 'own-address', target })
    // A name with many hosts often lists some that are down. That matters only to an isolated node.
    if (source !== target && this.#machine.announced.exchanged > 0) return
    this.#report(new MeshError('ERR_BOOTSTRAP', `cannot reach ${target}: ${reason}`, { cause, details: { target } }))
  }

  async #readBootstrap(): Promise<void> {
    const generation = this.#generation
    const { host } = this.#init
    const targets = new Map<string, string>()
    let error: MeshError | undefined
    try {
      const sources = await this.#bootstrap()
      // Each host behind a name is its own target. Otherwise nodes that start together could form separate meshes.
      const expanded = host.expand && (await Promise.all(sources.map((source) => host.expand?.(source))))
      for (const [i, source] of sources.entries()) {
        for (const target of expanded?.[i] ?? [source]) targets.set(target, source)
      }
    } catch (cause) {
      error =
        cause instanceof MeshError
          ? cause
          : new MeshError('ERR_BOOTSTRAP', 'Cannot obtain the bootstrap addresses', { cause })
      this.#report(error)
    }
    if (generation !== this.#generation) return
    this.#diagnostics.targets = targets
    this.#diagnostics.sourceError = error?.message
    this.#handle({ kind: 'bootstrap', addresses: [...targets.keys()], sources: targets })
    if (!this.#isJoined && !this.#isResolving) await this.#findOwnNames([...targets.keys()])
  }

  async #findOwnNames(targets: readonly string[]): Promise<void> {
    this.#isResolving = true
    const areOwn = await Promise.all(targets.map((target) => isOwnName(target, this.self.addresses)))
    this.#isResolving = false
    for (const [i, target] of targets.entries()) if (areOwn[i]) this.#handle({ kind: 'own-address', target })
  }

  #report(error: MeshError): void {
    if (this.#running) this.#init.report?.(error)
  }

  async #hangUp(peer: string): Promise<void> {
    await this.#init.host.hangUp(peer, { isSilent: true }).catch(() => {})
    if (!this.#init.host.isConnected(peer)) this.disconnected(peer)
  }

  async #leave(): Promise<void> {
    this.#handle({ kind: 'leave' })
    const abort = new AbortController()
    const timer = this.#init.clock.after(this.#leaveTimeout, () => abort.abort())
    await this.#waiters.until(() => this.#machine.announced.hasLeft, { signal: abort.signal }).catch(() => {})
    timer.cancel()
  }
}

function reasonOf(cause: unknown): string {
  return String(cause instanceof MeshError ? (cause.details?.reason ?? cause.message) : cause)
}

/** Copies a value through MessagePack, so that it equals what peers decode and the caller cannot mutate it. */
function isolate(key: string, value: unknown): unknown {
  if (value === undefined) return undefined
  estimateSize(value)
  try {
    return unpack(pack(value))
  } catch (cause) {
    throw new MeshError(
      'ERR_UNREPRESENTABLE',
      `Membership entry "${key}" cannot be encoded as MessagePack. Use plain data.`,
      { cause, details: { key } }
    )
  }
}
