const SETTLED = Promise.resolve()

/** Like `queueMicrotask`, without the `AsyncResource` that Node.js creates for each call of that. */
export function microtask(fn: () => void): void {
  void SETTLED.then(fn)
}
