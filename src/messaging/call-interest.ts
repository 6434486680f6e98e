/**
 * Infers how a handler uses the promises of its calls. All inference about promises is in this file.
 *
 * JavaScript cannot cancel the loser of a race, yet a wait that has lost must take no notification. So a call's promise
 * notes each race that it enters, and the call tests that race when its outcome is due.
 */

import { isAsyncFunction } from 'node:util/types'
import { runInNewContext } from 'node:vm'
import { handled } from '../base/deadline.ts'

type Callback = (value: never) => unknown
type AnyFunction = (...args: never[]) => unknown

const ignore = (): void => {}
/** A native promise, even if a library has replaced the global class. */
const RESOLVED = (async () => {})()
const NATIVE: Promise<unknown> = Object.getPrototypeOf(RESOLVED)

/**
 * A promise that the first of several contenders settles. Its state cannot be read, but it can be tested: its `resolve`
 * function looks up `then` on its argument only if the race is still open. That test also decides the race.
 */
class Race {
  /** False may also mean that a contender which is no call has won. */
  isOver = false
  /** A call has won it. */
  isAwarded = false
  /** How many of its contenders are waits. */
  waits = 0
  /** Known only for `ctx.race()`. */
  contenders: number | undefined
  /** For `ctx.race()`: the uses of its own promise, which may lose an outer race like that of a wait. */
  interest: CallInterest | undefined
  readonly kind: 'race' | 'any' | 'wrapper'
  readonly #resolve: Callback

  constructor(resolve: Callback, kind: Race['kind']) {
    this.#resolve = resolve
    this.kind = kind
  }

  get endsWithErrors(): boolean {
    return this.kind === 'race'
  }

  get isWanted(): boolean {
    return !this.isOver && (!this.interest?.isRaced || this.interest.isWanted)
  }

  /** The rival of a single wait in a native race is other code, such as a timer that would be lost with its worker. */
  get hasOnlyWaits(): boolean {
    return this.waits >= (this.contenders ?? 2)
  }

  /** Makes `winner` the race's outcome. Returns false if it has one already. */
  award(winner: Promise<unknown>): boolean {
    if (!this.isWanted) return false
    let isOpen = false
    const thenable = {
      // biome-ignore lint/suspicious/noThenProperty: reading it is the test
      get then() {
        isOpen = true
        return NATIVE.then.bind(winner)
      }
    }
    this.#resolve(thenable as never)
    this.isOver = true
    return (this.isAwarded = isOpen)
  }
}

/** What is known about the uses of one call's promise. */
export class CallInterest {
  onChange: (() => void) | undefined
  /** Set once a step or child has its outcome. It runs just before the next race that the call enters gets that outcome. */
  onLateRace: (() => void) | undefined
  /** For a step or child: the uses of its promise outside races. */
  uses = 0
  /** Something that is no call, such as a timer, has won one of its races. */
  isBeaten = false
  /** The wait was wanted when an error occurred, so a retry will want it again. */
  outlivesError = false
  /** The wait has its outcome, or its signal has dropped it. */
  state: 'open' | 'claimed' | 'dropped' = 'open'
  /** The races that it has won, numbered in the order in which it entered them. */
  won: readonly number[] = []
  /** The uses that block the handler, such as `await` and `Promise.all()`. */
  #awaits = 0
  /** The callbacks whose own promise is not used. The handler may be busy with something else meanwhile. */
  #listeners = 0
  /** Each race, with the promise that stands for this call in it. Without one, the call's outcome does not decide it. */
  readonly #entries: { readonly race: Race; readonly contender: Promise<unknown> | undefined }[] = []

  get isWanted(): boolean {
    if (this.state === 'dropped') return false
    return this.#awaits + this.#listeners > 0 || this.#entries.some(({ race }) => race.isWanted)
  }

  get isRaced(): boolean {
    return this.#entries.length > 0
  }

  get isOnlyRaced(): boolean {
    return this.uses <= 0 && this.isRaced
  }

  get isUnused(): boolean {
    return this.uses <= 0 && !this.isRaced
  }

