/** The streamed data of a request. The request owns its source: it reads it once, and closes it however it ends. */

import { type OpenSource, sourceIn, takeSource } from '../../base/source.ts'

/** Marks a source whose parts belong to its reader. Local agents read them without copying. */
export const UNSHARED: unique symbol = Symbol('unshared')

export interface RequestBody {
  readonly parts: OpenSource
  readonly isUnshared: boolean
  close(): void
}

/** Returns the body if `data` is a source. Throws `ERR_CONFIG` if another call has taken that source. */
export function takeBody(data: unknown): RequestBody | undefined {
  const source = sourceIn(data)
  if (source === undefined) return undefined
  const parts = takeSource(source)
  return { parts, isUnshared: UNSHARED in source, close: () => void parts.return() }
}
