/** Agent placement records in the control plane. */

import { unpack } from '../../protocols/envelope/messagepack/messagepack.ts'

/** The section of the group's state that holds placements. */
export const MEMBERS = 'members'

/** `at` is the current node, `since` the fencing token, and `to` the target of a pending move. */
export interface PlacementRecord {
  readonly at: string
  readonly since: number
  readonly to?: string | undefined
}

export function recordOf(value: Uint8Array): PlacementRecord | undefined {
  return unpack(value) as PlacementRecord | undefined
}

export function placedOf(agent: string, { at, since, to }: PlacementRecord): Placed {
  return { agent, peer: at, since, to }
}

/** An agent's current placement. */
export interface Placed {
  readonly agent: string
  /** The peer ID of the node where the agent is active. */
  readonly peer: string
  /**
   * A fencing token that increases with each placement. External systems that the agent writes to should reject tokens
   * lower than one they have seen.
   */
  readonly since: number
  /** The peer ID of the destination, during a move. */
  readonly to: string | undefined
}
