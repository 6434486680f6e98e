/** Owns all links of a node: opens them on demand, accepts inbound ones, and enforces limits and timeouts. */

import type { Compression, Format } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { FREE_FRAMES, LANES, type Lane, RUNTIME } from '../../protocols/framing/constants.ts'
import type { Hello } from '../../protocols/framing/messages.ts'
import { RESUMABLE } from '../../protocols/resumption/constants.ts'
import { SECURE } from '../../protocols/secure-channel/constants.ts'
import { WindowBudget } from '../base/core/flow/adaptive-window.ts'
import { PeriodicCheck } from '../base/periodic-check.ts'
import type { Channel, Clock, ConnectionTransport, Host, RandomSource } from '../base/ports.ts'
import { PeerQuota } from '../network/core/peer-quota.ts'
import { crowdedUntil } from './core/crowding.ts'
import type { OutageLimits } from './core/peer-state.ts'
import { deadlineError, type LinkDeadlines } from './deadlines.ts'
import { DrainingLinks } from './draining-links.ts'
import { FlushScheduler } from './flow/flush-scheduler.ts'
import { InboundLinks } from './inbound.ts'
import { type LinkLimits, type LinkOwner, StreamLink } from './link.ts'
import { OutboundLinkTable } from './outbound.ts'
import { OversizedLinks } from './oversized-links.ts'
import { limitKeptBytes } from './resumption/kept-bytes.ts'
import { type ReconnectionEvent, Reconnections } from './resumption/reconnections.ts'
import { slowSenders } from './slow-sender-guard.ts'
import { StreamOpener } from './stream-opener.ts'
import { type LaneTraffic, TrafficCounters } from './traffic.ts'
import type { ChannelSecuritySpec, LinkHandler, LinkSecurity, LinkSecurityFactory, Links } from './types.ts'

export interface LinkTableOptions {
  host: Host
  clock: Clock
  rng: RandomSource
  formats: readonly Format[]
  /** Default: none. */
  compressions?: readonly Compression[]
  limits: LinkLimits &
    LinkDeadlines &
    Partial<OutageLimits> & {
      /** Inbound streams that one peer may have open. */
      streamsPerPeer: number
      /** The memory by which all windows together may grow. */
      windowBudgetBytes?: number
    }
  /** Enables agent-to-agent secure links. */
  secureChannels?: LinkSecurityFactory | undefined
  /** The id of the node's store, which is open before the first link. */
  storeId?: (() => string) | undefined
  onEvent: (event: LinkEvent) => void
  /** Called whenever data arrives from a peer, as evidence of liveness. */
  onHeard: (peer: string) => void
}

export type LinkEvent =
  | ReconnectionEvent
  /** The peer has stopped granting credit, so local senders wait. */
  | { kind: 'slow-consumer'; peer: string; lane: Lane; queued: number }
  /** A stream was reset for a protocol violation. */
  | { kind: 'refused'; peer: string; protocol: string; code: string; message: string }

const SWEEP_MS = 1_000
/** How many hellos of disconnected peers are kept. */
const MAX_STALE_HELLOS = 32

export class LinkTable implements Links, LinkOwner {
  readonly clock: Clock
  readonly iteration: FlushScheduler
  /** Shared by the windows of links, streams and topics. */
  readonly budget: WindowBudget
  readonly reconnections: Reconnections
  readonly #hello: Hello
  readonly limits: LinkTableOptions['limits']
  /** How many streams were reset, by error code. */
  readonly refusals = new Map<string, number>()
  readonly #traffic = new TrafficCounters()
  readonly #options: LinkTableOptions
  readonly #handlers = new Map<string, LinkHandler>()
  readonly #outbound = new OutboundLinkTable()
  readonly #draining: DrainingLinks
  /** Each peer's open links that are not upkeep. Membership asks about every contact at every tick. */
  readonly #working = new Map<string, Set<StreamLink>>()
  readonly #oversized = new OversizedLinks()
  readonly #inbound: InboundLinks
  readonly #opener: StreamOpener
  /** Each peer's latest hello, so that a new link respects its limits from the first frame. */
  readonly #hellos = new Map<string, Hello>()
  readonly #uncountedQuota: PeerQuota
  readonly #rounds: PeriodicCheck
  #crowdedUntil = Number.NEGATIVE_INFINITY
  #stopped = false

