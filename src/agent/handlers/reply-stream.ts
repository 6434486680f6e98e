import { isGeneratorObject } from 'node:util/types'

/**
 * Returns a handler's result as a reply stream if it is an async iterable or a generator. An array is a single reply.
 */
export function streamOf(value: unknown): AsyncIterable<unknown> | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  if (Symbol.asyncIterator in value) return value as AsyncIterable<unknown>
  if (Symbol.iterator in value && isGeneratorObject(value)) return toAsyncIterable(value as Iterable<unknown>)
  return undefined
}

async function* toAsyncIterable(parts: Iterable<unknown>): AsyncGenerator<unknown> {
  return yield* parts
}
