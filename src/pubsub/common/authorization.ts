import type { Head } from '../../../protocols/envelope/head.ts'
import type { Message } from '../../../protocols/envelope/message.ts'
import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import { decodeProtection } from '../../../protocols/sealed/protection.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import { principalOf } from '../../security/authorization/inbound-authorizer.ts'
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
  return {
    mayDeliver: (publisher, topic, bytes, head) => {
      if (authority.open || publisher === self) return true
      const message = read(codec, bytes, publisher, head)
      // The subscription will count it as malformed.
      if (message === undefined) return true
      const from = principalOf(message, publisher)
      const { delegation } = message.security ?? {}
      const { refusal } = authority.check('publish', from, topic, message.type, delegation)
      if (refusal === undefined) return true
      // Trust the claimed key for now. The subscription verifies the signature and then checks the rules again.
      const key = claimedKey(message)
      const decision = key && authority.check('publish', { ...from, key }, topic, message.type, delegation)
      if (decision && decision.refusal === undefined) return true
      authority.report(refusal)
      return false
    },
    reads: (peer, pattern) => authority.refusalOfHost('subscribe', peer, pattern) === undefined,
    hosts: (peer, agent) => !authority.refuses(agent, peer),
    onChange: (listener) => authority.onChange(listener)
  }
}

/** Checks the rules for a publication whose signature has been verified. */
export function provenMayPublish(authority: Authorizer, message: Message, publisher: string, self: string): boolean {
  const { routing, type, security } = message
  if (authority.open || publisher === self) return true
  const from = principalOf(message, publisher)
  return authority.refusal('publish', from, routing?.topic ?? '', type, security?.delegation) === undefined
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
