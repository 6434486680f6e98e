/** Observes whether a promise is awaited. */

import { inspect } from 'node:util'
import { isResolver } from '../../messaging/call-interest.ts'

/** Shared by a watched promise and all promises that are derived from it. */
export interface Interest {
  awaited: boolean
}

/**
 * `await`, combinators such as `Promise.all` and a promise that adopts this one all call `then` on a subclass, with the
 * built-in resolving functions. A caller that only attaches callbacks passes its own.
 */
class WatchedPromise<T> extends Promise<T> {
  interest!: Interest

  // biome-ignore lint/suspicious/noThenProperty: this is a promise
  override then<A = T, B = never>(
    onFulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    onRejected?: ((error: unknown) => B | PromiseLike<B>) | null
  ): Promise<A | B> {
    if (isResolver(onFulfilled) || isResolver(onRejected)) this.interest.awaited = true
    return Object.assign(super.then(onFulfilled, onRejected), { interest: this.interest })
  }

  /** The inherited method passes built-in functions to `then`, which would count as an await. */
  override finally(onFinally?: (() => void) | null): Promise<T> {
    const plain = new Promise<T>((resolve, reject) => void super.then(resolve, reject))
    return watch(plain.finally(onFinally), this.interest)
  }
}

/** Returns a promise with the same outcome, which sets `interest.awaited` once it, or one derived from it, is awaited. */
export function watch<T>(promise: Promise<T>, interest: Interest): Promise<T> {
  return Object.assign(new WatchedPromise<T>((resolve, reject) => void promise.then(resolve, reject)), { interest })
}

/** Slow. Unlike attaching a callback, it does not hide an unhandled rejection. */
export function isPending(promise: Promise<unknown>): boolean {
  const text = inspect(promise, { depth: 0, colors: false, customInspect: false, maxStringLength: 0 })
  return /^[^{]*\{\s*<pending>/.test(text)
}
