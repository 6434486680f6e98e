/** A client's call to a consensus replica. State values are encoded as MessagePack. */

export type CallBody =
  /** Appends a command. Its session and number make retries idempotent. Leader only. */
  | { readonly op: 'propose'; readonly command: Uint8Array }
  /** Returns a read index that covers everything committed so far. Leader only. */
  | { readonly op: 'index' }
  /** Queries the state at index `least` or later. Without `least` the read is linearizable and leader only. */
  | { readonly op: 'read'; readonly least: number | undefined; readonly part: string; readonly question: Uint8Array }
  /** Long poll: returns when the result's bytes differ from `known`, or after `POLL`. Leader only. */
  | { readonly op: 'await'; readonly part: string; readonly question: Uint8Array; readonly known: Uint8Array }
  /** Long poll: returns a part's commands from index `from`, or nothing after `POLL`. */
  | { readonly op: 'follow'; readonly from: number; readonly bytes: number; readonly part: string }
  | { readonly op: 'change'; readonly voters: readonly string[]; readonly learners: readonly string[] }
  | { readonly op: 'transfer'; readonly to: string | undefined }
  | { readonly op: 'snapshot' }

/** The client chooses `id`, and the answer echoes it. */
export type Call = { readonly id: number } & CallBody

export interface Calls {
  readonly group: string
  readonly calls: readonly Call[]
}

/** A successful answer. `index` and `term` are its log position, or 0 if it has none. */
export interface Done {
  readonly id: number
  readonly index: number
  readonly term: number
  /** MessagePack, or one chunk of a large value. */
  readonly value: Uint8Array
  /** Bytes of the value that follow in later answers, in order. */
  readonly rest: number
}

/** An error answer. A non-leader includes the leader and the members, if known, to redirect the client. */
export interface Failed {
  readonly id: number
  readonly code: string
  readonly message: string
  readonly leader: string | undefined
  readonly members: readonly string[] | undefined
}

export type Answer = Done | Failed

/** The result of `propose`. */
export type ProposeValue = readonly [ok: true, value: unknown] | readonly [ok: false, code: string, message: string]

/** A command that changed the state. `record` is MessagePack of `[body, result]`. */
export type FollowedEntry = readonly [index: number, term: number, record: Uint8Array]

/** The result of `follow`. Resume from the answer's `index`. A snapshot replaces all earlier entries. */
export type FollowValue = readonly [snapshot: readonly [index: number, state: unknown] | null, ...FollowedEntry[]]

/** A founder list of the control plane that the announcing node has stored. */
export interface Proposal {
  readonly id: string
  /** The first founder is the proposer. */
  readonly founders: readonly string[]
  /** The node has seen every founder accept the list. */
  readonly confirmed: boolean
}

/** The sender's disk, in bytes. */
export interface DiskReport {
  readonly free: number
  /** The space that its store has or could take. */
  readonly capacity: number
  /** The data that it can hold for all companion groups together. */
  readonly limit: number
}

export const VOTER_STATES = [
  'unopened',
  'stopping',
  'failed',
  'empty',
  'restored',
  'copying',
  'full',
  'learner',
  'leaderless',
  'following'
] as const

export interface VoterReport {
  /** The asking node sets one of the last three for a voter that sends no report. */
  readonly state: (typeof VOTER_STATES)[number] | 'absent' | 'silent' | 'outdated'
  /** The highest index that the voter knows to be committed, whether or not it has the entry. */
  readonly commit: number
  readonly applied: number
  readonly voters: readonly string[]
  /** The previous voters, during a joint change. */
  readonly outgoing: readonly string[]
}
