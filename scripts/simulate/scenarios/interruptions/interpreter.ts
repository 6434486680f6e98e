/** Runs a program as one attempt of a job. */

import { Limiter } from './limiter.ts'
import {
  announcementOf,
  BUSY,
  type Expression,
  isWithin,
  iteration,
  type JobData,
  namesOf,
  type PaidStep,
  PERMITS,
  type Place,
  type Race,
  type StepOptions,
  TIMED_OUT,
  tokensOf,
  type Undo,
  type Verdict,
  type Wait,
  within
} from './program.ts'
import { errorOf, hasBusyClass } from './service-errors.ts'

export interface Call extends Place {
  readonly kind: 'step' | 'outer' | 'child' | 'wait'
  readonly name: string
  readonly isKnownByData?: boolean
}

export interface Notification {
  readonly name: string
  readonly data: unknown
}

export type Ending = 'return' | 'throw' | Verdict

export interface StepCallOptions extends StepOptions {
  readonly undo?: ((value: unknown, idempotencyKey: string) => Promise<void>) | undefined
}

/** What a handler gets from its `ctx`, or an HTTP worker from the worker protocol. */
export interface Runtime {
  step(call: Call, work: (idempotencyKey: string) => Promise<unknown>, options: StepCallOptions): Promise<unknown>
  /** Returns the very promise of `ctx`, which watches how it is used. It resolves with a notification or nothing. */
  wait?(
    name: string,
    names: readonly string[],
    ms: number | undefined,
    path: string,
    signal?: AbortSignal
  ): Promise<Notification | void>
  race?<T>(rivals: Promise<T>[]): Promise<T>
  /** A race between the calls at these paths is over. A worker outside a node has to give up the losing waits. */
  decided?(rivals: readonly string[]): void
  child(call: Call, data: JobData): Promise<unknown>
  progress(call: Call, token: string): void
  end(verdict: Verdict): void
  sleep(ms: number): Promise<void>
  /** Runs `work` under the limiter that the worker's jobs share. */
  limit(work: () => Promise<unknown>): Promise<unknown>
}

/** The world outside the handler: the paid service, and optionally a record of what the handler sees. */
export interface Observer {
  /** Has the step's effect, and returns whether the step fails. */
  pay(step: PaidStep, place: Place, idempotencyKey: string): boolean | Promise<boolean>
  isFirstVisit(path: string): boolean
  /** How long a plain delay takes this time. */
  delayOf?(path: string, maxMs: number): number
  /** `instanceof` has given the wrong answer for the error of the step at `path`. */
  misjudged?(path: string): void
  called?(call: Call): void
  /** A paid call returns its value. */
  returned?(call: Call): void
  /** A paid call returns after its timeout. Its value is its idempotency key. */
  returnedLate?(call: Call, key: string): void
  /** A paid call throws, or is about to time out. */
  failed?(call: Call): void
  /** The function of an outer step begins, and throws. */
  entered?(call: Call): void
  threw?(call: Call, error: unknown, hasRetries: boolean): void
  settled?(call: Call, outcome: PromiseSettledResult<unknown>): void
  /**
   * A branch has won a race, or was the first to reject. `isFinal` means that not even a retry may change that. The win
   * of a plain timer is stored with the call that follows it, whose path is `storedWith`.
   */
  decided?(path: string, branch: number, isFinal: boolean, storedWith?: string): void
  /** A verdict has the `path` of its expression. */
  ended?(how: Ending, path?: string): void
  /** `rivals` has the paths of the calls in its race. */
  waits?(wait: Wait, place: Place, rivals: readonly string[]): void
  /** Has the effect of an `undo`, and returns whether it fails. */
  undo?(path: string, value: unknown, idempotencyKey: string): boolean
  undone?(path: string): void
}

/** Unwinds the handler after a verdict. No `catch` of a program stops it. */
const ENDED = new Error('The handler has ended the attempt.')

/** How long after its timeout a late call goes on. */
const LATE_MS = 5
/** The value of a plain timer. */
const LATE = 'late'

/** The fields that a program reads. */
export type Caught = Error & {
  readonly code?: string
  readonly status?: number
  readonly child?: { readonly id: string }
}

type Of<Kind> = Extract<Expression, { kind: Kind }>

interface Contender {
  readonly winner: number
  readonly outcome: PromiseSettledResult<unknown>
  readonly wait?: Call
}

