import type { ChannelSecuritySpec, LinkSecurity, LinkSecurityFactory } from '../../links/types.ts'
import { ChannelHandshake, type ChannelHandshakeComponents } from './handshake.ts'
import { SecuredLink, type SecuredLinkComponents } from './secured-link.ts'
import { SharedSecrets } from './shared-secrets.ts'

export interface SecureChannelFactoryComponents extends Omit<ChannelHandshakeComponents, 'agreements'> {
  /** What an agent of a host calls itself in its messages. */
  readonly sourceOf: (peer: string, agent: string) => string
  /** ms within which both ends of a channel have to have met. */
  readonly timeout: number
  /** Bytes that compressed data may have inside. */
  readonly mostInflated: number
}

/** Makes links secure between agents, whatever protects their hosts. */
export class SecureChannelFactory implements LinkSecurityFactory {
  readonly #components: SecuredLinkComponents

  constructor(components: SecureChannelFactoryComponents) {
    const handshake = new ChannelHandshake({
      ...components,
      agreements: new SharedSecrets(components.clock, components.rng)
    })
    this.#components = { ...components, handshake }
  }

  link(securitySpec?: ChannelSecuritySpec): LinkSecurity {
    return new SecuredLink(this.#components, securitySpec)
  }
}
