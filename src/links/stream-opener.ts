/** Opens the stream of each outbound link, after any backoff, predecessor link and link limit. */

import { MeshError } from '../../protocols/errors.ts'
import { RESUMABLE } from '../../protocols/resumption/constants.ts'
import { SECURE } from '../../protocols/secure-channel/constants.ts'
import { afterTimeLeft } from '../base/deadline.ts'
import type { Channel, Clock, Host, OpenOptions, RandomSource, Timer } from '../base/ports.ts'
import { handshakeTime, type LinkDeadlines } from './deadlines.ts'
import { DialBackoff } from './dial-backoff.ts'
import type { DrainingLinks } from './draining-links.ts'
import type { StreamLink } from './link.ts'
import { LinkLimiter } from './link-limiter.ts'
import type { Reconnections } from './resumption/reconnections.ts'

/** A dial that takes longer may have lost its first packets in an outage, and the kernel repeats those ever more slowly. */
const SLOW_DIAL_MS = 2_000

export interface StreamOpenerOptions {
  readonly host: Host
  readonly clock: Clock
  readonly rng: RandomSource
  readonly limits: LinkDeadlines & {
    /** Inbound streams per peer. Peers are assumed to have the same limit. */
    readonly streamsPerPeer: number
  }
}

export class StreamOpener {
  readonly #options: StreamOpenerOptions
  readonly #draining: DrainingLinks
  readonly #reconnections: Reconnections
  readonly #backOff: DialBackoff
  /** Secure links may use half of the peer's stream limit. The rest is reserved for ordinary links. */
  readonly #secured: LinkLimiter

  constructor(options: StreamOpenerOptions, draining: DrainingLinks, reconnections: Reconnections) {
    const { clock, rng, limits } = options
    this.#options = options
    this.#draining = draining
    this.#reconnections = reconnections
    this.#backOff = new DialBackoff(clock, rng)
    this.#secured = new LinkLimiter(clock, Math.ceil(limits.streamsPerPeer / 2))
  }

  /** Attaches a channel to the link, or aborts the link with the dial error. */
  async open(link: StreamLink): Promise<void> {
    const { peer, transport } = link
    // Each transport backs off independently.
    const target = transport === undefined ? peer : `${peer} over ${transport}`
    if (this.#backOff.holds(target)) await this.#backOff.wait(target)
    const protocol = protocolKey(link)
    if (this.#backOff.holds(protocol)) await this.#backOff.wait(protocol)
    const former = this.#draining.before(link)
    if (former !== undefined) await former
    if (link.security !== undefined) await this.#secured.take(link)
    await this.#dialUntilOpen(link, target)
  }

  /** A failure that an outage may have caused does not count. */
  async #dialUntilOpen(link: StreamLink, target: string): Promise<void> {
    const { host, clock, limits } = this.#options
    const { peer, handler } = link
    let { transport } = link
    let since = clock.monotonic()
    const hasConnection = (): boolean =>
      host.connections(peer).some((open) => (transport ?? open.transport) === open.transport)
    const returnedAt = (): number => this.#reconnections.contactWith(peer)?.returnedAt ?? Number.NEGATIVE_INFINITY
    const wasAway = (): boolean => link.isSuspended || (handler.resumable === true && returnedAt() > since)
    for (;;) {
      if (wasAway()) {
        await this.#reconnections.whenConnected(peer)
        since = clock.monotonic()
        if (!hasConnection()) transport = undefined
      }
      const wasConnected = hasConnection()
      const error = await this.#dial(link, target, transport)
      if (error === undefined || link.closed) return
      const { canResume } = link
      if (canResume && !host.isConnected(peer)) this.#reconnections.lost(peer)
      const retries =
        (error as MeshError).code === 'ERR_PEER_UNREACHABLE' && (handler.retryOpen || (canResume && wasConnected))
      if (!wasAway() && !(retries && clock.monotonic() < since + limits.handshakeTimeout)) return link.abort(error)
      await this.#backOff.wait(target)
    }
  }

  /** Until its hello is known, a peer is asked for a resumable stream first. */
  async #attach(link: StreamLink, options: OpenOptions & { signal: AbortSignal }): Promise<void> {
    const { host } = this.#options
    const { peer } = link
    const reconnections = this.#reconnections
    const id = `${link.protocol}/${link.lane}${link.security === undefined ? '' : SECURE}`
    const attach = (channel: Channel): void => {
      if (link.closed) channel.abort(new MeshError('ERR_LINK_CLOSED', 'the link was closed while opening'))
      else link.attach(channel)
    }
    if (link.handler.resumable && reconnections.isEnabled && (link.reader === undefined || link.reader.resumes)) {
      try {
        const carrier = await host.open(peer, id + RESUMABLE, options)
        reconnections.met(peer, true)
        return await reconnections.channels.open(carrier, options.signal, attach)
      } catch (error) {
        if ((error as MeshError).code !== 'ERR_UNSUPPORTED') throw error
      }
    }
    attach(await host.open(peer, id, options))
  }

  /** Resolves with the error on failure. */
  async #dial(link: StreamLink, target: string, transport: OpenOptions['transport']): Promise<Error | undefined> {
    if (link.closed) return undefined
    const { peer } = link
    const { host, clock, limits } = this.#options
    const deadline = new AbortController()
    const begunAt = clock.monotonic()
    const timeout = (): number => handshakeTime(host, peer, limits)
    const timeLeft = (): number => begunAt + timeout() - clock.monotonic()
    const timer = afterTimeLeft(clock, limits.handshakeTimeout, timeLeft, () =>
      deadline.abort(new MeshError('ERR_TIMEOUT', `no stream to ${peer} within ${timeout()} ms`))
    )
    const redial = this.#redialIfSlow(link)
    try {
      await this.#attach(link, { signal: deadline.signal, transport })
      this.#backOff.open(target)
      this.#backOff.open(protocolKey(link))
      return undefined
    } catch (error) {
      // A peer that refuses one protocol is still reachable, so its other streams must not be delayed.
      this.#backOff.failed((error as MeshError).code === 'ERR_UNSUPPORTED' ? protocolKey(link) : target)
      return error as Error
    } finally {
      timer.cancel()
      redial?.cancel()
    }
  }

  /** Any connection that results also ends the slow dial, which reports the failures. */
  #redialIfSlow({ peer, handler }: StreamLink): Timer | undefined {
    const { host, clock } = this.#options
    if (!handler.resumable || !this.#reconnections.isEnabled || host.isConnected(peer)) return undefined
    const done = new AbortController()
    const timer = clock.after(SLOW_DIAL_MS, () => void host.reconnect(peer, done.signal).catch(() => {}))
    return {
      cancel() {
        timer.cancel()
        done.abort()
      }
    }
  }

  /** Ends the backoff for a peer that has connected. */
  reachable(peer: string): void {
    this.#backOff.open(peer)
  }

  /** Releases a closed link's slot. */
  closed(link: StreamLink): void {
    if (link.security !== undefined) this.#secured.release(link)
  }
}

function protocolKey({ peer, protocol }: StreamLink): string {
  return `${peer} ${protocol}`
}
