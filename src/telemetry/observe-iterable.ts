import { openSource } from '../base/source.ts'

/** Wraps an async iterable to call `ended` when it finishes, fails or is closed. `within` wraps each step. */
export function observeIterable<T>(
  items: AsyncIterable<T>,
  ended: (error?: unknown) => void,
  within: <R>(step: () => R) => R = (step) => step()
): AsyncIterableIterator<T, void> {
  const iterator = openSource(items)
  const heard = (result: IteratorResult<T>): IteratorResult<T, void> => {
    if (result.done === true) ended()
    return result
  }
  const broke = (error: unknown): never => {
    ended(error)
    throw error
  }
  return {
    next: () => within(() => iterator.next()).then(heard, broke),
    return: async () => {
      ended()
      await within(() => iterator.return())
      return { done: true, value: undefined }
    },
    [Symbol.asyncIterator]() {
      return this
    }
  }
}
