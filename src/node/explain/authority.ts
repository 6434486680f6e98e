/** Explains whether the access rules allow a message or publication. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { Choice } from '../../base/core/choice.ts'
import type { RouteSync } from '../../routing/route-sync.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import { principalOf } from '../../security/authorization/inbound-authorizer.ts'

export interface AuthorityComponents {
  authority: Authorizer
  routeSync: Pick<RouteSync, 'unauthorizedHosts'>
}

const NO_SOURCE = { chosen: 'unknown', reason: 'it depends on the sender: give the message a source' } as const

/** Only local rules are known, and a remote receiver applies its own. `at` is the receiving node, if any. */
export function authorityOf(
  { authority, routeSync }: AuthorityComponents,
  { source, type = '', security, routing }: Partial<Message>,
  name: string,
  self: string,
  at: string | undefined
): Choice<'allowed' | 'refused' | 'unknown'> {
  const unauthorized = routeSync.unauthorizedHosts(name)
  if (at === undefined && unauthorized > 0) {
    const hosts = unauthorized === 1 ? 'a host' : `${unauthorized} hosts`
    return {
      chosen: 'refused',
      reason: `${hosts} announced ${name}, but this node's rules do not allow hosting it there`
    }
  }
  const elsewhere = 'the receiver applies its own rules'
  if (authority.open) {
    return { chosen: at === self ? 'allowed' : 'unknown', reason: at === self ? 'this node has no rules' : elsewhere }
  }
  if (source === undefined) return NO_SOURCE
  const action = routing?.pattern === 'request-response' ? 'request' : 'send'
  const { refusal } = authority.check(action, principalOf({ source }, self), name, type, security?.delegation)
  const explanation = refusal === undefined ? `a rule allows it to ${action}` : refusal.message
  if (at !== self) return { chosen: 'unknown', reason: `${elsewhere}; by this node's rules: ${explanation}` }
  return { chosen: refusal === undefined ? 'allowed' : 'refused', reason: explanation }
}

/** Publications are also checked by their sender. `isHeard` is true if other nodes would receive it. */
export function authorityToPublish(
  { authority }: Pick<AuthorityComponents, 'authority'>,
  { source, type = '', security }: Partial<Message>,
  topic: string,
  self: string,
  isHeard: boolean
): Choice<'allowed' | 'refused' | 'unknown'> {
  const elsewhere = 'each receiving node applies its own rules'
  if (authority.open) {
    return { chosen: isHeard ? 'unknown' : 'allowed', reason: isHeard ? elsewhere : 'this node has no rules' }
  }
  if (source === undefined) return NO_SOURCE
  const { refusal } = authority.check('publish', principalOf({ source }, self), topic, type, security?.delegation)
  if (refusal !== undefined) return { chosen: 'refused', reason: refusal.message }
  const explanation = 'a rule allows it to publish'
  return isHeard
    ? { chosen: 'unknown', reason: `${elsewhere}; by this node's rules: ${explanation}` }
    : { chosen: 'allowed', reason: explanation }
}
