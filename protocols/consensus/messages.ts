/** Calls to a consensus replica, and their answers. State values are encoded as MessagePack. */

import * as b from '../envelope/control/binary-fields.ts'
import * as f from '../envelope/control/fields.ts'
import { MAX_MEMBERS, MAX_PEER_BYTES } from '../raft/constants.ts'
import { MAX_MESSAGE_BYTES, MAX_PART_BYTES } from './constants.ts'

const part = b.text(MAX_PART_BYTES)
const peer = b.text(MAX_PEER_BYTES)
const peers = b.list(peer, MAX_MEMBERS)

/** The arguments of each operation. */
export const OPERATIONS = {
  /** Appends a command. Its session and number make retries idempotent. Leader only. */
  propose: b.struct({ command: b.bytes() }),
  /** Returns a read index that covers everything committed so far. Leader only. */
  index: b.struct({}),
  /** Queries the state at index `least` or later. Without `least` the read is linearizable and leader only. */
  read: b.struct({ least: b.optional(b.count), part, question: b.bytes() }),
  /** Long poll: returns when the result's bytes differ from `known`, or after `POLL`. Leader only. */
  await: b.struct({ part, question: b.bytes(), known: b.bytes() }),
  /** Long poll: returns a part's commands from index `from`, or nothing after `POLL`. */
  follow: b.struct({ from: b.count, bytes: b.count, part }),
  change: b.struct({ voters: peers, learners: peers }),
  transfer: b.struct({ to: b.optional(peer) }),
  snapshot: b.struct({})
}

export type CallBody = Readonly<b.Tagged<'op', typeof OPERATIONS>>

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

export const FAILED = b.struct({
  id: b.count,
  code: b.text(MAX_PART_BYTES),
  message: b.text(MAX_MESSAGE_BYTES),
  leader: b.optional(peer),
  members: b.optional(peers)
})

/** An error answer. A non-leader includes the leader and the members, if known, to redirect the client. */
export type Failed = Readonly<b.Infer<typeof FAILED>>

export type Answer = Done | Failed

/** The result of `propose`. */
export type ProposeValue = readonly [ok: true, value: unknown] | readonly [ok: false, code: string, message: string]

/** A command that changed the state. `record` is MessagePack of `[body, result]`. */
export type FollowedEntry = readonly [index: number, term: number, record: Uint8Array]

/** The result of `follow`. Resume from the answer's `index`. A snapshot replaces all earlier entries. */
export type FollowValue = readonly [snapshot: readonly [index: number, state: unknown] | null, ...FollowedEntry[]]

/** A group's list of voters. It may be empty. */
export const VOTERS = f.refine(
  f.list(f.name(MAX_PEER_BYTES), MAX_MEMBERS),
  'distinct peer IDs',
  (voters) => new Set(voters).size === voters.length && voters.every((voter) => voter.isWellFormed())
)

export const FOUNDERS = f.refine(VOTERS, 'a founder', ({ length }) => length > 0)

export const PROPOSAL = f.map({
  id: f.matching(/^[0-9a-f]{16}$/),
  /** The first founder is the proposer. */
  founders: FOUNDERS,
  /** The node has seen every founder accept the list. */
  confirmed: f.flag
})

/** A founder list of the control plane that the announcing node has stored. */
export type Proposal = Readonly<f.Infer<typeof PROPOSAL>>

export const DISK_REPORT = f.map({
  free: f.count,
  /** The space that its store has or could take. */
  capacity: f.count,
  /** The data that it can hold for all companion groups together. */
  limit: f.count
})

/** The sender's disk, in bytes. */
export type DiskReport = Readonly<f.Infer<typeof DISK_REPORT>>

const VOTER_STATES = [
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

/** The asking node sets one of the last two for a voter that sends no report. */
type VoterState = (typeof VOTER_STATES)[number] | 'absent' | 'silent'

export const VOTER_REPORT = f.map({
  state: f.oneOf<VoterState>(VOTER_STATES),
  /** The highest index that the voter knows to be committed, whether or not it has the entry. */
  commit: f.count,
  applied: f.count,
  voters: VOTERS,
  /** The previous voters, during a joint change. */
  outgoing: VOTERS,
  /** The voter's round trip to a majority, in ms. Undefined if it does not offer to lead. */
  distance: f.lenient(f.number(0)),
  /** The term for which the voter has handed the lead to the caller, because an operator named the caller. */
  chosenIn: f.lenient(f.count)
})

export type VoterReport = Readonly<f.Infer<typeof VOTER_REPORT>>

/** The transfers that a leader's pending calls wait for. */
export interface GroupProgress {
  /** Uncommitted entries are on their way to a quorum. */
  readonly committing: boolean
  /** A change of members waits for voters that are catching up. */
  readonly catchingUp: boolean
}

/** Tells a voter that the caller hands it the lead for `term`, because the caller is `distance` ms from a majority. */
export const HANDOVER = f.map({ term: f.count, distance: f.number(0) })

export type HandoverNotice = Readonly<f.Infer<typeof HANDOVER>>
