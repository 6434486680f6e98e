/** Index of outbound links by peer, protocol, lane, transport and protection. */

import type { Lane } from '../../protocols/framing/constants.ts'
import type { ConnectionTransport } from '../base/ports.ts'
import type { StreamLink } from './link.ts'
import type { ChannelSecuritySpec } from './types.ts'

/** Nested maps avoid building a key for each message. */
class OutboundLinks {
  readonly #links = new Map<string, Map<string, Partial<Record<Lane, StreamLink>>>>()
  /** The result of the last lookup. Consecutive messages usually take the same link. */
  #last: StreamLink | undefined

  get empty(): boolean {
    return this.#links.size === 0
  }

  get(peer: string, protocol: string, lane: Lane): StreamLink | undefined {
    const last = this.#last
    if (last?.peer === peer && last.protocol === protocol && last.lane === lane) return last
    return (this.#last = this.#links.get(peer)?.get(protocol)?.[lane])
  }

  set(link: StreamLink): void {
    const { peer, protocol, lane } = link
    this.#last = undefined
    let protocols = this.#links.get(peer)
    if (protocols === undefined) this.#links.set(peer, (protocols = new Map()))
    const lanes = protocols.get(protocol)
    if (lanes === undefined) protocols.set(protocol, { [lane]: link })
    else lanes[lane] = link
  }

  /** Does nothing if the link has been replaced. */
  delete(link: StreamLink): void {
    const { peer, protocol, lane } = link
    const protocols = this.#links.get(peer)
    const lanes = protocols?.get(protocol)
    if (protocols === undefined || lanes?.[lane] !== link) return
    this.#last = undefined
    delete lanes[lane]
    if (Object.keys(lanes).length === 0) protocols.delete(protocol)
    if (protocols.size === 0) this.#links.delete(peer)
  }

  *to(peer: string): Iterable<StreamLink> {
    for (const lanes of this.#links.get(peer)?.values() ?? []) yield* Object.values(lanes)
  }

  *[Symbol.iterator](): Iterator<StreamLink> {
    for (const peer of this.#links.keys()) yield* this.to(peer)
  }
}

/** Default links have their own index. Each combination of requested transport, protection and `secondary` has another. */
export class OutboundLinkTable {
  readonly #defaultLinks = new OutboundLinks()
  readonly #chosen = new Map<string, OutboundLinks>()

  get(
    peer: string,
    protocol: string,
    lane: Lane,
    transport: ConnectionTransport | undefined,
    securitySpec: ChannelSecuritySpec | undefined,
    secondary: boolean
  ): StreamLink | undefined {
    return this.#linksFor(transport, securitySpec, secondary)?.get(peer, protocol, lane)
  }

  set(link: StreamLink): void {
    const { transport, security, secondary } = link
    let links = this.#linksFor(transport, security?.securitySpec, secondary)
    if (links === undefined) {
      links = new OutboundLinks()
      this.#chosen.set(keyOf(transport, security?.securitySpec, secondary), links)
    }
    links.set(link)
  }

  /** Does nothing if the link has been replaced. */
  delete(link: StreamLink): void {
    const { transport, security, secondary } = link
    const links = this.#linksFor(transport, security?.securitySpec, secondary)
    links?.delete(link)
    if (links !== this.#defaultLinks && links?.empty)
      this.#chosen.delete(keyOf(transport, security?.securitySpec, secondary))
  }

  *to(peer: string): Iterable<StreamLink> {
    yield* this.#defaultLinks.to(peer)
    for (const links of this.#chosen.values()) yield* links.to(peer)
  }

  *[Symbol.iterator](): Iterator<StreamLink> {
    yield* this.#defaultLinks
    for (const links of this.#chosen.values()) yield* links
  }

  #linksFor(
    transport: ConnectionTransport | undefined,
    securitySpec: ChannelSecuritySpec | undefined,
    secondary: boolean
  ): OutboundLinks | undefined {
    if (transport === undefined && securitySpec === undefined && !secondary) return this.#defaultLinks
    return this.#chosen.get(keyOf(transport, securitySpec, secondary))
  }
}

function keyOf(
  transport: ConnectionTransport | undefined,
  securitySpec: ChannelSecuritySpec | undefined,
  secondary: boolean
): string {
  if (secondary) return `${keyOf(transport, securitySpec, false)}\0secondary`
  if (securitySpec === undefined) return transport ?? ''
  return transport === undefined ? securitySpec.id : `${securitySpec.id}\0${transport}`
}
