/** What a node remembers of its peers. */

export interface RememberedPeer {
  readonly peer: string
  /** Undefined if the peer has no data folder, or announced no tag. */
  readonly tag: string | undefined
  readonly addresses: readonly string[]
  /** When this node first and last saw the peer, in wall-clock ms. */
  readonly since: number
  readonly seenAt: number
  /** Set if the peer has left gracefully since then, so a restarted node need not wait for it. */
  readonly hasLeft?: boolean
}

/** The circumstances in which the peers were met. In others, they may belong to another mesh than the node. */
export interface Origin {
  /** The id of the folder's latest restore, or an empty string. */
  readonly restore: string
  /** The path of the bootstrap file, or an empty string. */
  readonly file: string
  /** The bootstrap addresses other than the node's own. One that names a peer ID is reduced to that ID. */
  readonly seeds: readonly string[]
}

export interface PeerRecord {
  /** This node's own tag. */
  readonly tag: string
  readonly origin: Origin
  readonly peers: readonly RememberedPeer[]
}
