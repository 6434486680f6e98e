/**
 * Observes whether a promise is awaited, without changing how or when it settles.
 *
 * `await`, `Promise.resolve` and combinators such as `Promise.all` read the promise's `constructor`. Resolving another
 * promise with it passes built-in functions to `then`. A caller that only attaches callbacks does neither.
 */

import { inspect } from 'node:util'

/** Shared by a watched promise and all promises that are derived from it. */
export interface Interest {
  awaited: boolean
}

const interests = new WeakMap<object, Interest>()
/** True during `then` and `finally`, whose own use of the promise is not an await. */
let deriving = false

/** `Promise.prototype` and promise instances stay unmodified, because V8 would otherwise slow down every promise. */
const WATCHED: object = Object.create(Promise.prototype, {
  constructor: {
    get(this: object): PromiseConstructor {
      markAwaited(this)
      return Promise
    }
  },
  // biome-ignore lint/suspicious/noThenProperty: this is a promise prototype
  then: {
    writable: true,
    value(this: Promise<unknown>, onFulfilled?: () => unknown, onRejected?: () => unknown): Promise<unknown> {
      if (isResolver(onFulfilled) || isResolver(onRejected)) markAwaited(this)
      return derive(this, () => Promise.prototype.then.call(this, onFulfilled, onRejected))
    }
  },
  finally: {
    writable: true,
    value(this: Promise<unknown>, onFinally?: () => void): Promise<unknown> {
      return derive(this, () => Promise.prototype.finally.call(this, onFinally))
    }
  }
})

/** Sets `interest.awaited` once the promise, or one derived from it, is awaited. Returns the same promise. */
export function watch<T>(promise: Promise<T>, interest: Interest): Promise<T> {
  interests.set(promise, interest)
  return Object.setPrototypeOf(promise, WATCHED)
}

/** Slow. Unlike attaching a callback, it does not hide an unhandled rejection. */
export function isPending(promise: Promise<unknown>): boolean {
  const text = inspect(promise, { depth: 0, colors: false, customInspect: false, maxStringLength: 0 })
  return /^[^{]*\{\s*<pending>/.test(text)
}

function markAwaited(promise: object): void {
  const interest = interests.get(promise)
  if (interest !== undefined && !deriving) interest.awaited = true
}

function derive(promise: Promise<unknown>, create: () => Promise<unknown>): Promise<unknown> {
  const before = deriving
  deriving = true
  try {
    return watch(create(), interests.get(promise)!)
  } finally {
    deriving = before
  }
}

/** The `resolve` and `reject` functions of a promise are anonymous built-ins. */
function isResolver(callback: unknown): boolean {
  if (typeof callback !== 'function' || callback.name !== '') return false
  return Function.prototype.toString.call(callback).endsWith('{ [native code] }')
}