  constructor(options: LinkTableOptions) {
    this.#options = options
    this.clock = options.clock
    this.#draining = new DrainingLinks(options.clock, options.limits.readTimeout)
    this.reconnections = new Reconnections({
      ...options,
      limits: { failureTimeout: options.limits.readTimeout, resumeTimeout: 0, ...options.limits },
      suspendedLinks: (peer) => [...this.linksOf(peer)].filter((link) => link.isSuspended),
      emit: options.onEvent
    })
    this.#opener = new StreamOpener(options, this.#draining, this.reconnections)
    this.limits = options.limits
    this.budget = new WindowBudget(options.limits.windowBudgetBytes)
    this.iteration = new FlushScheduler(options.clock)
    this.#inbound = new InboundLinks(options.limits)
    this.#uncountedQuota = new PeerQuota(FREE_FRAMES, options.clock.monotonic())
    this.#hello = {
      ...options.limits.window,
      maxFrame: options.limits.maxFrame,
      formats: [...options.formats],
      compressions: [...(options.compressions ?? [])],
      runtime: RUNTIME,
      resumes: this.reconnections.isEnabled
    }
    this.#rounds = new PeriodicCheck(options.clock, SWEEP_MS, (now) => this.#sweep(now))
    this.#rounds.start()
  }

  register(handler: LinkHandler): void {
    this.#handlers.set(handler.protocol, handler)
    const { host, secureChannels } = this.#options
    for (const lane of handler.lanes) {
      const id = `${handler.protocol}/${lane}`
      for (const suffix of handler.resumable && this.reconnections.isEnabled ? ['', RESUMABLE] : ['']) {
        host.handle(id + suffix, (channel) => this.#accept(handler, lane, channel))
        if (secureChannels === undefined || !handler.securable) continue
        host.handle(id + SECURE + suffix, (channel) => this.#accept(handler, lane, channel, secureChannels.link()))
      }
    }
  }

  to(
    peer: string,
    protocol: string,
    lane: Lane,
    transport?: ConnectionTransport,
    securitySpec?: ChannelSecuritySpec,
    secondary = false
  ): StreamLink {
    const link = this.#outbound.get(peer, protocol, lane, transport, securitySpec, secondary)
    return link ?? this.#begin(peer, protocol, lane, transport, securitySpec, secondary)
  }

  #begin(
    peer: string,
    protocol: string,
    lane: Lane,
    transport: ConnectionTransport | undefined,
    securitySpec: ChannelSecuritySpec | undefined,
    secondary: boolean
  ): StreamLink {
    if (this.#stopped) throw new MeshError('ERR_STOPPED', 'the node is stopped')
    const handler = this.#handlers.get(protocol)
    if (handler === undefined) throw new MeshError('ERR_UNSUPPORTED', `no handler for ${protocol}`)
    const security = securitySpec && this.#options.secureChannels?.link(securitySpec)
    const link = new StreamLink(this, handler, peer, lane, 'outbound', transport, security)
    link.secondary = secondary
    this.#outbound.set(link)
    this.#track(link)
    void this.#opener.open(link)
    return link
  }

  /** Every open link, outbound and inbound. */
  *all(): Iterable<StreamLink> {
    yield* this.#outbound
    yield* this.#draining
    yield* this.#inbound
  }

  /** Whether any link has data that is unsent or waits for the network. */
  get waiting(): boolean {
    for (const link of this.all()) {
      if (link.queued > 0 || link.progress.isSending || (link.isSuspended && !link.isDelivered)) return true
    }
    return false
  }

  /** Bytes sent and received since startup, by transport and lane. */
  traffic(): Iterable<LaneTraffic> {
    return this.#traffic.with(this.all())
  }

  flush(): void {
    for (const link of this.all()) link.flush()
  }

  /** Whether part of a message or request for an agent has arrived. */
  get receiving(): boolean {
    return [...this.all()].some((link) => link.direction === 'inbound' && link.carriesAgentTraffic && link.held > 0)
  }

  /** Flushes and closes every link. The caller applies the timeout. */
  async stop(): Promise<void> {
    this.#stopped = true
    this.#rounds.stop()
    this.reconnections.stop()
    await Promise.allSettled([...this.all()].map((link) => link.close()))
  }

  /** Ends the backoff for a peer that has connected. */
  reachable(peer: string): void {
    this.#opener.reachable(peer)
    this.reconnections.changed(peer)
    // The peer may have restarted with different limits.
    this.#hellos.delete(peer)
  }

  /**
   * Moves a peer's outbound links to a better connection, preserving order. Outstanding acknowledgements and replies
   * still use the old links. `only` filters the links; without a `transport` it selects the default ones.
   */
  moved(
    peer: string,
    only: Partial<Pick<StreamLink, 'protocol' | 'transport'>> & { lanes?: readonly Lane[] } = {}
  ): void {
    const { protocol, transport, lanes = LANES } = only
    this.reconnections.onPathReplaced(peer)
    for (const link of [...this.#outbound.to(peer)]) {
      if (link.transport !== transport || !lanes.includes(link.lane)) continue
      if ((protocol ?? link.protocol) === link.protocol) this.#retire(link)
    }
  }

  /** Moves a peer's relayed links to its direct connection. Those that can resume take their running calls along. */
  leaveRelay(peer: string): void {
    for (const link of [...this.#outbound.to(peer)]) {
      if (link.carrier === 'relay' && link.resumable === undefined) this.#retire(link)
    }
    this.reconnections.channels.leaveRelay(peer)
  }

  /** Retires a link. The next send opens its successor. */
  #retire(link: StreamLink): void {
    this.#outbound.delete(link)
    this.#draining.add(link)
  }

  /** Call before closing an idle connection, so that neither side dials again to resume its links. */
  release(peer: string): void {
    for (const link of [...this.linksOf(peer)]) if (link.resumable !== undefined) link.close().catch(() => {})
  }

  /** The bytes that the links with a peer hold. */
  keptFor(peer: string): number {
    return Iterator.from(this.linksOf(peer)).reduce((sum, link) => sum + link.kept, 0)
  }

  /** The peer's latest hello, if known. */
  helloOf(peer: string): Hello | undefined {
    return this.#hellos.get(peer)
  }

  // ---- LinkOwner ---------------------------------------------------------------------------------------------------

  get hello(): Hello {
    const store = this.#options.storeId?.()
    return store === undefined ? this.#hello : { ...this.#hello, store }
  }

  roundTripTo(peer: string): number | undefined {
    return this.#options.host.roundTrip?.(peer)
  }

  maxFrameOf(peer: string): number {
    return this.#hellos.get(peer)?.maxFrame ?? this.limits.maxFrame
  }

  greeted({ peer }: StreamLink, hello: Hello): void {
    if (this.#hellos.size > MAX_STALE_HELLOS && !this.#hellos.has(peer)) {
      const stale = [...this.#hellos.keys()].filter((known) => this.#options.host.transportTo(known) === undefined)
      for (const known of stale.slice(0, -MAX_STALE_HELLOS)) this.#hellos.delete(known)
    }
    this.#hellos.set(peer, hello)
    this.reconnections.met(peer, hello.resumes === true)
  }

  linkClosed(link: StreamLink, error: Error | undefined): void {
    if (link.direction === 'outbound') {
      this.#outbound.delete(link)
      this.#draining.delete(link)
      this.#opener.closed(link)
    } else {
      this.#inbound.delete(link)
    }
    const working = this.#working.get(link.peer)
    if (working?.delete(link) && working.size === 0) this.#working.delete(link.peer)
    this.#traffic.closed(link)
    // A failure to open, such as an unsupported protocol, is not a violation by the peer.
    if (link.attached && error instanceof MeshError && REFUSALS.has(error.code)) {
      this.#refused(link.peer, link.protocol, error)
    }
  }

  allowsUncounted(peer: string, frames: number): boolean {
    return this.#uncountedQuota.take(peer, frames, this.iteration.monotonic)
  }

  heard(peer: string, now: number): void {
    this.reconnections.heard(peer, now)
    this.#options.onHeard(peer)
  }

  slowConsumer(link: StreamLink): void {
    this.#options.onEvent({ kind: 'slow-consumer', peer: link.peer, lane: link.lane, queued: link.queued })
  }

  controlUsedAt(peer: string): number {
    let at = Number.NEGATIVE_INFINITY
    for (const link of this.linksOf(peer)) if (link.urgent && link.lastActive > at) at = link.lastActive
    return at
  }

  /** Monotonic time of the last non-maintenance traffic with the peer. Infinity while such a link is busy. */
  usedAt(peer: string): number {
    let at = Number.NEGATIVE_INFINITY
    for (const link of this.#working.get(peer) ?? [])
      at = Math.max(at, link.busy ? Number.POSITIVE_INFINITY : link.lastActive)
    return at
  }

  movedAt(peer: string, protocol?: string): number {
    let at = Number.NEGATIVE_INFINITY
    for (const link of this.linksOf(peer)) {
      if ((protocol ?? link.protocol) === link.protocol) at = Math.max(at, link.progress.movedAt)
    }
    return at
  }

  /** Unlike `movedAt`, this outlasts a stall, for up to `readTimeout`. A hello that is still missing counts too. */
  isTransferring(peer: string, protocol?: string): boolean {
    for (const link of this.linksOf(peer)) {
      if ((protocol ?? link.protocol) !== link.protocol || link.isSuspended) continue
      if (link.progress.isSending || link.progress.isReceiving || (link.attached && !link.greeted)) return true
    }
    return false
  }

  get isCrowded(): boolean {
    return this.clock.monotonic() < this.#crowdedUntil
  }

  *linksOf(peer: string): Iterable<StreamLink> {
    yield* this.#outbound.to(peer)
    for (const link of this.#draining) if (link.peer === peer) yield link
    yield* this.#inbound.from(peer)
  }

  // ---- opening -----------------------------------------------------------------------------------------------------

  #track(link: StreamLink): void {
    if (link.handler.upkeep !== true)
      this.#working.set(link.peer, (this.#working.get(link.peer) ?? new Set()).add(link))
  }

  #accept(handler: LinkHandler, lane: Lane, channel: Channel, security?: LinkSecurity): void {
    const { peer } = channel
    if (this.#stopped || !this.#inbound.hasCapacity(peer)) {
      const error = new MeshError('ERR_LIMIT', `more than ${this.limits.streamsPerPeer} streams`)
      channel.onBytes = channel.onClose = () => {}
      channel.abort(error)
      // Peers reopen their links while this node stops, which exceeds no limit.
      if (!this.#stopped) this.#refused(peer, handler.protocol, error)
      return
    }
    const link = new StreamLink(this, handler, peer, lane, 'inbound', undefined, security)
    this.#inbound.add(link)
    this.#track(link)
    const isResumable = channel.protocol.endsWith(RESUMABLE)
    if (isResumable) this.reconnections.met(peer, true)
    link.attach(isResumable ? this.reconnections.channels.accept(channel) : channel)
  }

  #refused(peer: string, protocol: string, error: MeshError): void {
    this.refusals.set(error.code, (this.refusals.get(error.code) ?? 0) + 1)
    this.#options.onEvent({ kind: 'refused', peer, protocol, code: error.code, message: error.message })
  }

  // ---- deadlines ---------------------------------------------------------------------------------------------------

  #sweep(now: number): void {
    this.#inbound.sweep(now)
    const links = [...this.all()]
    this.#crowdedUntil = crowdedUntil(links, now) ?? this.#crowdedUntil
    for (const [link, error] of slowSenders(links, now, this.limits)) link.abort(error)
    limitKeptBytes(links, this.reconnections, this.limits.readTimeout / SWEEP_MS)
    for (const link of links) {
      if (link.closed) continue
      link.resumable?.sweep()
      const wrong = deadlineError(link, now, this.#options.host, this.limits, this.reconnections)
      if (wrong !== undefined) link.abort(wrong)
      else if (link.direction === 'inbound' || link.isSuspended) continue
      else if (link.retired) void link.closeIfIdle()
      else if (!link.busy && this.#hasExpired(link, now)) void link.close().catch(() => {})
      else if (link.security?.state === 'ending' || this.#oversized.check(link, now)) this.#retire(link)
    }
  }

  #hasExpired(link: StreamLink, now: number): boolean {
    return link.handler.staysOpen !== true && now - link.lastActive > this.limits.idleTimeout
  }
}

/** Error codes that indicate a violation by the peer, as opposed to a connection failure. */
const REFUSALS = new Set<string>([
  'ERR_PROTOCOL',
  'ERR_MALFORMED',
  'ERR_MESSAGE_TOO_LARGE',
  'ERR_LIMIT',
  'ERR_UNSUPPORTED',
  'ERR_UNTRUSTED'
])