export class Interpreter {
  readonly #runtime: Runtime
  readonly #observer: Observer
  /** The outer steps with retries whose function has thrown. */
  readonly #failedOuters = new Set<string>()
  readonly #limiter = new Limiter(PERMITS.job)
  /** Returns the permit of the call at each path. */
  readonly #releases = new Map<string, () => void>()
  #isOver = false
  #hasSeenError = false

  constructor(runtime: Runtime, observer: Observer) {
    this.#runtime = runtime
    this.#observer = observer
  }

  /** Resolves with undefined after a verdict. */
  async run({ program, path, round }: JobData): Promise<unknown> {
    try {
      const result = await this.#evaluate(program.body, { path, round })
      this.#finish('return')
      return result
    } catch (error) {
      if (this.#isOver) return undefined
      this.#finish('throw')
      throw error
    }
  }

  #finish(how: Ending, path?: string): void {
    if (!this.#isOver) this.#observer.ended?.(how, path)
    this.#isOver = true
  }

  async #evaluate(expression: Expression, place: Place, caught?: unknown): Promise<unknown> {
    const inner = (item: Expression, member: string | number) => this.#evaluate(item, within(place, member), caught)
    switch (expression.kind) {
      case 'step':
      case 'outer':
      case 'child':
      case 'wait':
        return this.#call(expression, place)
      case 'constant':
        return expression.value
      case 'timer':
        return this.#runtime.sleep(expression.ms).then(() => LATE)
      case 'delayed':
        await this.#delay(place, expression.maxMs)
        return this.#evaluate(expression.body, place, caught)
      case 'limited':
        return this.#limited(expression, place)
      case 'sequence': {
        const values: unknown[] = []
        for (const [index, item] of expression.items.entries()) values.push(await inner(item, index))
        return values
      }
      case 'all':
        return this.#all(expression.items.map(inner), place)
      case 'allSettled':
        return this.#allSettled(expression.items.map(inner), expression.throws)
      case 'race':
        return this.#race(expression, place)
      case 'catch':
        return inner(expression.body, 'body').catch(async (error: Caught) => {
          if (error === ENDED) throw error
          const branch = this.#isBusy(expression, error) ? 'busy' : 'other'
          return {
            caught: labelOf(error),
            value: await this.#evaluate(expression[branch], within(place, branch), error)
          }
        })
      case 'loop':
        return this.#loop(expression, place)
      case 'throw': {
        if (expression.error === 'caught') throw caught
        const options = expression.error === 'wrapped' ? { cause: caught } : {}
        throw Object.assign(new Error(place.path, options), { name: 'HandlerError' })
      }
      case 'end':
        if (this.#isOver) throw ENDED
        this.#finish(expression.verdict, place.path)
        this.#runtime.end(expression.verdict)
        throw ENDED
      case 'once':
        return this.#observer.isFirstVisit(place.path) ? inner(expression.body, 'body') : 'ready'
    }
  }

  /** A refused call stops its branch without settling, and must not keep its permit. */
  async #limited({ scope, body }: Of<'limited'>, place: Place): Promise<unknown> {
    let result: Promise<unknown> | undefined
    const work = () =>
      new Promise<void>((release, reject) => {
        this.#releases.set(place.path, release)
        result = this.#evaluate(body, place)
        result.then(() => release(), reject)
      })
    await (scope === 'job' ? this.#limiter.run(work) : this.#runtime.limit(work))
    return result
  }

  async #delay({ path }: Place, maxMs: number): Promise<void> {
    const ms = this.#observer.delayOf!(path, maxMs)
    if (ms > 0) await this.#runtime.sleep(ms)
  }

