import type { MeshError } from '../../../../protocols/errors.ts'

export const ACTIONS = [
  ...(['request', 'send', 'publish', 'subscribe', 'host', 'vote', 'propose'] as const),
  ...(['read', 'lock', 'gossip', 'pipeline', 'admin'] as const)
] as const

export type Action = (typeof ACTIONS)[number]

/** In `from`, `to` and `type` `*` alone stands for everything; among dot-separated tokens for one, and `>` at the end for one or more. */
export interface Rule {
  readonly effect: 'allow' | 'deny'
  readonly action: Action | '*'
  /** An agent's name, a PeerId, the id of a key, or the name in a certificate or of a token. */
  readonly from: string
  /** An agent's name, a topic, or the name of a group, map or pipeline. */
  readonly to: string
  /** Of the message; a rule with a type holds for messages only. */
  readonly type?: string | undefined
  /** Where the host of `from` says that it stands. */
  readonly zone?: string | undefined
}

/** Who wants something, as far as it is proven. */
export interface Principal {
  /** PeerId of the host: the network vouches for it. Of somebody outside the mesh: of the node whose gateway let it in. */
  readonly peer: string
  /** The agent's name, as it says. Counts only where a `host` rule binds it to `peer` or `key`; a node's own agents need none. */
  readonly agent?: string | undefined
  /** The key by which the message was signed or authenticated, once checked. */
  readonly key?: string | undefined
  /**
   * The name in a TLS certificate, or of a token: of somebody outside the mesh, or otherwise no agent of `peer`, who has none of its rights.
   * Counts as `agent` does.
   */
  readonly certificate?: string | undefined
  readonly zone?: string | undefined
}

export interface Authority {
  /** Undefined: allowed. Else `ERR_FORBIDDEN`, with the rule (or that none allows it) in `details`. */
  refusal(action: Action, from: Principal, to: string, type?: string): MeshError | undefined
}
