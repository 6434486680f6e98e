/**
 * Computes the result and the effects of a job that is left alone, from the rules in docs/job-reference.md. Timing decides which
 * branch wins a race or rejects first, and how a wait ends, so the caller supplies those.
 */

import {
  BUSY,
  type Expression,
  fails,
  isWithin,
  iteration,
  type JobData,
  type Place,
  TIMED_OUT,
  within
} from './program.ts'

export interface Prediction {
  readonly result: unknown
  /** How often the job ends as failed, and needs `jobs.retry()`. */
  readonly retries: number
  /** The number of calls of each paid step, by path. */
  readonly calls: ReadonlyMap<string, number>
  /** The branches that the handler does not wait for. Timing decides how far they get. */
  readonly background: readonly string[]
}

/** What timing has decided, by path. */
export interface Timing {
  branchOf(path: string): number | undefined
  /** Whether this branch has ended any attempt of its job. */
  hasVerdict(path: string): boolean
  endOfWait(path: string): unknown
}

/** Undefined if timing decides which failed calls a retry runs again. */
export function predict(data: JobData, timing: Timing): Prediction | undefined {
  try {
    return new Reference(timing).predict(data)
  } catch (error) {
    if (error === UNPREDICTABLE) return undefined
    throw error
  }
}

const UNPREDICTABLE = new Error('The outcome depends on timing.')

/** An error, or a verdict. */
class Failure {
  readonly label: string
  isBusy = false
  /** It fails the job without an automatic retry. */
  isFinal = false
  verdict: string | undefined
  /** The paths of the calls that have rejected with this error or one of its causes. */
  readonly calls: string[]

  constructor(label: string, causes: readonly Failure[] = []) {
    this.label = label
    this.calls = causes.flatMap(({ calls }) => calls)
  }
}

interface Outcome {
  readonly value?: unknown
  readonly failure?: Failure
  /** Prepares the nested calls, or the child, for another run. */
  readonly onRetry?: () => void
}

/** A call that the handler has waited for in this attempt. */
interface Call {
  readonly path: string
  readonly name: string
  readonly isOuter: boolean
  readonly isParallel: boolean
  /** It was not replayed. */
  readonly isNew: boolean
  readonly outcome: Outcome
  /** The calls whose outcomes its branch had when it began. */
  readonly after: ReadonlySet<Call>
}

/** One run of a handler, or of the function of an outer step. */
interface Scope {
  readonly path: string
  readonly calls: Call[]
  hasBackground: boolean
}

interface Branch {
  readonly scope: Scope
  readonly seen: Set<Call>
  readonly isParallel: boolean
}

type Of<Kind> = Extract<Expression, { kind: Kind }>
type CallExpression = Of<'step' | 'outer' | 'child' | 'wait'>

class Reference {
  readonly #timing: Timing
  /** In the order in which they were stored. */
  readonly #stored = new Map<string, Outcome>()
  readonly #waits = new Set<string>()
  readonly #retried = new Set<string>()
  readonly #visited = new Set<string>()
  readonly #calls = new Map<string, number>()
  /** The retries that each outer step has used since its caller last got its error. */
  readonly #usedRetries = new Map<string, number>()
  readonly #background: string[] = []

  constructor(timing: Timing) {
    this.#timing = timing
  }

  predict(data: JobData): Prediction {
    for (let retries = 0; ; retries++) {
      const { value, onRetry } = this.#job(data)
      if (onRetry === undefined || data.program.undoes)
        return { result: value, retries, calls: this.#calls, background: this.#background }
      onRetry()
    }
  }

  #job({ program, ...place }: JobData): Outcome {
    for (;;) {
      const outcome = this.#run(program.body, place)
      const { failure, onRetry } = outcome
      if (failure === undefined) return outcome
      if (failure.verdict !== 'postpone' && (failure.isFinal || program.maxRetries === 0))
        return { ...outcome, failure: Object.assign(new Failure('child'), { isFinal: true }) }
      onRetry!()
    }
  }

