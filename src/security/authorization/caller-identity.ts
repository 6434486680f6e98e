import type { Message } from '../../../protocols/envelope/message/message.ts'
import { isOAuthName } from '../../base/core/oauth-name.ts'
import { authorOf, isForeign } from '../../messaging/source.ts'
import type { Authorizer } from './authorizer.ts'
import { matches } from './core/pattern.ts'
import type { NameTest } from './core/policy.ts'

export interface GatewayNames {
  readonly http2?: { readonly tokens: object } | undefined
  readonly erlang?: object | undefined
}

/** Finds the names in the rules that stand for a node's outside callers. Those of client certificates are not known. */
export function callerNames({ http2, erlang }: GatewayNames, agents: () => Iterable<{ name: string }>): NameTest {
  const tokens = http2 === undefined ? [] : ['anonymous', ...Object.keys(http2.tokens)]
  return (pattern) =>
    (isOAuthName(pattern) || (erlang && pattern.includes('@')) || tokens.some((name) => matches(pattern, name))) &&
    ![...agents()].some(({ name }) => matches(pattern, name))
}

/**
 * Names the sender of a message: `agent:NAME`, or `client:NAME` for an outside caller. Any node can claim a name, so
 * once there are access rules, a name that no `host` rule binds is followed by `@` and its node's role or peer ID.
 */
export function callerOf(authority: Authorizer, { source, guarantee }: Pick<Message, 'source' | 'guarantee'>): string {
  const origin = guarantee?.job?.source ?? source
  const { peer, agent } = authorOf(origin)
  const name = `${isForeign(origin) ? 'client' : 'agent'}:${encodeURIComponent(agent)}`
  if (authority.policy.open || authority.policy.binds(agent, { peer, zone: authority.zoneOf(peer) })) return name
  return `${name}@${guarantee?.job?.role ?? authority.roles?.roleOf(peer) ?? peer}`
}
