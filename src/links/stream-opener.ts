/** Opens the stream of each outbound link, after any backoff, predecessor link and link limit. */

import { MeshError } from '../../protocols/errors.ts'
import { SECURE } from '../../protocols/secure-channel/constants.ts'
import { afterTimeLeft } from '../base/deadline.ts'
import type { Clock, Host, RandomSource } from '../base/ports.ts'
import { handshakeTime, type LinkDeadlines } from './deadlines.ts'
import { DialBackoff } from './dial-backoff.ts'
import type { DrainingLinks } from './draining-links.ts'
import type { StreamLink } from './link.ts'
import { LinkLimiter } from './link-limiter.ts'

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
  readonly #backOff: DialBackoff
  /** Secure links may use half of the peer's stream limit. The rest is reserved for ordinary links. */
  readonly #secured: LinkLimiter

  constructor(options: StreamOpenerOptions, draining: DrainingLinks) {
    const { clock, rng, limits } = options
    this.#options = options
    this.#draining = draining
    this.#backOff = new DialBackoff(clock, rng)
    this.#secured = new LinkLimiter(clock, Math.ceil(limits.streamsPerPeer / 2))
  }

  /** Attaches a channel to the link, or aborts the link with the dial error. */
  async open(link: StreamLink): Promise<void> {
    const { peer, transport } = link
    const { clock, limits } = this.#options
    // Each transport backs off independently.
    const target = transport === undefined ? peer : `${peer} over ${transport}`
    if (this.#backOff.holds(target)) await this.#backOff.wait(target)
    const protocol = protocolKey(link)
    if (this.#backOff.holds(protocol)) await this.#backOff.wait(protocol)
    const former = this.#draining.before(link)
    if (former !== undefined) await former
    if (link.security !== undefined) await this.#secured.take(link)
    const until = clock.monotonic() + limits.handshakeTimeout
    for (let error = await this.#dial(link, target); error !== undefined; error = await this.#dial(link, target)) {
      const isUnreachable = (error as MeshError).code === 'ERR_PEER_UNREACHABLE'
      const retriesOpen = link.handler.retryOpen === true && !link.closed
      if (!isUnreachable || !retriesOpen || clock.monotonic() >= until) return link.abort(error)
      await this.#backOff.wait(target)
    }
  }

  /** Resolves with the error on failure. */
  async #dial(link: StreamLink, target: string): Promise<Error | undefined> {
    if (link.closed) return undefined
    const { peer, transport } = link
    const { host, clock, limits } = this.#options
    const deadline = new AbortController()
    const begunAt = clock.monotonic()
    const timeout = (): number => handshakeTime(host, peer, limits)
    const timeLeft = (): number => begunAt + timeout() - clock.monotonic()
    const timer = afterTimeLeft(clock, limits.handshakeTimeout, timeLeft, () =>
      deadline.abort(new MeshError('ERR_TIMEOUT', `no stream to ${peer} within ${timeout()} ms`))
    )
    try {
      const { signal } = deadline
      const id = `${link.protocol}/${link.lane}${link.security === undefined ? '' : SECURE}`
      const channel = await host.open(peer, id, { signal, transport })
      this.#backOff.open(target)
      this.#backOff.open(protocolKey(link))
      if (link.closed) channel.abort(new MeshError('ERR_LINK_CLOSED', 'the link was closed while opening'))
      else link.attach(channel)
      return undefined
    } catch (error) {
      // A peer that refuses one protocol is still reachable, so its other streams must not be delayed.
      this.#backOff.failed((error as MeshError).code === 'ERR_UNSUPPORTED' ? protocolKey(link) : target)
      return error as Error
    } finally {
      timer.cancel()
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
