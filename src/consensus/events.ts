/** Node events emitted by consensus groups. */

import type { ConsensusEvent } from './replica/types.ts'

export type ControlPlanePhase =
  | 'forming'
  | 'voter'
  | 'standby'
  | 'replaced'
  | 'replace-failed'
  | 'lagging'
  | 'mismatch'
  | 'conflict'
  | 'forbidden'
  | 'disk-low'
  | 'disk-ok'
  | 'disk-evicting'

export type GroupEvent =
  | ConsensusEvent
  /** A step in forming or maintaining the control plane. `id` is that of this node's control plane, if it has one. */
  | { kind: 'control-plane'; phase: ControlPlanePhase; id: string | undefined; message: string }
  /** The group committed, at log `index`, that a host joined or left the mesh. Emitted on the group's members. */
  | { kind: 'member-recorded'; group: string; peer: string; change: 'joined' | 'left'; index: number }
  /**
   * A placed agent's host has left. At once if it had drained, or else unless it returns within ten seconds, the agent
   * moves to another host that has registered it. Emitted on the control plane's leader.
   */
  | { kind: 'placement-orphaned'; group: string; agent: string; peer: string }
  /** A handler's read or commit has waited five seconds for the group. It waits on for as long as its run may last. */
  | { kind: 'state-stalled'; group: string }
  /**
   * Emitted on each member once per term, when it learns the leader. The former leader adds `reason` if it has handed
   * over because the new one is nearer to a majority, or because its own link was too slow.
   */
  | { kind: 'consensus-leader'; group: string; term: number; leader: string; reason?: 'distance' | 'congestion' }
  /** The voters or learners in this member's log have changed. */
  | { kind: 'consensus-members'; group: string; voters: readonly string[]; learners: readonly string[] }
