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
  /** The `seen` of the call that began its group. A group of parallel calls lasts while any of them is open. */
  readonly groupSeen?: number | undefined
  /** It was stored after the handler's last request for a retry. */
  readonly isNew: boolean
  /** The call has failed before, and a retry has run it again. */
  readonly isRepeat: boolean
  /** Calls at one stage are the same point of parallel branches, so neither repeats the other. See `ScopeHistory`. */
  readonly stage?: string | undefined
  /** It is a sleep, or a wait that has timed out. */
  readonly isTimer?: boolean
  /** Its caller has stopped it, and may have kept its partial output. */
  readonly isStopped?: boolean
  /** Identifies a child's agent, type and data. */
  readonly digest?: string | undefined
}

export interface RetryRequest {
  /** The positions of the errors that the caller has thrown or wrapped. */
  readonly thrown: ReadonlySet<number>
  /** The highest `seen` of the steps that the caller has given up waiting for. They count as new errors. */
  readonly givenUp: number
  /** The caller has reached its time limit, and has not asked for the retry itself. */
  readonly hasTimedOut: boolean
  /** The caller has waited for all its calls and thrown an error of its own, as after `Promise.allSettled()`. */
  readonly hasCollected: boolean
  /** The positions below this one came before a wait. */
  readonly finalBelow: number
  readonly isPostponed: boolean
}

export interface RetryPlan {
  /** The positions of the errors and races that no longer count. */
  readonly retried: number[]
  /** The errors among them that follow none of the others, so the next attempt is certain to make their calls. */
  readonly wanted: number[]
  /** An error that runs again, and a call that followed it and stands. */
  readonly conflict: { readonly step: string; readonly later: string } | undefined
  /** Set if the retry will change nothing: an error that stays only because a later call seems to have repeated it. */
  readonly hidden: string | undefined
  /** Likewise, an error that stays only because a wait has followed it. */
  readonly final?: string
}

/**
 * A retry runs the failed calls again, except those that the caller has moved past. It has moved past an error that it
 * has not thrown if
 * - a repeat of the call has followed and succeeded, as in a retry loop, or
 * - a later call has failed, so that this is not the error that ended the attempt.
 *
 * A caller that collects its errors, or that tries one provider after another, looks like the second case. That case
 * therefore lapses once retries stop making progress, and such a job still recovers.
 *
 * A stopped call and what came before a wait are final, unless the caller throws them. So that a handler which polls and sleeps does not
 * postpone forever, a repeated postponement still runs an error that only timers have followed.
 *
 * After a time limit, exactly the errors that no success has followed run again. Replaying a loop of errors and delays
 * would reach that limit again.
 */
export function planRetry(calls: readonly SeenCall[], request: RetryRequest): RetryPlan {
  const { thrown, givenUp, hasTimedOut, hasCollected, finalBelow, isPostponed } = request
  const isUnchanged = !calls.some(({ isNew }) => isNew)
  const isStuck = givenUp === 0 && isUnchanged
  const successes = calls.filter(({ kind }) => kind === 'value' || (kind === 'open' && !(hasTimedOut && isStuck)))
  const isRepeated = repeatedBy(successes)
  const lastEffect = successes.reduce((last, { position, isTimer }) => (isTimer ? last : Math.max(last, position)), 0)
  const firstOpen = isPostponed && isStuck ? Math.min(finalBelow, lastEffect) : finalBelow
  const mayRun = (call: SeenCall): boolean =>
    thrown.has(call.position) || (call.position >= firstOpen && !call.isStopped && !isRepeated(call))
  const errors = calls.filter((call) => call.kind === 'error' && mayRun(call))
  const seenBySuccess = highestSeen(successes)
  // Under a limiter the items of one group follow each other, although none depends on another.
  const seenByError = errors.reduce(
    (highest, { seen, groupSeen = seen }) => Math.max(highest, hasCollected ? groupSeen : seen),
    givenUp
  )
  const firstThrown = thrown.size === 0 ? 0 : lowest(thrown)
  const hasNewError = givenUp > 0 || errors.some(({ isNew }) => isNew)
  const hasFailedAgain = errors.some(({ isNew, isRepeat }) => isNew && isRepeat)

  const runsAgain = ({ position }: SeenCall): boolean => {
    const hasSuccessor = position < seenBySuccess
    if (hasTimedOut) return !hasSuccessor
    // If the thrown error is known, a success after another one is that one's fallback.
    const isPassed = position < seenByError || (thrown.size > 0 && hasSuccessor)
    if (thrown.has(position) || !isPassed) return true
    return hasNewError ? hasFailedAgain && !hasSuccessor : position >= firstThrown
  }
  const retried = errors.filter(runsAgain)
  const first = lowest(retried.map(({ position }) => position))
  // A race keeps its winner, unless the caller asks for one attempt after another without getting further, although
  // each failed call has run again and none has ended the attempt.
  const reopensRaces = isStuck && !hasTimedOut && thrown.size === 0 && retried.every(({ isRepeat }) => isRepeat)
  const races = calls.filter(
    ({ kind, seen, position }) => kind === 'race' && ((reopensRaces && position >= finalBelow) || seen > first)
  )
  const isFinal = (call: SeenCall): boolean => call.kind === 'error' && call.position < firstOpen && !isRepeated(call)
  const final = isStuck && errors.length === 0 ? calls.findLast(isFinal) : undefined
  const later = successes.find(({ kind, seen }) => kind === 'value' && seen > first)
  return {
    retried: [...retried, ...races].map(({ position }) => position),
    wanted: retried.filter(({ seen }) => seen <= first).map(({ position }) => position),
    ...(final && { final: final.name }),
    conflict: later && { step: retried.find(({ position }) => position === first)!.name, later: later.name },
    hidden:
      isUnchanged && errors.length === 0
        ? calls.find(({ kind, position, isStopped }) => kind === 'error' && position >= firstOpen && !isStopped)?.name
        : undefined
  }
}

/** A repeat has the name of the failed call or the data of the failed child, follows it, and is at another stage. */
function repeatedBy(successes: readonly SeenCall[]): (error: SeenCall) => boolean {
  const identitiesOf = ({ name, digest }: SeenCall): string[] => [`name ${seriesOf(name)}`, ...(digest ? [digest] : [])]
  const isOtherStage = (a: SeenCall, b: SeenCall): boolean => a.stage === undefined || a.stage !== b.stage
  // The latest successes at two stages are enough, because an error has only one.
  const latest = new Map<string, SeenCall[]>()
  for (const success of successes.toSorted((a, b) => b.seen - a.seen)) {
    for (const identity of identitiesOf(success)) {
      const kept = latest.get(identity)
      if (kept === undefined) latest.set(identity, [success])
      else if (kept.length === 1 && isOtherStage(kept[0]!, success)) kept.push(success)
    }
  }
  return (error) =>
    identitiesOf(error)
      .flatMap((identity) => latest.get(identity) ?? [])
      .some((success) => success.seen > error.position && isOtherStage(success, error))
}

/** An HTTP worker numbers its calls itself, so the number is read from the name. */
export function seriesOf(name: string): string {
  return name.replace(/#\d+$/, '')
}

function highestSeen(calls: readonly SeenCall[]): number {
  return calls.reduce((highest, { seen }) => Math.max(highest, seen), 0)
}

function lowest(positions: Iterable<number>): number {
  return Iterator.from(positions).reduce((low, position) => Math.min(low, position), Number.POSITIVE_INFINITY)
}
