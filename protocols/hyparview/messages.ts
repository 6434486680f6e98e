/** Message types of HyParView. The codec adds the addresses of the peers that they name. */

/** Asks the receiver to add the sender as a neighbour and announce it. Always accepted. */
export interface Join {
  kind: 'join'
}

/** Announces a new node along a random walk. */
export interface ForwardJoin {
  kind: 'forward-join'
  peer: string
  /** The remaining steps of the random walk. */
  ttl: number
}

/** Asks to become neighbours. */
export interface NeighbourRequest {
  kind: 'neighbour'
  /** The sender's free neighbour slots. A request with two or more is always accepted. */
  room: number
  /** True if a disconnect named the receiver as the replacement neighbour. Always accepted. */
  inherited: boolean
}

export interface NeighbourReply {
  kind: 'neighbour-reply'
  accepted: boolean
  /** True if the sender was full. The neighbour that it drops will contact the receiver. */
  full: boolean
}

/** Ends a neighbour relation, including a one-sided one. */
export interface Disconnect {
  kind: 'disconnect'
  /** False: the sender leaves the mesh. */
  alive: boolean
  /** The replacement neighbour, which keeps the overlay connected. */
  heir: string | undefined
}

/** A sample of the origin's views on its random walk, in exchange for another. */
export interface Shuffle {
  kind: 'shuffle'
  /** The peers visited, origin first. */
  path: readonly string[]
  /** The remaining steps of the random walk. */
  ttl: number
  peers: readonly string[]
}

/** Returns along the shuffle's path. */
export interface ShuffleReply {
  kind: 'shuffle-reply'
  /** The remaining path, origin first. */
  path: readonly string[]
  /** True if the last node had no unvisited neighbour, which suggests an isolated cluster. */
  alone: boolean
  peers: readonly string[]
}

export type HyParViewMessage =
  | Join
  | ForwardJoin
  | NeighbourRequest
  | NeighbourReply
  | Disconnect
  | Shuffle
  | ShuffleReply
