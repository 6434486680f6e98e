/** The membership entry in which a node describes its part in the control plane. */

import { MAX_MEMBERS, MAX_PEER_BYTES } from '../raft/constants.ts'
import type { DiskReport, Proposal } from './messages.ts'

export const ANNOUNCEMENT_KEY = 'control-plane'
/** The id of a control plane that was founded from a list of peer IDs. */
export const CONFIGURED_ID = ''

/** The highest version of the companion groups' commands and snapshots that this release reads. */
export const COMPANION_VERSION = 2

const GROUP_ID = /^[0-9a-f]{16}$/
const MAX_COMPANIONS = 16

/** The sender's replica of a companion group. */
export interface CompanionAnnouncement {
  /** The voters as far as the sender knows. Empty until it has opened a replica. */
  readonly voters: readonly string[]
  readonly member: boolean
  /** Whether the sender has all the data that its applied state refers to. */
  readonly complete: boolean
  /** The applied index at which `complete` was read. It is kept current only while the members change. */
  readonly applied: number
}

export interface Announcement {
  /** The group that the sender belongs to. Undefined while it looks for one. */
  readonly id?: string | undefined
  /** Set if the sender may found a group of this size, or stands by for one. */
  readonly expect?: number | undefined
  readonly proposal?: Proposal | undefined
  readonly voters: readonly string[]
  /** The Raft term in which the sender last read `voters`. */
  readonly term: number
  /** Whether the sender is a voter or learner. */
  readonly member: boolean
  /** Set if the sender answers calls for voter reports. */
  readonly reports?: true | undefined
  /** The companion groups that the sender can hold, by name. Undefined if it has no data folder. */
  readonly companions?: Readonly<Record<string, CompanionAnnouncement>> | undefined
  readonly disk?: DiskReport | undefined
  /** The sender's `COMPANION_VERSION`. Undefined means 1. */
  readonly version?: number | undefined
}

/** Returns undefined for a malformed value. Unknown fields are dropped, so that later versions can add some. */
export function parseAnnouncement(value: unknown): Announcement | undefined {
  const {
    id,
    expect,
    proposal: proposed,
    voters,
    term,
    member,
    reports,
    companions: held,
    disk,
    version
  } = Object(value)
  if (!isPeerList(voters) || !isIndex(term) || typeof member !== 'boolean') return undefined
  if (id !== undefined && id !== CONFIGURED_ID && !isGroupId(id)) return undefined
  if (expect !== undefined && !(isIndex(expect) && expect >= 1 && expect <= MAX_MEMBERS)) return undefined
  const proposal = proposed === undefined ? undefined : parseProposal(proposed)
  const companions = held === undefined ? undefined : parseCompanions(held)
  if ((proposed !== undefined && !proposal) || (held !== undefined && !companions)) return undefined
  const { free, capacity, limit } = Object(disk)
  const measured = [free, capacity, limit].every(isIndex) && { disk: { free, capacity, limit } }
  const later = { ...(reports === true && { reports }), ...measured, ...(isIndex(version) && { version }) }
  return { id, expect, proposal, voters, term, member, companions, ...later }
}

function parseProposal(value: unknown): Proposal | undefined {
  const { id, founders, confirmed } = Object(value)
  const valid = isGroupId(id) && isPeerList(founders) && founders.length > 0 && typeof confirmed === 'boolean'
  return valid ? { id, founders, confirmed } : undefined
}

function parseCompanions(value: unknown): Announcement['companions'] {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return undefined
  const entries = Object.entries(value)
  if (entries.length > MAX_COMPANIONS) return undefined
  const parsed: [string, CompanionAnnouncement][] = []
  for (const [name, companion] of entries) {
    const { voters, member, complete, applied } = Object(companion)
    if (!isPeerList(voters) || typeof member !== 'boolean' || typeof complete !== 'boolean' || !isIndex(applied))
      return undefined
    parsed.push([name, { voters, member, complete, applied }])
  }
  return Object.fromEntries(parsed)
}

/** Whether the value can be a group's list of voters. It may be empty. */
export function isPeerList(value: unknown): value is string[] {
  if (!Array.isArray(value) || value.length > MAX_MEMBERS || new Set(value).size < value.length) return false
  return value.every(
    (peer) =>
      typeof peer === 'string' && peer !== '' && peer.isWellFormed() && Buffer.byteLength(peer) <= MAX_PEER_BYTES
  )
}

function isGroupId(value: unknown): value is string {
  return typeof value === 'string' && GROUP_ID.test(value)
}

export function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