  #isBusy({ byClass }: Of<'catch'>, error: Caught): boolean {
    const isBusy = error.status === BUSY && error.child === undefined
    if (!byClass || hasBusyClass(error) === isBusy) return isBusy
    this.#observer.misjudged?.(error.message)
    return !isBusy
  }

  #call(expression: Of<Call['kind']>, place: Place): Promise<unknown> {
    const call = this.#begin(expression, place)
    return this.#observe(call, this.#start(expression, call))
  }

  async #observe(call: Call, started: Promise<unknown>): Promise<unknown> {
    const [outcome] = await Promise.allSettled([started])
    return this.#settle(call, outcome)
  }

  #begin(expression: Of<Call['kind']>, place: Place): Call {
    const call = {
      ...place,
      kind: expression.kind,
      name: expression.name,
      isKnownByData: 'isKnownByData' in expression
    }
    this.#observer.called?.(call)
    return call
  }

  #settle(call: Call, outcome: PromiseSettledResult<unknown>): unknown {
    if (outcome.status === 'rejected' && this.#isRefused(call, outcome.reason)) {
      this.#releases.get(call.path)?.()
      return new Promise(() => {})
    }
    this.#observer.settled?.(call, outcome)
    this.#hasSeenError ||= outcome.status === 'rejected'
    if (outcome.status === 'rejected') throw outcome.reason
    return outcome.value
  }

  /** A branch that has outlived the failed function of an outer step cannot begin a call, and stops there. */
  #isRefused({ path }: Call, { code, child }: Caught): boolean {
    const isStale = this.#failedOuters.values().some((outer) => isWithin(path, `${outer}.body`))
    return isStale && code === 'ERR_ABORTED' && child === undefined
  }

  #start(expression: Of<Call['kind']>, call: Call): Promise<unknown> {
    const runtime = this.#runtime
    if (expression.kind === 'wait') return this.#wait(expression, call, []).then((taken) => taken ?? null)
    if (expression.kind === 'step') {
      const undo = expression.undo && this.#undoOf(expression.undo, call)
      return runtime.step(call, (key) => this.#pay(expression, call, key), { ...expression, undo })
    }
    if (expression.kind === 'child') return runtime.child(call, { ...within(call, 'job'), program: expression.program })
    return runtime.step(call, () => this.#enter(expression, call), expression)
  }

  #wait(wait: Wait, call: Call, rivals: readonly string[], signal?: AbortSignal): Promise<unknown> {
    this.#observer.waits?.(wait, call, rivals)
    if (wait.isAnnounced) this.#runtime.progress(call, announcementOf(call.path))
    return this.#runtime.wait!(wait.name, namesOf(wait, call), wait.ms, call.path, signal)
  }

  #undoOf({ ms }: Undo, { path }: Call): StepCallOptions['undo'] {
    return async (value, key) => {
      const fails = this.#observer.undo!(path, value, key)
      if (ms > 0) await this.#runtime.sleep(ms)
      this.#observer.undone?.(path)
      if (fails) throw new Error(`The undo of ${path} has failed.`)
    }
  }

  #enter({ body, retries = 0 }: Of<'outer'>, call: Call): Promise<unknown> {
    this.#observer.entered?.(call)
    return this.#evaluate(body, within(call, 'body')).catch((error: unknown) => {
      if (retries > 0) this.#failedOuters.add(call.path)
      this.#observer.threw?.(call, error, retries > 0)
      throw error
    })
  }

  /** Ignores its signal, like a call that is paid for already. */
  async #pay(step: PaidStep, call: Call, key: string): Promise<string> {
    const fails = await this.#observer.pay(step, call, key)
    if (fails && step.timeout !== undefined) return this.#answerLate(step, call, step.timeout, key)
    const pause = async () => step.ms > 0 && this.#runtime.sleep(step.ms / (step.tokens + 1))
    for (const token of tokensOf(step, call.path)) {
      await pause()
      if (!fails || !step.failsSilently) this.#runtime.progress(call, token)
    }
    await pause()
    if (!fails) {
      this.#observer.returned?.(call)
      return call.path
    }
    this.#observer.failed?.(call)
    throw errorOf(step, call.path)
  }

  /** Neither the tokens nor the value may reach anyone, except that an `undo` gets the value. */
  async #answerLate(step: PaidStep, call: Call, timeout: number, key: string): Promise<string> {
    await this.#runtime.sleep(timeout - 1)
    this.#observer.failed?.(call)
    await this.#runtime.sleep(LATE_MS)
    for (const token of tokensOf(step, call.path)) this.#runtime.progress(call, token)
    this.#observer.returnedLate?.(call, key)
    return key
  }

  #all(branches: Promise<unknown>[], { path }: Place): Promise<unknown> {
    const tagged = branches.map((branch, index) => branch.catch((error: unknown) => Promise.reject({ index, error })))
    return Promise.all(tagged).catch(({ index, error }) => {
      this.#observer.decided?.(path, index, false)
      throw error
    })
  }

  async #allSettled(branches: Promise<unknown>[], throws: boolean): Promise<unknown> {
    const outcomes = await Promise.allSettled(branches)
    const errors = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason] : []))
    if (errors.includes(ENDED)) throw ENDED
    if (throws && errors.length > 0) throw new AggregateError(errors, errors.map(labelOf).join())
    return outcomes.map((outcome) =>
      outcome.status === 'rejected' ? { caught: labelOf(outcome.reason) } : outcome.value
    )
  }

  async #race(race: Race, place: Place): Promise<unknown> {
    const { items, next, via } = race
    const paths = items.map((_, index) => within(place, index).path)
    const losers = via === 'signal' ? new AbortController() : undefined
    const contend = (item: Expression, index: number) => this.#contend(item, place, index, paths, losers?.signal)
    const isTimeout = via !== undefined && items[1]!.kind === 'timer'
    const { winner, outcome, wait } = await (isTimeout
      ? this.#timeOut(race, place)
      : this.#first(race, items.map(contend)))
    losers?.abort()
    this.#runtime.decided?.(paths)
    if (wait !== undefined) await this.#settle(wait, outcome)
    const sequel = within(place, `next${winner}`)
    if (items[winner]!.kind === 'timer') this.#observer.decided?.(place.path, winner, !this.#hasSeenError, sequel.path)
    else this.#observer.decided?.(place.path, winner, outcome.status === 'fulfilled')
    if (outcome.status === 'rejected') throw outcome.reason
    // A retry that runs an earlier failed call again also forgets which timers have won since.
    const isFinal = !this.#hasSeenError
    const value = await this.#evaluate(next[winner]!, sequel)
    this.#observer.decided?.(place.path, winner, isFinal)
    return [outcome.value, value]
  }

  #first<T>({ via }: Race, rivals: Promise<T>[]): Promise<T> {
    if (via === 'ctx') return this.#runtime.race!(rivals)
    if (via !== 'wrapper') return Promise.race(rivals)
    return new Promise((resolve, reject) => {
      for (const rival of rivals) rival.then(resolve, reject)
    })
  }

  /** Races the very promise of a call with a plain timer. */
  async #timeOut(race: Race, place: Place): Promise<Contender> {
    const [item, { ms }] = race.items as [Of<Call['kind']>, Of<'timer'>]
    const call = this.#begin(item, within(place, 0))
    const timeout = race.via === 'signal' ? new AbortController() : undefined
    const isWait = item.kind === 'wait'
    const started = isWait ? this.#wait(item, call, [], timeout?.signal) : this.#start(item, call)
    const observed = isWait ? undefined : this.#contendWith(this.#observe(call, started), 0)
    if (race.maxGapMs !== undefined) await this.#delay(call, race.maxGapMs)
    const timer = this.#runtime.sleep(ms).then(() => {
      timeout?.abort(LATE)
      return LATE
    })
    const [outcome] = await Promise.allSettled([timeout ? started : this.#first(race, [started, timer])])
    const value = outcome.status === 'fulfilled' ? (outcome.value ?? null) : outcome.reason
    if (value === LATE) return { winner: 1, outcome: { status: 'fulfilled', value } }
    return (
      observed ?? { winner: 0, wait: call, outcome: outcome.status === 'fulfilled' ? { ...outcome, value } : outcome }
    )
  }

  /** A wait enters its race directly. Inside an async function it would still be awaited after it has lost. */
  #contend(
    item: Expression,
    race: Place,
    winner: number,
    rivals: readonly string[],
    signal?: AbortSignal
  ): Promise<Contender> {
    const place = within(race, winner)
    if (item.kind !== 'wait') return this.#contendWith(this.#evaluate(item, place), winner)
    const wait = this.#begin(item, place)
    return this.#wait(item, wait, rivals, signal).then(
      (value): Contender => ({ winner, wait, outcome: { status: 'fulfilled', value: value ?? null } }),
      (reason): Contender => ({ winner, wait, outcome: { status: 'rejected', reason } })
    )
  }

  async #contendWith(branch: Promise<unknown>, winner: number): Promise<Contender> {
    const [outcome] = await Promise.allSettled([branch])
    return { winner, outcome }
  }

  async #loop({ tries, body }: Of<'loop'>, place: Place): Promise<unknown> {
    const caught: string[] = []
    for (;;) {
      try {
        return { caught, value: await this.#evaluate(body, iteration(place, caught.length)) }
      } catch (error) {
        if (error === ENDED || caught.push(labelOf(error as Error)) === tries) throw error
      }
    }
  }
}

function labelOf({ child, code, message }: Caught): string {
  if (child !== undefined) return 'child'
  return code === 'ERR_TIMEOUT' ? TIMED_OUT : message
}
