/** Types of delegation tokens. */

/** An agent on a host. */
export interface Holder {
  /** PeerId. */
  readonly peer: string
  readonly agent: string
}

/** A time-limited permission for one holder. */
export interface Grant extends Holder {
  readonly action: 'request' | 'send' | 'publish' | 'pipeline'
  /** An agent name or a topic. `*` and `>` are wildcards, as in access rules. */
  readonly to: string
  /** The message type. Undefined allows any type. */
  readonly type: string | undefined
  /** Wall-clock ms. */
  readonly until: number
}

/** A permission of `from`, passed along a chain. The last holder gets the intersection of all grants. */
export interface Delegation {
  readonly from: Holder
  readonly grants: readonly Grant[]
}
