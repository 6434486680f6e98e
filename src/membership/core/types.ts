/**
 * Types of the membership view. Each member publishes entries under a version that only it increments (Scuttlebutt: van
 * Renesse et al., "Efficient Reconciliation and Flow Control for Anti-Entropy Protocols", 2008).
 */

export type MemberState = 'alive' | 'suspect' | 'dead' | 'left'

/** A member's identity and location, signed by the member. */
export interface MemberRecord {
  peer: string
  name: string
  region: string | undefined
  zone: string | undefined
  addresses: readonly string[]
  /** Identifies one run of the node. It starts at the wall-clock time in ms and increases with each rejoin. */
  incarnation: number
}

/**
 * What a member announces, under keys such as `agent/<name>/<instance>`, `subscription/<id>`, `load`, `pipeline/<id>`.
 */
export interface Entry {
  key: string
  /** Any MessagePack value. Undefined marks a tombstone. */
  value: unknown
  /** Incremented for each change that the member makes in this incarnation. */
  version: number
}

export interface Member {
  readonly record: MemberRecord
  readonly state: MemberState
  /** The highest version known. */
  readonly version: number
  readonly entries: ReadonlyMap<string, Entry>
  /** Set in `member-down` if its connection had just closed while it was being heard, as when a process exits. */
  readonly endedInContact?: boolean
  /** Set in `member-down` if this node has had no news of it since its own sleep or stall. It may have stopped long ago. */
  readonly isStale?: boolean
  /** Set on a dead member if it was missing when this node returned from a long absence. It is not expected back. */
  readonly isLongGone?: boolean
}

/** Why a member is no longer in the view. */
export type Departure = 'left' | 'dead' | 'replaced' | 'evicted'

/** The grounds on which this node considers a member dead. */
export interface Verdict {
  /**
   * `silent`: its open connection carried nothing. `disconnected`: its connection closed. `unreachable`: a dial,
   * handshake or probe failed. `unrefuted`: another node's suspicion expired here. `isolated`: this node heard from no
   * peer. `reported`: another node declared it dead. `unconfirmed`: no peer knew it after this node had been away.
   */
  cause: 'silent' | 'disconnected' | 'unreachable' | 'unrefuted' | 'isolated' | 'reported' | 'unconfirmed'
  /** The peers that were known to suspect it. */
  accusers: string[]
}

export type MembershipEvent =
  /** One `entry` event per entry follows, although `member.entries` may already contain them. */
  | { kind: 'member-up'; member: Member }
  /** The member left, was declared dead, restarted or was evicted from a full view. */
  | { kind: 'member-down'; member: Member; reason: Departure; verdict?: Verdict }
  | { kind: 'member-suspect'; member: Member }
  | { kind: 'entry'; member: Member; entry: Entry; before: Entry | undefined }

/** What the links and connections report about frames that have not arrived whole. */
export interface Traffic {
  /** Whether a backlog of membership frames is advancing to the peer, or from it. */
  isSending(peer: string): boolean
  isReceiving(peer: string): boolean
  /** A counter that grows while bytes of any protocol arrive from the peer. */
  receivedFrom(peer: string): number
  /** Whether the peer's connection has an unfinished transfer. */
  isTransferring(peer: string): boolean
  /** Whether transfers with several peers compete for this node's network link. */
  readonly isCrowded: boolean
  /** When a backlog of any protocol last advanced in either direction, in monotonic ms. */
  movedAt(peer: string): number
  /** When a call or a stream last used the connection, in monotonic ms. It is infinite while one is unfinished. */
  usedAt(peer: string): number
}
