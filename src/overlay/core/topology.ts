import type { HyParViewMessage } from '../../../protocols/hyparview/messages.ts'
import type { Machine } from '../../base/core/machine.ts'

/** A node as overlays need to know it. */
export interface TopologyMember {
  readonly peer: string
  /** When its life began, wall-clock ms of its own. */
  readonly incarnation: number
  /** It serves others, in the overlay that tells servers from clients. */
  readonly server: boolean
}

/** What a node hears of the world by which it chooses its neighbours. */
export type TopologyInput =
  | { kind: 'receive'; from: string; message: HyParViewMessage }
  /** Neighbours that the node has from another overlay: the first input, if any. */
  | { kind: 'adopt'; peers: readonly string[] }
  /** The peer is connected, and may be the way into the overlay. */
  | { kind: 'join'; contact: string }
  /** The peer could not be reached, or its connection was lost. */
  | { kind: 'unreachable'; peer: string }
  /** Who lives, as far as the membership view knows, this node among them. */
  | { kind: 'members'; members: readonly TopologyMember[] }
  /** The peer came back from beyond a partition of the network: its side has an overlay of its own. */
  | { kind: 'reunited'; peer: string }
  /** Once in `TICK`. */
  | { kind: 'tick' }
  | { kind: 'leave' }

export type TopologyEffect =
  /** Dials where there is no connection. */
  | { kind: 'send'; to: string; message: HyParViewMessage }
  | { kind: 'neighbour-up'; peer: string }
  | { kind: 'neighbour-down'; peer: string }

/** ms between two ticks. */
export const TICK = 1_000

/** An overlay as one node sees it: the neighbours that broadcasts go through, and whose connections it keeps. */
export interface Topology extends Machine<TopologyInput, TopologyEffect> {
  readonly neighbours: Iterable<string>
}
