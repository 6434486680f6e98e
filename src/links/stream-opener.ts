import { MeshError } from '../../protocols/errors.ts'
import { SECURE } from '../../protocols/secure-channel/constants.ts'
import type { Clock, Host, RandomSource } from '../base/ports.ts'
import { DialBackoff } from './dial-backoff.ts'
import type { DrainingLinks } from './draining-links.ts'
import type { StreamLink } from './link.ts'
import { LinkLimiter } from './link-limiter.ts'

export interface StreamOpenerOptions {
  readonly host: Host
  readonly clock: Clock
  readonly rng: RandomSource
  readonly limits: {
    /** ms for a stream to open. */
    readonly handshakeTimeout: number
    /** Inbound streams that one peer may have open: here and, as is assumed, there. */
    readonly streamsPerPeer: number
  }
}

/**
 * Opens a stream for each outbound link: once it is its turn, no more often than a peer that cannot be reached deserves, and
 * behind the link whose place it takes.
 */
export class StreamOpener {
  readonly #options: StreamOpenerOptions
  readonly #leaving: DrainingLinks
  readonly #backOff: DialBackoff
  /** Half of what the peer takes of streams is for what hosts say to each other. */
  readonly #secured: LinkLimiter

  constructor(options: StreamOpenerOptions, leaving: DrainingLinks) {
    const { clock, rng, limits } = options
    this.#options = options
    this.#leaving = leaving
    this.#backOff = new DialBackoff(clock, rng)
    this.#secured = new LinkLimiter(clock, Math.ceil(limits.streamsPerPeer / 2))
  }

  /** Attaches a channel to the link, or aborts the link with the reason why there is none. */
  async open(link: StreamLink): Promise<void> {
    const { peer, transport } = link
    const { clock, limits } = this.#options
    // That one way to the peer is closed says nothing about another.
    const way = transport === undefined ? peer : `${peer} over ${transport}`
    if (this.#backOff.holds(way)) await this.#backOff.wait(way)
    const protocol = protocolKey(link)
    if (this.#backOff.holds(protocol)) await this.#backOff.wait(protocol)
    const former = this.#leaving.before(link)
    if (former !== undefined) await former
    if (link.security !== undefined) await this.#secured.take(link)
    const until = clock.monotonic() + limits.handshakeTimeout
    for (let error = await this.#dial(link, way); error !== undefined; error = await this.#dial(link, way)) {
      const isAway = (error as MeshError).code === 'ERR_PEER_UNREACHABLE'
      const isPatient = link.handler.patient === true && !link.closed
      if (!isAway || !isPatient || clock.monotonic() >= until) return link.abort(error)
      await this.#backOff.wait(way)
    }
  }

  /** Resolves with the error where it leads nowhere. */
  async #dial(link: StreamLink, way: string): Promise<Error | undefined> {
    if (link.closed) return undefined
    const { peer, transport } = link
    const { host, clock, limits } = this.#options
    const deadline = new AbortController()
    const timer = clock.after(limits.handshakeTimeout, () =>
      deadline.abort(new MeshError('ERR_TIMEOUT', `no stream to ${peer} within ${limits.handshakeTimeout} ms`))
    )
    try {
      const { signal } = deadline
      const id = `${link.protocol}/${link.lane}${link.security === undefined ? '' : SECURE}`
      const channel = await host.open(peer, id, { signal, transport })
      this.#backOff.open(way)
      this.#backOff.open(protocolKey(link))
      if (link.closed) channel.abort(new MeshError('ERR_LINK_CLOSED', 'the link was closed while it opened'))
      else link.attach(channel)
      return undefined
    } catch (error) {
      // A peer that refuses one protocol is still reachable, so its other streams must not be delayed.
      this.#backOff.failed((error as MeshError).code === 'ERR_UNSUPPORTED' ? protocolKey(link) : way)
      return error as Error
    } finally {
      timer.cancel()
    }
  }

  /** A connection to the peer came up: nothing speaks for waiting any longer. */
  reachable(peer: string): void {
    this.#backOff.open(peer)
  }

  /** The link is closed: another may have its place. */
  closed(link: StreamLink): void {
    if (link.security !== undefined) this.#secured.leave(link)
  }
}

function protocolKey({ peer, protocol }: StreamLink): string {
  return `${peer} ${protocol}`
}
