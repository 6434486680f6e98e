/** Opens and closes the async iterables that users pass as streamed data. */

import { Readable } from 'node:stream'
import { MeshError } from '../../protocols/errors.ts'

/** An open source. `return()` closes it at any time: before its first part, and while it waits for one. */
export interface OpenSource<T = unknown> extends AsyncIterableIterator<T> {
  return(): Promise<IteratorResult<T>>
}

const DONE = { done: true, value: undefined } as const

const taken = new WeakSet<object>()

const ignore = (): void => {}

/** Returns the value if it is an async iterable. */
export function sourceIn(value: unknown): AsyncIterable<unknown> | undefined {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value
    ? (value as AsyncIterable<unknown>)
    : undefined
}

/** The standard iterators of Node.js streams and web streams cannot close them at every time, so they are bypassed. */
export function openSource<T>(source: AsyncIterable<T>): OpenSource<T> {
  if (source instanceof ReadableStream) {
    const reader = (source as ReadableStream<T>).getReader()
    return opened(
      () => reader.read() as Promise<IteratorResult<T>>,
      () => reader.cancel()
    )
  }
  const parts = source[Symbol.asyncIterator]()
  const next = (): Promise<IteratorResult<T>> => parts.next()
  if (!(source instanceof Readable)) return opened(next, () => parts.return?.())
  // A file may fail to open before its first read. That read throws the error, which must not end the process.
  source.on('error', ignore)
  // Unlike `destroy()`, this leaves the socket of an HTTP request open for the response.
  return opened(next, () => source.destroyed || Readable.toWeb(source).cancel())
}

function opened<T>(next: () => Promise<IteratorResult<T>>, close: () => unknown): OpenSource<T> {
  let closed: Promise<IteratorResult<T>> | undefined
  // The call is over when its source is closed, so nobody could be told of a failure.
  const closeQuietly = async (): Promise<IteratorResult<T>> => {
    try {
      await close()
    } catch {}
    return DONE
  }
  const open: OpenSource<T> = { next, return: () => (closed ??= closeQuietly()), [Symbol.asyncIterator]: () => open }
  return open
}

/**
 * Reserves a source for the one call that may read it, or throws `ERR_CONFIG`. A second read of most sources ends at
 * once, and its reader would take that for the whole content.
 */
export function claimSource(source: object): void {
  if (taken.has(source)) {
    const message = 'This stream was already passed to a call, and can be read only once. Open a new one for each call.'
    throw new MeshError('ERR_CONFIG', message, { details: { key: 'data' } })
  }
  taken.add(source)
}

export function takeSource<T>(source: AsyncIterable<T>): OpenSource<T> {
  claimSource(source)
  return openSource(source)
}

/** Closes the source of a call that ends without reading it. Other values, and the sources of other calls, are ignored. */
export function discardSource(value: unknown): void {
  const source = sourceIn(value)
  try {
    if (source !== undefined) void takeSource(source).return()
  } catch {
    // Another reader has it.
  }
}
