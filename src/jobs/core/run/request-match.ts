/** Chooses the stored call whose place a call with an unknown request takes. See "Changed requests" in `README.md`. */

import type { RequestNote } from '../../../../protocols/replicated-jobs/messages.ts'
import type { StoredRequest, StoredRequests } from './stored-requests.ts'

/** A call whose request no earlier attempt has made. */
export interface ChangedRequest {
  readonly note: RequestNote
  readonly tools: readonly string[]
  /** Its caller has had the outcomes below this position. */
  readonly seen: number
  /** Its caller has another model call open. */
  readonly isParallel: boolean
  /** An earlier replay has found such a call to be new, although it had the question of a stored one, or only a similar one. */
  isKnownAsNew(hasSameQuestion: boolean): boolean
}

export interface Match {
  /**
   * `named`: the user's name identifies it. `probable`: the calls that follow must confirm it. `last`: nothing has followed
   * it. `unclear`: the call would repeat its tools, but may be another one.
   */
  readonly kind: 'named' | 'probable' | 'last' | 'unclear'
  readonly stored: StoredRequest
}

/** The share of its words that an edited text keeps is above this. */
const MIN_KEPT_WORDS = 0.5

/** Undefined if the call is new. */
export function matchRequest(request: ChangedRequest, all: StoredRequests, due: StoredRequest[]): Match | undefined {
  const { note, tools, seen, isParallel } = request
  const isEligible = (stored: StoredRequest): boolean => !request.isKnownAsNew(hasQuestion(stored, note))
  const named = note.name === undefined ? [] : [...all.unclaimed].filter((stored) => hasName(stored, note))
  const byName = named.find((stored) => hasQuestion(stored, note)) ?? named.find((stored) => due.includes(stored))
  if (byName !== undefined) return isEligible(byName) ? { kind: 'named', stored: byName } : undefined

  const sharesTools = (stored: StoredRequest): boolean => stored.tools.some((tool) => tools.includes(tool))
  // An answer that nothing has used is kept only for a small edit, because no later call can confirm the match.
  const isEdited = (stored: StoredRequest): boolean =>
    hasQuestion(stored, note) && !stored.mayBeRejected && isSimilar(stored.note.instructions, note.instructions)
  const candidates = due.filter(
    (one) => one.note.name === undefined && (one.follower !== undefined || sharesTools(one) || isEdited(one))
  )
  const twins = candidates.filter((stored) => hasQuestion(stored, note))
  const stored =
    twins[0] ?? candidates.find((one) => isSimilar(one.note.words, note.words)) ?? candidates.find(sharesTools)
  if (stored === undefined || !isEligible(stored)) return undefined
  // The items of one loop may come in another order in a replay, and this one may not have begun before.
  const isItem = twins.length === 0 ? isInSeries(stored, all) : twins.length > 1
  if (isItem && (isParallel || stored.overlaps || stored.follower === undefined)) return undefined
  if (stored.note.kind === note.kind && (twins.length > 0 || isSimilar(stored.note.words, note.words)))
    return { kind: stored.follower === undefined ? 'last' : 'probable', stored }
  const isInPlace = !isItem && note.name === undefined && stored.start.details.seen <= seen
  return isInPlace && sharesTools(stored) ? { kind: 'unclear', stored } : undefined
}

/** Whether other calls differ from it only in their questions, and are not known to have changed. */
export function isInSeries(stored: StoredRequest, all: StoredRequests): boolean {
  return all.byKey
    .values()
    .some((other) => other !== stored && !other.hasChanged && other.note.setup === stored.note.setup)
}

export function hasQuestion(stored: StoredRequest, { question }: RequestNote): boolean {
  return stored.note.question === question
}

function hasName(stored: StoredRequest, { kind, name }: RequestNote): boolean {
  return stored.note.kind === kind && stored.note.name === name
}

/** The lowest hashes are the same sample of both texts. A flat call has none. */
function isSimilar(stored: RequestNote['words'], given: RequestNote['words']): boolean {
  if (stored === undefined || given === undefined) return true
  const count = Math.max(stored.length, given.length)
  const kept = stored.filter((word) => given.includes(word))
  return count === 0 || kept.length > MIN_KEPT_WORDS * count
}
