import type { Message } from '../../../protocols/envelope/message.ts'
import { authorOf, isForeign } from '../../messaging/source.ts'
import type { Authorizer } from './authorizer.ts'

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
