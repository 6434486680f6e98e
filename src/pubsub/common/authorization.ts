import type { Head } from '../../../protocols/envelope/header/head.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { decodeProtection } from '../../../protocols/sealed/protection.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import type { Principal } from '../../security/authorization/core/types.ts'
import { principalOf } from '../../security/authorization/inbound-authorizer.ts'
import { isBound, notOwner } from '../../security/authorization/owners.ts'
import type { TopicAuthorizer } from './topic-authorizer.ts'
import type { MessageCodec } from './types.ts'

/**
 * Applies the node's access rules to remote publishers and subscribers. Local publications are checked at `publish()`.
 */
export function topicAuthorizer(
  authority: Authorizer,
  codec: Pick<MessageCodec, 'header'>,
  self: string
): TopicAuthorizer {
  const mayDeliver = (
    publisher: string,
    topic: string,
    bytes: Uint8Array,
    head?: Head,
    isCommitted = false
  ): boolean => {
    if (authority.open || publisher === self) return true
    const message = read(codec, bytes, publisher, head)
    // The subscription will count it as malformed.
    if (message === undefined) return true
    const from = principalOf(message, publisher)
    const { refusal } = authority.check('publish', from, topic, message.type, message.security?.delegation)
    // Trust the claimed key for now. The subscription verifies the signature and then checks the rules again.
    if (refusal === undefined || claimedKeyMayPublish(authority, message, from, topic)) return true
    if (isCommitted && authority.permitsSomeRole('publish', from, topic, message.type)) return true
    authority.report(refusal)
    return false
  }
  return {
    mayDeliver,
    isOpen: () => authority.open,
    mayDeliverCommitted: (publisher, topic, bytes, head) => mayDeliver(publisher, topic, bytes, head, true),
    awaitsRole: (publisher, source) => !authority.open && authority.roles?.fetchRole(publisher, source) !== undefined,
    reads: (peer, pattern) => authority.refusalOfHost('subscribe', peer, pattern) === undefined,
    mayRead: (peer, pattern) => authority.checkHost('subscribe', peer, pattern) === undefined,
    allows: (action, peer, to) =>
      (peer === self ? authority.checkOwn(action, to) : authority.checkHost(action, peer, to)) === undefined,
    hosts: (peer, agent) => !authority.refuses(agent, peer),
    ownersOf: (peer, agent) => {
      if (authority.policy.open) return undefined
      const names = [authority.roles?.roleOf(peer), agent !== '' && isBound(authority, agent, peer) ? agent : undefined]
      return names.filter((name) => name !== undefined)
    },
    owns: (peer, name) => authority.roles?.roleOf(peer) === name || isBound(authority, name, peer),
    notOwner: (peer, what, sharing) => notOwner(authority, { peer }, what, sharing),
    onChange: (listener) => authority.onChange(listener)
  }
}

/** Checks the rules for a publication whose signature has been verified. */
export function provenMayPublish(authority: Authorizer, message: Message, publisher: string, self: string): boolean {
  const { routing, type, security } = message
  if (authority.open || publisher === self) return true
  const from = principalOf(message, publisher)
  const topic = routing?.topic ?? ''
  const { refusal } = authority.check('publish', from, topic, type, security?.delegation)
  if (refusal === undefined) return true
  // Unless a claimed key let it through, it has passed `mayDeliver` or `mayDeliverCommitted` by a role.
  const isVouchedFor = !claimedKeyMayPublish(authority, message as WireMessage, from, topic)
  if (isVouchedFor && authority.permitsSomeRole('publish', from, topic, type)) return true
  authority.report(refusal)
  return false
}

function claimedKeyMayPublish(authority: Authorizer, message: WireMessage, from: Principal, topic: string): boolean {
  const key = claimedKey(message)
  if (key === undefined) return false
  return (
    authority.check('publish', { ...from, key }, topic, message.type, message.security?.delegation).refusal ===
    undefined
  )
}

function read(
  codec: Pick<MessageCodec, 'header'>,
  bytes: Uint8Array,
  publisher: string,
  head: Head | undefined
): WireMessage | undefined {
  try {
    return codec.header(bytes, publisher, head) as WireMessage
  } catch {
    return undefined
  }
}

function claimedKey({ declaredSecurity: security }: WireMessage): string | undefined {
  try {
    return security?.proof && decodeProtection(security.proof).signature?.key
  } catch {
    return undefined
  }
}
