/** Inputs and effects of the membership state machine. */

import type { OverlayMessage, SignedRecord } from '../../../protocols/overlay/messages.ts'
import type { MembershipEvent } from './types.ts'

/** How a node finds its mesh. The default describes a new seed. */
export interface JoinPlan {
  readonly hasBootstrap: boolean
  readonly hasDiscovery: boolean
  /** The node has no disk, but an address that the peers of an earlier process would dial again. */
  readonly mayHaveForgotten?: boolean
  /** The peers from earlier runs. */
  readonly remembered: readonly { readonly peer: string; readonly hasLeft?: boolean | undefined }[]
}

export type MembershipInput =
  /** Precedes the first record. */
  | { kind: 'plan'; plan: JoinPlan }
  /** The local record was signed: at start, for new addresses or for a new incarnation. */
  | { kind: 'record'; signed: SignedRecord }
  /**
   * `lag` is how late the timer fired, in ms. It does not count as silence of any peer. `awaited` means that a caller
   * is waiting for peers or for their acknowledgements.
   */
  | { kind: 'tick'; lag: number; awaited?: boolean }
  /** The end of an event-loop iteration in which a flush was requested. */
  | { kind: 'flush' }
  /** The driver has already verified the records in a delta. */
  | { kind: 'receive'; from: string; message: OverlayMessage }
  /** Traffic of any protocol arrived from the peer. */
  | { kind: 'heard'; peer: string }
  | { kind: 'connected'; peer: string }
  | { kind: 'disconnected'; peer: string }
  /** The connection is being closed deliberately, so its end does not suggest a failure. */
  | { kind: 'parting'; peer: string; parting: boolean }
  /** Whether an overlay manages the connections and keeps only a few per node. */
  | { kind: 'pin'; peer: string; pinned: boolean }
  | { kind: 'sparse'; sparse: boolean }
  /** An undefined `value` deletes the entry. */
  | { kind: 'set'; key: string; value: unknown }
  | { kind: 'leave' }
  /** This node has new addresses or has slept, so its failed dials predict nothing. */
  | { kind: 'network-changed' }
  /** The current bootstrap addresses. `sources` maps each to the configured address that it was resolved from. */
  | { kind: 'bootstrap'; addresses: readonly string[]; sources?: ReadonlyMap<string, string> }
  /** A lookup or a dial has shown that a bootstrap address leads to this node. */
  | { kind: 'own-address'; target: string }
  /** A dial has ended. `reached` is undefined if it failed. `wasRefused` means that nothing listens there. */
  | { kind: 'dialled'; target: string; reached: string | undefined; wasRefused?: boolean }

export type MembershipEffect =
  /** Lists all recipients, so that the message is encoded once. */
  | { kind: 'send'; to: readonly string[]; message: OverlayMessage }
  | { kind: 'emit'; event: MembershipEvent }
  /** Requests a `flush` input at the end of this event-loop iteration. Emitted at most once per iteration. */
  | { kind: 'flush' }
  /** Requests a `record` input signed for this incarnation. */
  | { kind: 'sign'; incarnation: number }
  /** Another process at these addresses runs with our identity. */
  | { kind: 'duplicate'; action: 'continuing' | 'stopping'; addresses: readonly string[] }
  /** `target` is a multiaddr or a PeerId. */
  | { kind: 'dial'; target: string }
  /** Requests a `bootstrap` input. */
  | { kind: 'read-bootstrap' }
  /** The peers to dial without a pause from now on, in place of those of the previous such effect. */
  | { kind: 'rejoin'; peers: readonly string[] }
  /** See `Host.stalled`. */
  | { kind: 'stalled'; peer: string }
  | { kind: 'hang-up'; peer: string }
  /** An acknowledgement or exchange has advanced, so waiters should recheck their conditions. */
  | { kind: 'progress' }
  /** The node has joined the mesh. It follows the events about the view that it joined with. */
  | { kind: 'joined' }
  /** The peer's silence does not count before this monotonic time, because no heartbeat is due. */
  | { kind: 'excused'; peer: string; until: number }
  /** The view has become partial, or whole again. */
  | { kind: 'crowded' }
  /** The round trip to the peer has been sampled. */
  | { kind: 'measured'; peer: string }
