/** Creates the security layer of agent-to-agent links, independently of connection encryption. */

import type { ChannelSecuritySpec, LinkSecurity, LinkSecurityFactory } from '../../links/types.ts'
import { ChannelHandshake, type ChannelHandshakeComponents } from './handshake.ts'
import { SecuredLink, type SecuredLinkComponents } from './secured-link.ts'
import { SharedSecrets } from './shared-secrets.ts'

type SecureChannelFactoryComponents = Omit<ChannelHandshakeComponents, 'agreements'> &
  Omit<SecuredLinkComponents, 'handshake'>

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
