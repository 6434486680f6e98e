/** The interface between the control plane and features that keep a Raft group of their own on its members. */

import type { MeshError } from '../../protocols/errors.ts'
import type { VoterDisks } from './control-plane/voter-disks.ts'
import type { Replica } from './replica/replica.ts'
import type { ReplicaOptions, Replicated } from './replica/types.ts'

/** A group whose members follow those of the control plane. Only members and standbys have a replica. */
export interface Companion {
  readonly name: string
  readonly options: Partial<ReplicaOptions>
  /** Called when this node needs a replica, and again if its disk did not let that replica start. */
  open(): Promise<CompanionState>
}

export interface CompanionState {
  readonly state: Replicated
  /** Called once the replica has applied the entries that it knows to be committed. */
  started(replica: Replica): void
  /** Whether this node has all the data that its state refers to, unless every voter lacks it. No voter is removed in favour of less. */
  isComplete(): boolean
}

/** How a client finds a companion group. */
export interface CompanionLocator {
  readonly disks: VoterDisks
  /** The peers that may lead the group, possibly including this node. Empty while none is known. */
  members(): readonly string[]
  /** When the forming of the group last advanced, in monotonic ms. It has four stages, so it prolongs no wait for long. */
  formingAt(): number
  /** The voters of the control plane, whether they run or not. */
  voters(): readonly string[]
  /** Says why no leader can be reached, and what to do: `ERR_NO_CONSENSUS` or `ERR_NO_QUORUM`. */
  unavailable(): MeshError
  /** Whether the peer may speak for this node's control plane. */
  admits(peer: string): boolean
  /** Calls the listener when `members` may have changed. */
  onChange(listener: () => void): void
}
