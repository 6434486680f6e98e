/**
 * Tells whether a handler still wants the outcome of a wait. The loser of a race stays open, and must neither take a
 * notification nor make its job leave the worker while the handler goes on.
 */

import { isAsyncFunction } from 'node:util/types'
import { handled } from '../base/deadline.ts'

type Callback = (value: never) => unknown

/**
 * One call of `Promise.race()` or `Promise.any()`. Its state cannot be read, but it can be tested: its `resolve`
 * function looks up `then` on its argument only if the race is still open. That test also decides the race.
 */
class Race {
  state: 'open' | 'frozen' | 'over' = 'open'
  /** How many of its contenders are waits. */
  waits = 0
  readonly #resolve: Callback

  constructor(resolve: Callback) {
    this.#resolve = resolve
  }

  /** Makes `winner` the race's outcome. Returns false if it has one already. */
  award(winner: Promise<unknown>): boolean {
    let isOpen = false
    const thenable = {
      // biome-ignore lint/suspicious/noThenProperty: reading it is the test
      get then() {
        isOpen = true
        return winner.then.bind(winner)
      }
    }
    this.#resolve(thenable as never)
    this.state = 'over'
    return isOpen
  }

  /** Returns whether the race was open. It then never ends. */
  freeze(): boolean {
    if (this.state === 'open' && this.award(new Promise(() => {}))) this.state = 'frozen'
    return this.state === 'frozen'
  }
}

const races = new WeakMap<Callback, Race>()

export class WaitInterest {
  onChange: (() => void) | undefined
  /** The uses that block the handler, such as `await` and `Promise.all()`. */
  #awaits = 0
  /** The callbacks whose own promise is not used. The handler may be busy with something else meanwhile. */
  #listeners = 0
  /** Each race, with the promise that stands for this wait in it. */
  readonly #races = new Map<Race, Promise<unknown>>()

  get isWanted(): boolean {
    return this.#awaits + this.#listeners > 0 || this.#races.keys().some(({ state }) => state !== 'over')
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

  enter(resolve: Callback, contender: Promise<unknown>): void {
    const race = races.get(resolve) ?? new Race(resolve)
    races.set(resolve, race)
    race.waits++
    this.#races.set(race, contender)
    this.onChange?.()
  }

  /** The wait is about to get its outcome, and wins its open races now. Returns false if nothing would receive it. */
  claim(): boolean {
    let isWanted = this.#awaits + this.#listeners > 0
    for (const [race, contender] of this.#races) isWanted = race.award(contender) || isWanted
    this.#races.clear()
    return isWanted
  }

  /**
   * Returns whether the handler is blocked by one of these waits, and must then be abandoned. A race with a single wait
   * does not count, because its other contender is plain code that would be lost.
   */
  static abandon(interests: readonly WaitInterest[]): boolean {
    const all = interests.flatMap((interest) => [...interest.#races.keys()])
    const isBlocked = interests.some((one) => one.#awaits > 0) || all.some((race) => race.waits > 1 && race.freeze())
    if (isBlocked) for (const race of all) race.freeze()
    return isBlocked
  }
}

/** A wait that has begun. Its `outcome` does not settle unless its `interest` is set. */
export interface OpenWait<T = unknown> {
  readonly outcome: Promise<T>
  readonly interest: WaitInterest
}

/** Begins a wait, and returns the promise for its handler. Like a step's, it causes no unhandled rejection. */
export function promiseOfWait<T>(begin: () => OpenWait<T>): Promise<T> {
  try {
    const wait = begin()
    return new WaitPromise(wait.outcome, wait)
  } catch (error) {
    return handled(Promise.reject(error))
  }
}

/** Reports its uses, and those of the promises that are derived from it. */
class WaitPromise<T> extends Promise<T> {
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
    return Promise
  }

  static {
    // A race would wrap a promise of another class, and hide its own `resolve`. `await` calls `then` only on such a one.
    Object.defineProperty(WaitPromise.prototype, 'constructor', {
      get: () => (isCalledBy(Promise.race) || isCalledBy(Promise.any) ? Promise : WaitPromise)
    })
  }

  // biome-ignore lint/suspicious/noThenProperty: this is a promise
  override then<A = T, B = never>(
    onFulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    onRejected?: ((error: unknown) => B | PromiseLike<B>) | null
  ): Promise<A | B> {
    const next = this.#inner.then(onFulfilled, onRejected)
    if (!isResolver(onFulfilled)) return this.#derive(next, onFulfilled)
    this.#use()
    // A rejection does not end `Promise.any()`, and a callback may throw.
    const isRaced = !this.#isSlow && (isCalledBy(Promise.race) || (!this.#hasCallback && isCalledBy(Promise.any)))
    if (isRaced) this.#wait.interest.enter(onFulfilled as Callback, this.#inner)
    else this.#wait.interest.hold()
    return next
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
    Promise.prototype.then.call(this, undefined, () => {})
  }
}

/** A trace leaves out all frames up to `caller`, so it has none if that function is not on the stack. */
function isCalledBy(caller: (...args: never[]) => unknown): boolean {
  const trace = { stack: '' }
  Error.captureStackTrace(trace, caller)
  return /\n\s+at /.test(String(trace.stack))
}

/** The `resolve` and `reject` functions of a promise are anonymous built-ins. */
export function isResolver(callback: unknown): boolean {
  if (typeof callback !== 'function' || callback.name !== '') return false
  return Function.prototype.toString.call(callback).endsWith('{ [native code] }')
}
