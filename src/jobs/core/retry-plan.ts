/** Decides which stored errors a retry runs again. */

/** A call of a handler or an outer step, as that caller has seen it. */
export interface SeenCall {
  /** An `open` call has no outcome yet. A `race` began while others were open. */
  readonly kind: 'value' | 'error' | 'open' | 'race'
  /** Such as `outer/ask#2`. */
  readonly name: string
  /** Its position among the job's steps. */
  readonly position: number
  /** The call *follows* the positions below this one, because its caller had those outcomes when it began. */
  readonly seen: number
  /** It was stored after the handler's last request for a retry. */
  readonly isNew: boolean
  /** The call has failed before, and a retry has run it again. */
  readonly isRepeat: boolean
}

export interface RetryRequest {
  /** The positions of the errors that the caller has thrown or wrapped. */
  readonly thrown: ReadonlySet<number>
  /** The highest `seen` of the steps that the caller has given up waiting for. They count as new errors. */
  readonly givenUp: number
}

export interface RetryPlan {
  /** The positions of the errors and races that no longer count. */
  readonly retried: number[]
  /** The errors among them that follow none of the others, so the next attempt is certain to make their calls. */
  readonly wanted: number[]
  /** An error that runs again, and a call that followed it and stands. */
  readonly conflict: { readonly step: string; readonly later: string } | undefined
}

/**
 * A retry runs the failed calls again, except those that the caller has moved past. It has moved past an error that it
 * has not thrown if
 * - a call with the same name has followed and succeeded, as in a retry loop, or
 * - a later call has failed, so that this is not the error that ended the attempt.
 *
 * A caller that collects its errors, or that tries one provider after another, looks like the second case. That case
 * therefore lapses once retries stop making progress, and such a job still recovers.
 */
export function planRetry(calls: readonly SeenCall[], { thrown, givenUp }: RetryRequest): RetryPlan {
  const successes = calls.filter(({ kind }) => kind === 'value' || kind === 'open')
  const seenByName = new Map<string, number>()
  for (const { name, seen } of successes)
    seenByName.set(seriesOf(name), Math.max(seenByName.get(seriesOf(name)) ?? 0, seen))
  const isRepeated = ({ name, position }: SeenCall): boolean => (seenByName.get(seriesOf(name)) ?? 0) > position
  const errors = calls.filter((call) => call.kind === 'error' && (thrown.has(call.position) || !isRepeated(call)))
  const seenBySuccess = highestSeen(successes)
  const seenByError = Math.max(givenUp, highestSeen(errors))
  const firstThrown = thrown.size === 0 ? 0 : lowest(thrown)
  const hasNewError = givenUp > 0 || errors.some(({ isNew }) => isNew)
  const hasFailedAgain = errors.some(({ isNew, isRepeat }) => isNew && isRepeat)

  const runsAgain = ({ position }: SeenCall): boolean => {
    const hasSuccessor = position < seenBySuccess
    // If the thrown error is known, a success after another one is that one's fallback.
    const isPassed = position < seenByError || (thrown.size > 0 && hasSuccessor)
    if (thrown.has(position) || !isPassed) return true
    return hasNewError ? hasFailedAgain && !hasSuccessor : position >= firstThrown
  }
  const retried = errors.filter(runsAgain)
  const first = lowest(retried.map(({ position }) => position))
  // A race keeps its winner, unless the caller asks for one attempt after another without getting further.
  const isStuck = givenUp === 0 && !calls.some(({ isNew }) => isNew)
  const races = calls.filter(({ kind, seen }) => kind === 'race' && (isStuck || seen > first))
  const later = successes.find(({ kind, seen }) => kind === 'value' && seen > first)
  return {
    retried: [...retried, ...races].map(({ position }) => position),
    wanted: retried.filter(({ seen }) => seen <= first).map(({ position }) => position),
    conflict: later && { step: retried.find(({ position }) => position === first)!.name, later: later.name }
  }
}

/** An HTTP worker numbers its calls itself, so the number is read from the name. */
function seriesOf(name: string): string {
  return name.replace(/#\d+$/, '')
}

function highestSeen(calls: readonly SeenCall[]): number {
  return calls.reduce((highest, { seen }) => Math.max(highest, seen), 0)
}

function lowest(positions: Iterable<number>): number {
  return Iterator.from(positions).reduce((low, position) => Math.min(low, position), Number.POSITIVE_INFINITY)
}
