/** Opens and closes the source of a `process()` call. */

import { Readable } from 'node:stream'
import { invalidOption } from '../base/core/option-errors.ts'
import { claimSource, discardSource, openSource } from '../base/source.ts'

/** An open source. `close` never rejects. */
export type ItemSource = { close(): Promise<unknown> } & (
  | { readonly isAsync: true; readonly items: AsyncIterator<unknown> }
  | { readonly isAsync: false; readonly items: Iterator<unknown> }
)

/** Throws `ERR_CONFIG` if the source is not iterable, or is an iterator or a stream that another call has read. */
export function openItems(given: unknown): ItemSource {
  const source: object = Object(given)
  if (!(Symbol.asyncIterator in source || Symbol.iterator in source))
    throw invalidOption('source', 'an iterable or an async iterable. For a single item, use send().')
  // Other iterables, such as arrays and subscriptions, start a new loop each time.
  if ('next' in source || source instanceof Readable || source instanceof ReadableStream) claimSource(source)
  if (Symbol.asyncIterator in source) {
    const items = openSource(source as AsyncIterable<unknown>)
    return { isAsync: true, items, close: () => items.return() }
  }
  const items = (source as Iterable<unknown>)[Symbol.iterator]()
  const close = async (): Promise<void> => {
    // The streams of a collection are open before they are read from it.
    if (Array.isArray(source) || source instanceof Set)
      for (const item of items as ArrayIterator<unknown>) discardSource(item)
    else items.return?.()
  }
  return { isAsync: false, items, close: () => close().catch(() => {}) }
}
