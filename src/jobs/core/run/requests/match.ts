/** Chooses the stored call whose place a call with an unknown request takes. See "Changed requests" in `../README.md`. */

import type { RequestNote } from '../../../../../protocols/replicated-jobs/messages.ts'
import type { StoredRequest, StoredRequests } from './stored.ts'

/** A call whose request no earlier attempt has made. */
export interface ChangedRequest {
  readonly note: RequestNote
  readonly tools: readonly string[]
  /** Its caller has had the outcomes below this position. */
  readonly seen: number
  /** Its caller has another model call open. */
  readonly isParallel: boolean
  /** It is the reaction to the end of a wait, so no other item of a loop can have taken its turn. */
  readonly followsWait: boolean
  /** An earlier replay has found such a call to be new, although it had the question of a stored one, or only a similar one. */
  isKnownAsNew(hasSameQuestion: boolean): boolean
}

export interface Match {
  /**
   * `named`: the user's name identifies it. `probable`: the calls that follow must confirm it. `last`: nothing has followed
   * it. `unclear`: the call would repeat its effects, but may be another one.
   */
  readonly kind: 'named' | 'probable' | 'last' | 'unclear'
  readonly stored: StoredRequest
}

/** The share of its words that an edited text keeps is above this. */
const MIN_KEPT_WORDS = 0.5

/** Undefined if the call is new. */
export function matchRequest(request: ChangedRequest, all: StoredRequests, due: StoredRequest[]): Match | undefined {
  const { note } = request
  const named = note.name === undefined ? undefined : namesakeOf(note, all, due)
  const stored = named ?? closestOf(request, due)
  if (stored === undefined) return undefined
  if (stored === named && stored.note.kind !== note.kind)
    return stored.isActedOn ? { kind: 'unclear', stored } : undefined
  if (request.isKnownAsNew(hasQuestion(stored, note)) && !(stored === named && stored.wasUnclear)) return undefined
  const kind = stored === named ? 'named' : kindOf(request, stored, all, due)
  return kind && { kind, stored }
}

/** The error of an unclear match advises a name, so a new name stands for the call of that error. */
function namesakeOf(note: RequestNote, all: StoredRequests, due: StoredRequest[]): StoredRequest | undefined {
  const named = [...all.unclaimed].filter((stored) => stored.note.name === note.name)
  return (
    named.find((stored) => hasQuestion(stored, note)) ??
    due.find((stored) => stored.note.name === note.name || (stored.note.name === undefined && stored.wasUnclear))
  )
}

/** By its question, and then by its instructions and its age. */
function closestOf({ note, tools }: ChangedRequest, due: StoredRequest[]): StoredRequest | undefined {
  // An answer that nothing has used is kept only for a small edit, because no later call can confirm the match.
  const isKept = (stored: StoredRequest): boolean =>
    stored.follower !== undefined ||
    sharesTools(stored, tools) ||
    (hasQuestion(stored, note) && !stored.mayBeRejected && isEdited(stored, note))
  const candidates = due.filter((stored) => stored.note.name === undefined && isKept(stored))
  const twins = candidates.filter((stored) => hasQuestion(stored, note))
  const related = twins.length > 0 ? twins : candidates.filter((stored) => isRelated(stored, note))
  const closest = related.reduce<StoredRequest | undefined>(
    (best, stored) => (best === undefined || closeness(stored, note) > closeness(best, note) ? stored : best),
    undefined
  )
  return closest ?? candidates.find((stored) => sharesTools(stored, tools)) ?? candidates[0]
}

function kindOf(
  { note, tools, seen, isParallel, followsWait }: ChangedRequest,
  stored: StoredRequest,
  all: StoredRequests,
  due: StoredRequest[]
): Match['kind'] | undefined {
  const isAsClose = (other: StoredRequest): boolean =>
    other !== stored && hasQuestion(other, note) && closeness(other, note) >= closeness(stored, note)
  // The items of one loop may come in another order in a replay, and this one may not have begun before.
  const isItem = hasQuestion(stored, note) ? due.some(isAsClose) : isInSeries(stored, all)
  if (isItem && (isParallel || stored.overlaps || stored.follower === undefined)) return undefined
  if (stored.note.kind === note.kind) {
    if (stored.follower !== undefined && isRelated(stored, note)) return 'probable'
    if (hasQuestion(stored, note) || shareOf(stored.note.words, note.words) > MIN_KEPT_WORDS) return 'last'
  }
  const isInPlace = (!isItem || followsWait) && note.name === undefined && stored.start.details.seen <= seen
  const repeatsEffects = sharesTools(stored, tools) || (stored.hasCallbacks && stored.note.setup === note.setup)
  return isInPlace && repeatsEffects ? 'unclear' : undefined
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

export function sharesTools(stored: StoredRequest, tools: readonly string[]): boolean {
  return stored.tools.some((tool) => tools.includes(tool))
}

/** Whether one of the two questions has most words of the other. */
export function isRelated(stored: StoredRequest, note: RequestNote): boolean {
  return hasQuestion(stored, note) || shareOf(stored.note.words, note.words, Math.min) > MIN_KEPT_WORDS
}

/** Whether both the questions and the instructions have most of their words in common. */
export function isEdited(stored: StoredRequest, note: RequestNote): boolean {
  const isAsked = hasQuestion(stored, note) || shareOf(stored.note.words, note.words) > MIN_KEPT_WORDS
  return isAsked && closeness(stored, note) > 0
}

/** Of the instructions. It is 0 unless they have most of their words in common. */
function closeness({ note: stored }: StoredRequest, note: RequestNote): number {
  const share = stored.guidance === note.guidance ? 2 : shareOf(stored.instructions, note.instructions)
  return share > MIN_KEPT_WORDS ? share : 0
}

/** The lowest hashes are the same sample of both texts. A flat call has none, and so resembles every other. */
function shareOf(stored: RequestNote['words'], given: RequestNote['words'], whole = Math.max): number {
  if (stored === undefined || given === undefined || stored.length + given.length === 0) return 1
  return stored.filter((word) => given.includes(word)).length / Math.max(1, whole(stored.length, given.length))
}
