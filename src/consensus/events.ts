/** Node events emitted by consensus groups. */

import type { ConsensusEvent } from './replica/types.ts'

export type GroupEvent =
  | ConsensusEvent
  /** The group committed, at log `index`, that a host joined or left the mesh. Emitted on the group's members. */
  | { kind: 'member-recorded'; group: string; peer: string; change: 'joined' | 'left'; index: number }
  /**
   * A placed agent's host has left. Unless it returns within ten seconds, the agent moves to another host that has
   * registered it. Emitted on the control plane's leader.
   */
  | { kind: 'placement-orphaned'; group: string; agent: string; peer: string }
  /** Emitted on each member once per term, when it learns the leader. */
  | { kind: 'consensus-leader'; group: string; term: number; leader: string }
  /** The voters or learners in this member's log have changed. */
  | { kind: 'consensus-members'; group: string; voters: readonly string[]; learners: readonly string[] }