  #run(body: Expression, place: Place): Outcome {
    const scope: Scope = { path: place.path, calls: [], hasBackground: false }
    const outcome = settle(() => this.#evaluate(body, place, { scope, seen: new Set(), isParallel: false }))
    const { failure } = outcome
    return failure === undefined ? outcome : { failure, onRetry: () => this.#retry(scope, [...failure.calls]) }
  }

  #retry(scope: Scope, thrown: readonly string[]): void {
    const isThrown = ({ path }: Call): boolean => thrown.includes(path)
    const isRepeated = (call: Call): boolean => {
      const repeats = scope.calls.filter(
        (later) => later.after.has(call) && later.name === call.name && !hasFailed(later)
      )
      // If a shorter branch ends last, the call that follows it is at this call's stage, and is no repeat.
      if (repeats.length === 1 && call.isParallel && call.after.values().some(({ isParallel }) => isParallel))
        throw UNPREDICTABLE
      return repeats.length > 0
    }
    const calls = scope.calls.filter((call) => !hasFailed(call) || isThrown(call) || !isRepeated(call))
    const retried = calls.filter(
      (call) => isThrown(call) || (hasFailed(call) && this.#runsAgain(call, { ...scope, calls }))
    )
    for (const { path, outcome } of retried) {
      this.#stored.delete(path)
      if (outcome.failure!.verdict === undefined) this.#retried.add(path)
      outcome.onRetry?.()
    }
  }

  /** Whether a wait of the caller, or of one of its outer steps, has ended since the call. */
  #precedesWait(call: Call, caller: string): boolean {
    const paths = [...this.#stored.keys()]
    const isOwn = (path: string): boolean => isWithin(path, caller) && !path.includes('.job.', caller.length)
    return paths.slice(paths.indexOf(call.path)).some((path) => this.#waits.has(path) && isOwn(path))
  }

  #runsAgain(call: Call, { path, calls, hasBackground }: Scope): boolean {
    if (!call.isParallel && this.#precedesWait(call, path)) return false
    const later = calls.filter(({ after }) => after.has(call))
    const succeeded = later.filter((call) => !hasFailed(call))
    const newFailures = calls.filter((call) => call.isNew && hasFailed(call))
    const mayHaveFailedAgain =
      newFailures.some(({ path }) => this.#retried.has(path)) || (hasBackground && this.#retried.size > 0)
    const isMovedPast = newFailures.length > 0 && succeeded.length < later.length
    if (isMovedPast && (succeeded.length > 0 || !mayHaveFailedAgain)) return false
    if (call.isParallel || hasBackground || later.some(({ isOuter }) => isOuter)) throw UNPREDICTABLE
    return true
  }

  #evaluate(expression: Expression, place: Place, branch: Branch, caught?: Failure): unknown {
    const inner = (item: Expression, member: string | number, error = caught) =>
      this.#evaluate(item, within(place, member), branch, error)
    switch (expression.kind) {
      case 'step':
      case 'outer':
      case 'child':
      case 'wait':
        return this.#call(expression, place, branch)
      case 'constant':
        return expression.value
      case 'timer':
        return 'late'
      case 'delayed':
      case 'limited':
        return this.#evaluate(expression.body, place, branch, caught)
      case 'sequence':
        return expression.items.map((item, index) => inner(item, index))
      case 'all':
        return this.#all(expression, place, branch)
      case 'allSettled':
        return this.#allSettled(expression, place, branch)
      case 'race': {
        const winner = this.#timing.branchOf(place.path) ?? 0
        this.#abandon(expression.items, winner, place, branch)
        return [inner(expression.items[winner]!, winner), inner(expression.next[winner]!, `next${winner}`)]
      }
      case 'catch': {
        const { value, failure } = settle(() => inner(expression.body, 'body'))
        if (failure === undefined) return value
        if (failure.verdict !== undefined) throw failure
        const block = failure.isBusy ? 'busy' : 'other'
        return { caught: failure.label, value: inner(expression[block], block, failure) }
      }
      case 'loop':
        return this.#loop(expression, place, branch)
      case 'throw':
        throw expression.error === 'caught'
          ? caught
          : new Failure(place.path, expression.error === 'wrapped' ? [caught!] : [])
      case 'end':
        if (branch.isParallel) throw UNPREDICTABLE
        throw Object.assign(new Failure(place.path), {
          verdict: expression.verdict,
          isFinal: expression.verdict === 'term'
        })
      case 'once':
        if (this.#visited.has(place.path)) return 'ready'
        this.#visited.add(place.path)
        return inner(expression.body, 'body')
    }
  }

  #call(expression: CallExpression, place: Place, { scope, seen, isParallel }: Branch): unknown {
    const { path } = place
    const isNew = !this.#stored.has(path)
    const outcome = this.#stored.get(path) ?? this.#perform(expression, place)
    const { failure } = outcome
    if (isNew && failure !== undefined) {
      // The call may have failed in an earlier attempt, in the background.
      if (this.#background.some((branch) => isWithin(path, branch))) throw UNPREDICTABLE
      if (failure.verdict !== undefined && isParallel) throw UNPREDICTABLE
      failure.calls.push(path)
    }
    const call = { path, name: expression.name, isOuter: expression.kind === 'outer', isParallel, isNew, outcome }
    scope.calls.push({ ...call, after: new Set(seen) })
    seen.add(scope.calls.at(-1)!)
    this.#stored.set(path, outcome)
    if (expression.kind === 'wait') this.#waits.add(path)
    if (failure !== undefined) throw failure
    return outcome.value
  }

  #perform(expression: CallExpression, place: Place): Outcome {
    if (expression.kind === 'wait') return { value: this.#timing.endOfWait(place.path) }
    if (expression.kind === 'outer') return this.#outer(expression, place)
    if (expression.kind === 'child') return this.#job({ ...within(place, 'job'), program: expression.program })
    for (let left = expression.retries ?? 0; left >= 0; left--) {
      const earlier = this.#calls.get(place.path) ?? 0
      this.#calls.set(place.path, earlier + 1)
      if (!fails(expression, place, earlier)) return { value: place.path }
    }
    if (expression.timeout !== undefined) return { failure: new Failure(TIMED_OUT) }
    return { failure: Object.assign(new Failure(place.path), { isBusy: expression.status === BUSY }) }
  }

  /** An outer step retries its function as a job retries its handler. */
  #outer({ body, retries = 0 }: Of<'outer'>, place: Place): Outcome {
    for (;;) {
      const outcome = this.#run(body, within(place, 'body'))
      const { failure, onRetry } = outcome
      if (failure === undefined || failure.verdict !== undefined) return outcome
      const used = this.#usedRetries.get(place.path) ?? 0
      const isLast = failure.isFinal || used === retries
      this.#usedRetries.set(place.path, isLast ? 0 : used + 1)
      if (isLast) return outcome
      onRetry!()
    }
  }

  #all({ items }: Of<'all'>, place: Place, branch: Branch): unknown {
    const first = this.#timing.branchOf(place.path) ?? 0
    const values: unknown[] = []
    const forks = items.map(() => fork(branch))
    for (const index of new Set([first, ...items.keys()])) {
      const { value, failure } = settle(() => this.#evaluate(items[index]!, within(place, index), forks[index]!))
      values[index] = value
      if (failure === undefined) continue
      // The supplied branch is the last one that rejected, and says nothing about this attempt.
      if (index !== first && this.#timing.branchOf(place.path) !== undefined) throw UNPREDICTABLE
      this.#abandon(items, index, place, branch)
      join(branch, [forks[index]!])
      throw failure
    }
    join(branch, forks)
    return values
  }

  #allSettled({ items, throws }: Of<'allSettled'>, place: Place, branch: Branch): unknown {
    const forks = items.map(() => fork(branch))
    const outcomes = items.map((item, index) => settle(() => this.#evaluate(item, within(place, index), forks[index]!)))
    const failures = outcomes.flatMap(({ failure }) => failure ?? [])
    join(branch, forks)
    if (throws && failures.length > 0) throw new Failure(failures.map(({ label }) => label).join(), failures)
    return outcomes.map(({ value, failure }) => (failure === undefined ? value : { caught: failure.label }))
  }

  #loop({ tries, body }: Of<'loop'>, place: Place, branch: Branch): unknown {
    const caught: string[] = []
    for (;;) {
      const { value, failure } = settle(() => this.#evaluate(body, iteration(place, caught.length), branch))
      if (failure === undefined) return { caught, value }
      if (failure.verdict !== undefined || caught.push(failure.label) === tries) throw failure
    }
  }

  #abandon(items: readonly Expression[], except: number, place: Place, { scope }: Branch): void {
    const others = items.flatMap((_, index) => (index === except ? [] : within(place, index).path))
    // Timing decides how far the other branches had come when one of them ended an attempt.
    if (others.some((path) => this.#timing.hasVerdict(path))) throw UNPREDICTABLE
    this.#background.push(...others)
    scope.hasBackground = true
  }
}

/** An outer step whose function gives a verdict has no outcome. */
function hasFailed({ outcome: { failure } }: Call): boolean {
  return failure !== undefined && failure.verdict === undefined
}

function settle(evaluate: () => unknown): Outcome {
  try {
    return { value: evaluate() }
  } catch (error) {
    if (error instanceof Failure) return { failure: error }
    throw error
  }
}

function fork({ scope, seen }: Branch): Branch {
  return { scope, seen: new Set(seen), isParallel: true }
}

function join({ seen }: Branch, forks: readonly Branch[]): void {
  for (const call of forks.flatMap((branch) => [...branch.seen])) seen.add(call)
}
