/** Raft message types. The link identifies the sender. "Thesis" is Ongaro's dissertation (2014). */

/** Group membership. While `outgoing` is non-empty, both voter sets need a majority (joint consensus, thesis 4.3). */
export interface Configuration {
  readonly voters: readonly string[]
  /** The previous voters during a membership change. */
  readonly outgoing: readonly string[]
  /** Non-voting replicas. A learner listed in `outgoing` still votes until the change completes. */
  readonly learners: readonly string[]
}

/** A leader starts its term with an `empty` entry (thesis 6.4). A `configuration` takes effect when appended. */
export type EntryContent =
  | { readonly kind: 'command'; readonly data: Uint8Array }
  | { readonly kind: 'empty' }
  | { readonly kind: 'configuration'; readonly configuration: Configuration }

export type Entry = EntryContent & { readonly index: number; readonly term: number }

export interface SnapshotMeta {
  /** The last entry included in the snapshot. */
  readonly index: number
  readonly term: number
  /** The latest at or before `index`. */
  readonly configuration: Configuration
}

/** After a rejected append, the follower's last entry that may match the leader's log. */
export interface Hint {
  readonly index: number
  readonly term: number
}

export type MessageContent =
  | {
      readonly kind: 'append'
      readonly prevIndex: number
      readonly prevTerm: number
      readonly entries: readonly Entry[]
      readonly commit: number
    }
  /** `index` is the match index or, on rejection, the mismatched `prevIndex`. */
  | { readonly kind: 'append-reply'; readonly index: number; readonly rejected: Hint | undefined }
  /** Small and plain, so that the heartbeats of many groups fit one frame. `round` comes back in the reply. */
  | {
      readonly kind: 'heartbeat'
      readonly commit: number
      readonly round: number
      /** The round may confirm the renewal of a lease that has no log entry. */
      readonly extendsLease?: true
    }
  | { readonly kind: 'heartbeat-reply'; readonly round: number }
  /** `force` marks a leadership transfer (thesis 3.10), so followers vote despite having a live leader. */
  | {
      readonly kind: 'vote'
      readonly pre: boolean
      readonly force: boolean
      readonly lastIndex: number
      readonly lastTerm: number
    }
  /** `extensionAge` is the time in ms for which the sender has seen no heartbeat with `extendsLease`. Default 0. */
  | { readonly kind: 'vote-reply'; readonly pre: boolean; readonly granted: boolean; readonly extensionAge?: number }
  | { readonly kind: 'timeout-now' }
  /** A part of the snapshot's data, from byte `offset` of `total`. */
  | {
      readonly kind: 'snapshot'
      readonly meta: SnapshotMeta
      readonly offset: number
      readonly total: number
      readonly data: Uint8Array
    }
  /** The number of contiguous bytes received of the snapshot at `index`. */
  | { readonly kind: 'snapshot-reply'; readonly index: number; readonly received: number }

/** `term` is the sender's term. A pre-vote and its grant carry the proposed term instead. */
export type GroupMessage = MessageContent & { readonly group: string; readonly term: number }

export type GroupMessageOf<Kind extends MessageContent['kind']> = Extract<GroupMessage, { kind: Kind }>

/** The store that holds a member's log. */
export interface KnownStore {
  readonly peer: string
  /** The store's random id. */
  readonly store: string
  /** The id of the member's first store. */
  readonly first: string
  /** How often the member has replaced its store. */
  readonly serial: number
}

/** The stores that the sender knows. A reply echoes the request's `version`. */
export interface StoreList {
  readonly reply: boolean
  readonly version: number
  /** The sender has entries, and its only voters are itself and the receiver. */
  readonly pair: boolean
  readonly stores: readonly KnownStore[]
}

export type GroupStoreList = StoreList & { readonly group: string }
