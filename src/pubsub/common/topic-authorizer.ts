import type { Head } from '../../../protocols/envelope/header/head.ts'
import type { MeshError } from '../../../protocols/errors.ts'

/** The access checks that pubsub applies to remote publishers and subscribers. */
export interface TopicAuthorizer {
  /** Whether the publication may be delivered locally. Reports a refusal. With a `head`, `bytes` follow it. */
  mayDeliver(publisher: string, topic: string, bytes: Uint8Array, head?: Head): boolean
  /** Whether `mayDeliver` is true for every publication. */
  isOpen(): boolean
  /** Like `mayDeliver`, for a publication that voters or a queue group have accepted. They judged its role. */
  mayDeliverCommitted(publisher: string, topic: string, bytes: Uint8Array, head?: Head): boolean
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
  /** The peer's role, and the agent's name if it is bound to the peer. Undefined if there are no rules. */
  ownersOf(peer: string, agent: string): string[] | undefined
  /** Whether the name is the peer's role or is bound to it. */
  owns(peer: string, name: string): boolean
  /** Reports that the peer tried to use another owner's position, and returns the error. */
  notOwner(peer: string, what: string, sharing: string): MeshError
  /** Calls the listener when the rules change. */
  onChange(listener: () => void): void
}
