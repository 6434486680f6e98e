/** Public types of `node.placement`. */

import type { PeerId } from '@libp2p/interface'
import type { Placed } from '../../consensus/placement-record.ts'
import type { WaitOptions } from '../../messaging/types.ts'

/** Options of placement calls. The default `timeout` is 5,000 ms, or 30,000 for `move()`. */
export interface PlacementOptions extends WaitOptions {
  /** A group from `node.consensus()`. Default: the control plane. */
  group?: { readonly name: string } | undefined
}

/** A change of placement. `peer` is undefined if the placement was removed. */
export type PlacementChange = Omit<Placed, 'peer'> & { readonly peer: string | undefined }

/** A node recorded as a member of the mesh by the control plane. */
export interface RecordedHost {
  readonly peer: string
  readonly name: string
  readonly region: string | undefined
  readonly zone: string | undefined
  /** The log index at which it joined. */
  readonly since: number
}

/**
 * Chooses which node runs an agent, among those that registered it with `placed`. Placements are stored in a consensus
 * group, so all nodes agree on them and they survive the loss of a minority. A node that stops gracefully moves its
 * agents to standbys. Otherwise the control plane reassigns them 10 s after it has recorded the node's departure.
 *
 * Calls reject with `ERR_NO_CONSENSUS` if there is no group, and time out with `ERR_NO_QUORUM` if it has no quorum.
 *
 * @example
 * // On every host that may have it:
 * await node.agent('ledger', { receive: book, placed: true })
 * // Once, anywhere:
 * await node.placement.place('ledger', a.peerId)
 * await node.placement.move('ledger', b.peerId)
 */
export interface Placement {
  /**
   * Assigns an agent to a node. If it is already registered there, also waits until this node can reach it, or
   * rejects with `ERR_TIMEOUT`. Rejects with `ERR_CONFLICT` if it is placed on another node; use `move()` instead. In the control plane, a node recorded as
   * departed does not count as holding it.
   */
  place(agent: string, peer: PeerId | string, options?: PlacementOptions): Promise<Placed>
  /**
   * Moves an agent and its state to another node. The old node stops starting messages, waits up to 10 s for running
   * messages and jobs, and returns queued messages to their senders. It finishes running requests and queued
   * at-most-once messages itself. If the old node is gone, the new one takes over.
   * Exactly-once messages in flight still take effect once.
   *
   * Resolves once the move is committed and this node routes to the new host only. Rejects with:
   * - `ERR_CONFLICT` if the agent is not placed, or was moved elsewhere meanwhile.
   * - `ERR_NO_RESPONDERS` if the old node does not see it registered on the new one. The agent stays.
   * - `ERR_TIMEOUT`, in which case the move continues.
   */
  move(agent: string, to: PeerId | string, options?: PlacementOptions): Promise<Placed>
  /** Reads an agent's placement with strong consistency. Undefined if it is not placed. */
  of(agent: string, options?: PlacementOptions): Promise<Placed | undefined>
  /** Deactivates the agent everywhere, so messages to it wait or fail. Resolves with whether it was placed. */
  remove(agent: string, options?: PlacementOptions): Promise<boolean>
  /**
   * Yields all current placements, then each change. Rapid changes may be merged into the latest. A new host is yielded
   * once this node routes to it, or after 5 s if the agent does not become active there. Ends when the node stops,
   * the loop is left or `signal` aborts.
   *
   * @example
   * for await (const { agent, peer } of node.placement.changes()) console.log(agent, peer)
   */
  changes(options?: PlacementOptions): AsyncIterableIterator<PlacementChange>
  /** Lists the nodes that the control plane's leader has seen join and not leave. */
  hosts(options?: PlacementOptions): Promise<RecordedHost[]>
}
