/** Keeps a reader that reads ahead, such as a pipeline, from acknowledging messages that it has not finished. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { MeshError } from '../../protocols/errors.ts'

/** A pending `next()` of an acknowledging loop. */
interface Read {
  startIfFinished(): void
  abandon(): void
}

/** The readers on whose behalf the current code pulls a source. There are several if pipelines are chained. */
const pulling = new AsyncLocalStorage<readonly ReadAhead[]>()

/**
 * The progress of a reader that asks its source for items before it has finished the earlier ones. An acknowledging
 * loop finds it in the asynchronous context, so any number of generators may lie between the two.
 */
export class ReadAhead {
  /** `closing` lasts from the reader's end until its source has closed. */
  state: 'open' | 'closing' | 'closed' = 'open'
  /** Whether every item that the source has yielded is finished. */
  isFinished = true
  readonly reads = new Set<Read>()
  readonly #chain: readonly ReadAhead[] = [this, ...(pulling.getStore() ?? [])]

  pull<T>(source: AsyncIterator<T>): Promise<IteratorResult<T>> {
    return pulling.run(this.#chain, () => source.next())
  }

  finished(): void {
    this.isFinished = true
    for (const read of this.reads) read.startIfFinished()
  }

  /** Fails the pending reads, whose messages stay unacknowledged. */
  abandon(): void {
    if (this.state !== 'open') return
    this.state = 'closing'
    for (const read of this.reads) read.abandon()
  }
}

/** Wraps a loop whose `next()` acknowledges the previous message, so that this call waits for the readers above it. */
export function acknowledgingLoop<T>(loop: AsyncIterator<T>): AsyncIterator<T> {
  let hasMessage = false
  const leave = (): Promise<IteratorResult<T>> => {
    hasMessage = false
    return loop.return!()
  }
  const next = (): Promise<IteratorResult<T>> => {
    const acknowledges = hasMessage
    hasMessage = true
    // A new loop is not failed by a closing reader, because a source that retries would spin.
    const readers = pulling.getStore()?.filter(({ state }) => state === 'open' || (state === 'closing' && acknowledges))
    if (readers === undefined) return loop.next()
    const { promise, resolve, reject } = Promise.withResolvers<IteratorResult<T>>()
    let isStarted = false
    const forget = (): void => {
      for (const { reads } of readers) reads.delete(read)
    }
    const read: Read = {
      startIfFinished: () => {
        if (isStarted || (acknowledges && !readers.every(({ isFinished }) => isFinished))) return
        isStarted = true
        void new Promise<IteratorResult<T>>((started) => started(loop.next())).then(resolve, reject).then(forget)
      },
      abandon: () => {
        forget()
        reject(new MeshError('ERR_ABORTED', 'The process() loop that reads this subscription has ended.'))
        leave().catch(() => {})
      }
    }
    for (const { reads } of readers) reads.add(read)
    read.startIfFinished()
    if (readers.some(({ state }) => state === 'closing')) read.abandon()
    return promise
  }
  return { next, return: leave }
}
