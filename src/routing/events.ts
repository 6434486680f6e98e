/** Events about agent instances and peers. */

/** An agent instance registered, went away or moved to another node. */
export type AgentChange =
  | { kind: 'agent-up' | 'agent-down'; name: string; instance: string; peer: string }
  /** Follows `agent-up` if the name has had no instance since it went down on the node `from`. */
  | { kind: 'agent-moved'; name: string; instance: string; peer: string; from: string }

/** A member joined, left or is suspected to have failed. */
export type PeerEvent =
  | { kind: 'peer-joined'; peer: string; name: string }
  | { kind: 'peer-left'; peer: string; name: string; reason: string }
  | { kind: 'peer-suspect'; peer: string; name: string }
