/**
 * Divides the voters' disk space. Shares are of a voter's capacity, which does not change as the groups' data grows. The
 * leader can therefore compare an old report with the current size of the data.
 */

import type { DiskReport } from '../../../../protocols/consensus/messages.ts'

/** The groups' data stays within this share. The rest is for second copies, garbage and the reserve. */
const LIVE_SHARE = 1 / 2
/** Other data lowers the limit only beyond this share, because the Raft logs keep growing and shrinking. */
const OTHER_DATA_SHARE = 1 / 16
/** No backlog may take the last of the limit, so that one group cannot block the other. */
const OTHER_GROUP_SHARE = 1 / 16
/** Beyond its allowance, a group has this share in reserve for the agents or topics that pin little. */
export const RESERVE_SHARE = OTHER_GROUP_SHARE / 2
/** A group always keeps this much finished data, so that results can be read. */
const MIN_KEPT_SHARE = 1 / 32

/** The bytes of one group, and those among them that may not be evicted. */
export interface Usage {
  readonly bytes: number
  readonly pinnedBytes: number
}

/** `live` is the voter's whole store, of which the groups account for `used`. */
export function limitOf(capacity: number, live: number, used: number): number {
  return Math.max(0, Math.floor(LIVE_SHARE * capacity - Math.max(0, live - used - OTHER_DATA_SHARE * capacity)))
}

/** The smallest disk of the majority with the most space. `reports` may cover fewer than all `voters`. */
export function decidingDisk(reports: readonly DiskReport[], voters: number): DiskReport | undefined {
  return reports.toSorted((a, b) => b.limit - a.limit)[Math.min(reports.length - 1, Math.floor(voters / 2))]
}

/** The most that a group may pin while the other groups pin `others`. */
export function allowance({ capacity, limit }: DiskReport, others: number): number {
  return limit - Math.max(others, OTHER_GROUP_SHARE * capacity)
}

/** How many of its evictable bytes a group may keep. Each gets half of the room, and what the other does not need. */
export function keptBytes({ capacity, limit }: DiskReport, own: Usage, others: Usage): number {
  const room = limit - own.pinnedBytes
  return Math.max(MIN_KEPT_SHARE * capacity, (room - others.pinnedBytes) / 2, room - others.bytes)
}
