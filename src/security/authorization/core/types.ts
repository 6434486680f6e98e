/** Access rules, principals and actions. */

import type { MeshError } from '../../../../protocols/errors.ts'

export const ACTIONS = [
  ...(['request', 'send', 'publish', 'subscribe', 'host', 'vote', 'propose'] as const),
  ...(['read', 'lock', 'gossip', 'pipeline', 'admin', 'state', 'limit', 'notify'] as const)
] as const

export type Action = (typeof ACTIONS)[number]

/** The actions that are judged for each message, and so can be limited to a type. */
export const TYPED_ACTIONS: ReadonlySet<Rule['action']> = new Set(['request', 'send', 'publish', 'pipeline'])

/**
 * An access rule. In `from`, `to` and `type`, a lone `*` matches everything. Otherwise `*` matches one dot-separated
 * token and a trailing `>` matches one or more.
 */
export interface Rule {
  readonly effect: 'allow' | 'deny'
  readonly action: Action | '*'
  /** An agent name, PeerId, key id, token name, or the name of a node's or client's certificate. */
  readonly from: string
  /** An agent's name, a topic, or the name of a group, map, pipeline or rate limit. */
  readonly to: string
  /**
   * The message type, for `request`, `send`, `publish` and `pipeline`. For another action, an allow rule with a type
   * allows nothing, and a deny rule denies every type.
   */
  readonly type?: string | undefined
  /** The zone that the sender's host declares. */
  readonly zone?: string | undefined
}

/** The identity on whose behalf an action is requested. */
export interface Principal {
  /** The host's authenticated PeerId. For an external caller, the PeerId of the gateway node. */
  readonly peer: string
  /** The claimed agent name. For a remote agent it applies only if a `host` rule binds it to `peer` or `key`. */
  readonly agent?: string | undefined
  /** Id of the verified key that signed or authenticated the message. */
  readonly key?: string | undefined
  /**
   * The name of a sender that is not an agent of `peer`, such as a TLS certificate name or token name. It is bound like
   * `agent`, but has none of the permissions of `peer`.
   */
  readonly certificate?: string | undefined
  readonly zone?: string | undefined
  /** The role that `peer` had when it submitted stored work. By default its current role applies. */
  readonly role?: string | undefined
}

/** The roles of nodes. A role is the name of a node's certificate, and is proved like its PeerId. */
export interface RoleSource {
  /** Whether other nodes can have roles. If not, only this node has one. */
  readonly checksPeers: boolean
  roleOf(peer: string): string | undefined
  /** Whether some node is known to have, or to have had, this role. */
  isRole(name: string): boolean
  /** Whether the peer's certificate has lapsed in a mesh that requires one. */
  isExcluded(peer: string): boolean
}

export interface Authority {
  /** Returns undefined if allowed, or `ERR_FORBIDDEN` with any denying rule in `details`. */
  refusal(action: Action, from: Principal, to: string, type?: string): MeshError | undefined
}
