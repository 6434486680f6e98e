/** The membership entry in which a node describes its part in the control plane. */

import * as f from '../envelope/control/fields.ts'
import { MAX_MEMBERS } from '../raft/constants.ts'
import { DISK_REPORT, PROPOSAL, VOTERS } from './messages.ts'

export const ANNOUNCEMENT_KEY = 'control-plane'
/** The entry in which any node names the first control plane that it has seen. */
export const SEEN_KEY = 'control-plane-seen'
/** The id of a control plane that was founded from a list of peer IDs. */
export const CONFIGURED_ID = ''

const MAX_COMPANIONS = 16

const COMPANION = f.map({
  /** The voters as far as the sender knows. Empty until it has opened a replica. */
  voters: VOTERS,
  member: f.flag,
  /** Whether the sender has all the data that its applied state refers to. */
  complete: f.flag,
  /** The applied index at which `complete` was read. It is kept current only while the members change. */
  applied: f.count
})

/** The sender's replica of a companion group. */
export type CompanionAnnouncement = Readonly<f.Infer<typeof COMPANION>>

export const ANNOUNCEMENT = f.map({
  /** The group that the sender belongs to, or `CONFIGURED_ID`. Undefined while it looks for one. */
  id: f.optional(f.matching(/^([0-9a-f]{16})?$/)),
  /** Set if the sender may found a group of this size, or stands by for one. */
  expect: f.optional(f.integer(1, MAX_MEMBERS)),
  proposal: f.optional(PROPOSAL),
  voters: VOTERS,
  /** The Raft term in which the sender last read `voters`. */
  term: f.count,
  /** Whether the sender is a voter or learner. */
  member: f.flag,
  /** The companion groups that the sender can hold, by name. Undefined if it has no data folder. */
  companions: f.optional(f.record(COMPANION, MAX_COMPANIONS)),
  /** Undefined if the sender is no member or cannot measure its disk. */
  disk: f.lenient(DISK_REPORT)
})

export type Announcement = Readonly<f.Infer<typeof ANNOUNCEMENT>>

/** Returns undefined for a malformed value. */
export const parseAnnouncement: (value: unknown) => Announcement | undefined = f.lenient(ANNOUNCEMENT).decode
