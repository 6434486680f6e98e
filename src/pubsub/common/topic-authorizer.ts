import type { Head } from '../../../protocols/envelope/head.ts'

/** The access checks that pubsub applies to remote publishers and subscribers. */
export interface TopicAuthorizer {
  /** Whether the publication may be delivered locally. Reports a refusal. With a `head`, `bytes` follow it. */
  mayDeliver(publisher: string, topic: string, bytes: Uint8Array, head?: Head): boolean
  /** Like `mayDeliver`, for a publication that voters or a queue group have accepted. They judged its role. */
  mayDeliverCommitted(publisher: string, topic: string, bytes: Uint8Array): boolean
  /** Whether the publisher's role is being fetched. Starts to fetch a missing one from `source`. */
  awaitsRole(publisher: string, source: string): boolean
  /** Whether the peer may receive every topic that the pattern matches. Reports a refusal. */
  reads(peer: string, pattern: string): boolean
  /** Like `reads`, without reporting. */
  mayRead(peer: string, pattern: string): boolean
  /** Whether the rules allow a node the action, also if it is this node. Reports nothing. */
  allows(action: 'publish' | 'subscribe' | 'admin', peer: string, to: string): boolean
  /** Whether the peer may act for an agent of this name. */
  hosts(peer: string, agent: string): boolean
  /** Calls the listener when the rules change. */
  onChange(listener: () => void): void
}

export const ALLOW_ALL: TopicAuthorizer = {
  mayDeliver: () => true,
  mayDeliverCommitted: () => true,
  awaitsRole: () => false,
  reads: () => true,
  mayRead: () => true,
  allows: () => true,
  hosts: () => true,
  onChange: () => {}
}
