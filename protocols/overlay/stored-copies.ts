/** The membership entries that tell which node stores a gossip map, a rate limit or an agent's local state. */

import * as f from '../envelope/control/fields.ts'
import { MAX_HEADS, MAX_LABEL_BYTES, MAX_PEER_BYTES } from './constants.ts'
import type { CopySummary } from './messages.ts'

/** Both prefixes are followed by the item, such as the key of a map's or a limit's own entry. */
export const STORED_PREFIX = 'stored/'
export const ABSENT_PREFIX = 'absent/'

/** The item of an agent's local state is this prefix and the agent's name. */
export const AGENT_STATE_PREFIX = 'agent-state/'
/** The same for an agent that has used state in a consensus group. */
export const SHARED_STATE_PREFIX = 'shared-state/'
/** The agents that one node announces with each prefix. Its other entries must have room for all its agents. */
export const MAX_STORED_STATES = 1_000

/** The entry of a node whose data folder has had local state. Its value is the writer in the summaries of that state. */
export const STATE_WRITER_KEY = 'state-writer'

/** How long members remember a stored copy after its node has left or failed, at most, in ms. */
export const MAX_ABSENCE_MS = 7 * 86_400_000

/** The absent nodes that members remember for one item. */
export const MAX_HOLDERS = 8

export const SUMMARY = f.map({ floor: f.count, size: f.count, heads: f.list(f.tuple(f.count, f.count), MAX_HEADS) })

const STORED = f.map({
  /** How long the copy matters after its node has left or failed, in ms. Default `MAX_ABSENCE_MS`. */
  keep: f.optional(f.integer(0, MAX_ABSENCE_MS)),
  /** The time after which the copy is of no use in any case, in ms since the Unix epoch. */
  until: f.optional(f.count),
  /** The time up to which the copy has all changes. It is absent while the node keeps the copy up to date. */
  asOf: f.optional(f.count),
  /** What the copy of a map has at least. Copies of maps are compared by it, and not by `asOf`. */
  summary: f.optional(SUMMARY)
})

export const COPY_HOLDER = f.map({
  peer: f.name(MAX_PEER_BYTES),
  name: f.text(MAX_LABEL_BYTES),
  until: f.count,
  asOf: f.count,
  summary: f.optional(SUMMARY)
})

export const ABSENT = f.list(COPY_HOLDER, MAX_HOLDERS)

export type StoredEntry = f.Infer<typeof STORED>
/** A node that stores an item. Its copy has the changes up to `asOf` and matters until `until`, in ms since the Unix epoch. */
export type CopyHolder = f.Infer<typeof COPY_HOLDER>

/** These return undefined for an invalid entry. */
export const readStoredEntry = f.lenient(STORED).decode
export const readAbsentEntry = f.lenient(ABSENT).decode

/** Positive if the first copy is the larger one. A copy that includes another is never the smaller one. */
export function compareSummaries(a: CopySummary | undefined, b: CopySummary | undefined): number {
  return (a?.floor ?? 0) - (b?.floor ?? 0) || (a?.size ?? 0) - (b?.size ?? 0)
}
