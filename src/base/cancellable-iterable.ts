/**
 * Wraps an async generator so that `return()` interrupts a pending `next()`. A plain generator can only return between
 * elements, and the next one may never come. The signal passed to `start` aborts on `return()` or with `signal`.
 * `onReturn` is called even if the generator has not started.
 */
export function cancellableIterable<T>(
  signal: AbortSignal | undefined,
  start: (signal: AbortSignal) => AsyncGenerator<T, void>,
  onReturn?: () => void
): AsyncIterableIterator<T, void> {
  const left = new AbortController()
  const elements = start(signal === undefined ? left.signal : AbortSignal.any([signal, left.signal]))
  return {
    next: () =>
      elements.next().catch((error: unknown) => {
        if (left.signal.aborted) return { done: true, value: undefined }
        throw error
      }),
    return: () => {
      left.abort()
      onReturn?.()
      return elements.return()
    },
    [Symbol.asyncIterator]() {
      return this
    }
  }
}
