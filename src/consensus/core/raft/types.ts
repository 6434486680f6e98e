/** Basic Raft types. */

import type { MessageContent, SnapshotMeta } from '../../../../protocols/raft/messages.ts'

export type {
  Configuration,
  Entry,
  EntryContent,
  Hint,
  MessageContent,
  SnapshotMeta
} from '../../../../protocols/raft/messages.ts'

/** Raft's persistent state (thesis, figure 3.1). `commit` is stored only to speed up restarts. */
export interface HardState {
  readonly term: number
  readonly vote: string | undefined
  readonly commit: number
}

export interface Snapshot extends SnapshotMeta {
  readonly data: Uint8Array
}

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader'

/** `term` is the sender's term. In a pre-vote request or grant it is the proposed next term. */
export type Message = MessageContent & { readonly from: string; readonly to: string; readonly term: number }

export type MessageOf<Kind extends Message['kind']> = Extract<Message, { kind: Kind }>