  get isAwaited(): boolean {
    return this.#awaits > 0 && this.state === 'open'
  }

  /** Whether the handler seems unable to go on without a wait's event. This is a guess. */
  get isBlocking(): boolean {
    return this.#awaits > 0 || this.#entries.some(({ race }) => race.isWanted && race.hasOnlyWaits)
  }

  /** Marks the wait as awaited until the returned function is called. */
  hold(): () => void {
    let isHeld = true
    this.#awaits++
    this.onChange?.()
    return () => {
      if (isHeld) this.#awaits--
      isHeld = false
      this.onChange?.()
    }
  }

  listen(change: 1 | -1): void {
    this.#listeners += change
    this.onChange?.()
  }

  enter(race: Race, contender: Promise<unknown> | undefined): void {
    if (this.won.includes(this.#entries.push({ race, contender }) - 1) && contender) race.award(contender)
    else if (this.onLateRace !== undefined && this.won.length === 0) void RESOLVED.then(this.onLateRace)
    this.onLateRace = undefined
    this.onChange?.()
  }

  /** The call is about to get its outcome, and wins its open races now. Returns false if nothing would receive it. */
  claim(isError = false): boolean {
    if (this.state === 'dropped') return false
    for (const [number, { race, contender }] of this.#entries.entries()) {
      if (contender === undefined || (isError && !race.endsWithErrors)) continue
      if (race.award(contender)) this.won = [...this.won, number]
      else this.isBeaten ||= !race.isAwarded
    }
    const mayWin = this.#entries.some(({ race, contender }) => contender === undefined && race.isWanted)
    if (mayWin || this.#awaits + this.#listeners + this.won.length > 0) this.state = 'claimed'
    return this.state === 'claimed'
  }

  /** It has won these races in an earlier attempt, so no timer may beat it while its outcome waits for its turn. */
  winAgain(numbers: readonly number[]): void {
    this.won = numbers
    for (const [number, { race, contender }] of this.#entries.entries())
      if (numbers.includes(number) && contender) race.award(contender)
  }
}

// ---- steps and children --------------------------------------------------------------------------------------------

const INTEREST = Symbol('interest')

type CallPromise = Promise<unknown> & { [INTEREST]: CallInterest }

/** Every use of a promise reads its `constructor`. An `await` needs nothing else, and so stays as fast as usual. */
const CALL_PROMISE: object = Object.create(NATIVE, {
  constructor: {
    get(this: Partial<CallPromise>) {
      const interest = this[INTEREST]
      if (interest !== undefined && interest.uses++ === 0) interest.onChange?.()
      return NATIVE.constructor
    }
  },
  // biome-ignore lint/suspicious/noThenProperty: this is a promise
  then: observedThen((promise: CallPromise, use, onFulfilled, onRejected) => {
    if (use instanceof Race) enterRace(promise, use)
    return NATIVE.then.call(promise, onFulfilled as never, onRejected as never)
  })
})

/** A race reads `constructor` in `then`, and before that in `Promise.resolve()` unless it is a wrapper's. */
function enterRace(promise: CallPromise, race: Race): void {
  promise[INTEREST].uses -= race.kind === 'wrapper' ? 1 : 2
  promise[INTEREST].enter(race, promise)
}

/** Begins a step or child, and returns the promise for its handler. It causes no unhandled rejection. */
export function promiseOfCall<T>(begin: (interest: CallInterest) => Promise<T>): Promise<T> {
  const interest = new CallInterest()

  const promise = Object.setPrototypeOf(handled(begin(interest)), CALL_PROMISE)
  promise[INTEREST] = interest
  return promise
}

// ---- waits ---------------------------------------------------------------------------------------------------------

/** A wait that has begun. Its `outcome` does not settle unless its `interest` is set. */
export interface OpenWait<T = unknown> {
  readonly outcome: Promise<T>
  readonly interest: CallInterest
  /** Set if it is a `ctx.race()`. */
  readonly race?: Race
}

/** Like `promiseOfCall`, for a wait. */
export function promiseOfWait<T>(begin: () => OpenWait<T>): Promise<T> {
  try {
    const wait = begin()
    return new WaitPromise(wait.outcome, wait)
  } catch (error) {
    return handled(Promise.reject(error))
  }
}

/** Reports its uses, and those of the promises that are derived from it. */
class WaitPromise<T> extends (NATIVE.constructor as PromiseConstructor)<T> {
  readonly #inner: Promise<T>
  readonly #wait: OpenWait
  /** It was derived with a callback. It counts as a listener until it is used itself. */
  readonly #hasCallback: boolean
  #isListener: boolean
  /** It may settle long after the wait, so the wait's outcome cannot decide a race. */
  readonly #isSlow: boolean

  constructor(inner: Promise<T>, wait: OpenWait, hasCallback = false, isSlow = false) {
    super((resolve, reject) => void inner.then(resolve, reject))
    this.#inner = inner
    this.#wait = wait
    this.#hasCallback = this.#isListener = hasCallback
    this.#isSlow = isSlow
    if (hasCallback) wait.interest.listen(1)
    // Only the error of a callback may be unhandled.
    wait.outcome.catch(() => this.#ignoreRejection())
  }

  static override get [Symbol.species](): PromiseConstructor {
    return NATIVE.constructor as PromiseConstructor
  }

  static {
    // A race would wrap a promise of another class, and hide its own `resolve`. `await` calls `then` only on such a one.
    const get = (): unknown => (callersOf(get).some(isNativeRace) ? NATIVE.constructor : WaitPromise)
    const then = observedThen((promise: WaitPromise<unknown>, ...args) => promise.#then(...args))
    void Object.defineProperties(WaitPromise.prototype, { constructor: { get }, then })
  }

  #then(use: Use, onFulfilled: unknown, onRejected: unknown): Promise<unknown> {
    const { interest } = this.#wait
    const next = this.#inner.then(onFulfilled as never, onRejected as never)
    if (use === 'callback') return this.#derive(next, onFulfilled)
    if (use instanceof Race) this.enter(use)
    else {
      this.#use()
      if (seesRaces()) interest.hold()
      else interest.listen(1)
    }
    return next
  }

  /** Returns the promise to follow. */
  enter(race: Race): { readonly inner: Promise<T>; readonly interest: CallInterest } {
    const { interest, race: own } = this.#wait
    // A callback may throw.
    const decides = !this.#isSlow && (race.endsWithErrors || !this.#hasCallback)
    this.#use()
    if (own?.hasOnlyWaits !== false) race.waits++
    interest.enter(race, decides ? this.#inner : undefined)
    return { inner: this.#inner, interest }
  }

  override finally(onFinally?: (() => void) | null): Promise<T> {
    return this.#derive(this.#inner.finally(onFinally), undefined)
  }

  #derive<U>(next: Promise<U>, callback: unknown): Promise<U> {
    const hasCallback = this.#hasCallback || typeof callback === 'function'
    this.#use()
    return new WaitPromise(next, this.#wait, hasCallback, this.#isSlow || isAsyncFunction(callback))
  }

  /** From now on its rejection is that of the promise that uses it. */
  #use(): void {
    this.#ignoreRejection()
    if (this.#isListener) this.#wait.interest.listen(-1)
    this.#isListener = false
  }

  #ignoreRejection(): void {
    NATIVE.then.call(this, undefined, ignore)
  }
}

/** Implements `ctx.race()`, which knows its contenders and its end, and so infers nothing. */
export function raceCalls(contenders: readonly unknown[]): Promise<unknown> {
  const { promise, resolve, reject } = (NATIVE.constructor as PromiseConstructor).withResolvers()
  const race = Object.assign(new Race(resolve, 'race'), { contenders: contenders.length })
  const members = contenders.flatMap((contender) => {
    const wait = contender instanceof WaitPromise ? contender.enter(race) : undefined
    const call = (contender as Partial<CallPromise> | null | undefined)?.[INTEREST]
    if (call !== undefined) enterRace(contender as CallPromise, race)
    Promise.resolve(wait?.inner ?? contender).then((value) => resolve(value), reject)
    return wait ?? (call ? { interest: call } : [])
  })
  const end = (hasFailed: boolean) => (): void => {
    race.isOver = true
    for (const { interest } of members) {
      interest.outlivesError ||= hasFailed
      interest.onChange?.()
    }
  }
  promise.then(end(false), end(true))
  race.interest = new CallInterest()
  race.interest.onChange = () => {
    if (!race.isOver) for (const { interest } of members) interest.onChange?.()
  }
  return new WaitPromise(promise, { outcome: promise, interest: race.interest, race })
}

// ---- the uses of a promise -----------------------------------------------------------------------------------------

/** `adoption` is an `await`, or anything else that resolves another promise with this one. */
type Use = Race | 'adoption' | 'callback'

const races = new WeakMap<Callback, Race>()

/** A `then` that tells how it is used. An adoption reads it at once and calls it in a later microtask. */
function observedThen<P>(
  then: (promise: P, use: Use, onFulfilled: unknown, onRejected: unknown) => Promise<unknown>
): PropertyDescriptor {
  const get = (): AnyFunction => {
    let isAdoption = false
    void RESOLVED.then(() => (isAdoption = true))
    return function observed(this: P, onFulfilled: unknown, onRejected: unknown) {
      const settles = onFulfilled !== onRejected && isResolver(onFulfilled) && isResolver(onRejected)
      const use = !settles ? 'callback' : isAdoption ? 'adoption' : useBy(callersOf(observed), onFulfilled as Callback)
      return then(this, use, onFulfilled, onRejected)
    }
  }
  // Tracing libraries wrap the `then` of single promises.
  function set(this: object, value: unknown): void {
    Object.defineProperty(this, 'then', { value, writable: true, configurable: true })
  }
  return { get, set }
}

/**
 * Code that passes on its own `resolve` and `reject`, as a timeout wrapper does, runs a race too. Other built-ins, such
 * as `Promise.all()`, pass functions that only look like those.
 */
function useBy([caller, outer]: readonly string[], resolve: Callback): Use {
  const isWrapper = caller === '' && !['all', 'allSettled', 'finally'].includes(outer!)
  if (!isWrapper && !isNativeRace(caller)) return 'adoption'
  return (
    races.get(resolve) ?? races.set(resolve, new Race(resolve, (caller || 'wrapper') as Race['kind'])).get(resolve)!
  )
}

function isNativeRace(builtIn: string | undefined): boolean {
  return builtIn === 'race' || builtIn === 'any'
}

/** The `resolve` and `reject` functions of a promise are anonymous built-ins. */
export function isResolver(callback: unknown): boolean {
  if (typeof callback !== 'function' || callback.name !== '') return false
  return Function.prototype.toString.call(callback).endsWith('{ [native code] }')
}

/** It runs in a realm of its own, where the application's `stackTraceLimit` and `prepareStackTrace` do not apply. */
const PROBE = `
  Error.stackTraceLimit = 2
  Error.prepareStackTrace = (_, frames) =>
    frames.filter((frame) => !frame.isAsync()).map((frame) => (frame.getLineNumber() ? '' : frame.getFunctionName()))
  ;(callee) => {
    const trace = {}
    Error.captureStackTrace(trace, callee)
    return trace.stack
  }`

let probe: ((callee: AnyFunction) => unknown) | undefined

/** The two nearest callers of a running function: the name of a built-in, or '' for any other code. */
function callersOf(callee: AnyFunction): string[] {
  try {
    const callers = (probe ??= runInNewContext(PROBE))(callee)
    return Array.isArray(callers) ? callers : []
  } catch {
    return (probe = () => [])()
  }
}

let tested: { readonly race: unknown; works: boolean } | undefined

/** Whether a wait can tell `Promise.race()` from an `await`. It cannot if a library such as zone.js replaces promises. */
export function seesRaces(): boolean {
  if (tested?.race === Promise.race) return tested.works
  const interest = new CallInterest()
  tested = { race: Promise.race, works: false }
  void Promise.race([new WaitPromise(RESOLVED, { outcome: RESOLVED, interest })])
  return (tested.works = interest.isRaced)
}
