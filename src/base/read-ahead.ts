/** Keeps a reader that reads ahead, such as a pipeline, from acknowledging messages that it has not finished. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { MeshError } from '../../protocols/errors.ts'

/** A pending `next()` of an acknowledging loop. */
interface Read {
  startIfFinished(): void
  abandon(): void
}

/** One call of `next()` on a source. Code that the source has started keeps this context after the call has ended. */
interface Pull {
  /** The reader that pulls, and those after it if pipelines are chained. */
  readonly readers: readonly ReadAhead[]
  /** The first reader's `items` when the call began. */
  readonly items: number
}

const pulling = new AsyncLocalStorage<Pull>()

/**
 * The progress of a reader that asks its source for items before it has finished the earlier ones. An acknowledging
 * loop finds it in the asynchronous context, so any number of generators may lie between the two.
 */
export class ReadAhead {
  /** `closing` lasts from the reader's end until its source has closed. */
  state: 'open' | 'closing' | 'closed' = 'open'
  /** Whether every item that the source has yielded is finished. */
  isFinished = true
  /** The numbers of items that the source has yielded, and of results that the reader has yielded in turn. */
  items = 0
  results = 0
  readonly reads = new Set<Read>()
  readonly #chain: readonly ReadAhead[] = [this, ...(pulling.getStore()?.readers ?? [])]

  pull<T>(source: AsyncIterator<T>): Promise<IteratorResult<T>> {
    return pulling.run({ readers: this.#chain, items: this.items }, () => source.next())
  }

  taken(): void {
    this.items++
    this.isFinished = false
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

type Counts = Pick<ReadAhead, 'items' | 'results'>

/**
 * Whether the latest message has reached each reader that should have got it. A reader that has dropped the item has
 * finished it, so the later ones need nothing. A reader that is missing from `before` has started since.
 */
function isPassedOn(readers: readonly ReadAhead[], before: ReadonlyMap<ReadAhead, Counts>): boolean {
  for (const reader of readers) {
    const counts = before.get(reader)
    if (reader.items === counts?.items) return false
    if (counts === undefined || reader.results === counts.results) break
  }
  return true
}

function heldBackError(): MeshError {
  const message =
    'The source of process() asked an acknowledged subscription for another message without yielding the previous one, which could then be lost. ' +
    "Yield an item for each message. To skip messages, use the subscription's `filter`. To collect batches, call pipeline.send() from a handler with `concurrency`."
  return new MeshError('ERR_CONFIG', message, { details: { key: 'filter' } })
}

/**
 * Wraps a loop whose `next()` acknowledges the previous message, so that this call waits for the readers above it.
 * Code in between that has kept the message cannot be told from code that has dropped it, so both are refused.
 */
export function acknowledgingLoop<T>(loop: AsyncIterator<T>): AsyncIterator<T> {
  let hasMessage = false
  /** The readers' counts when the current message was delivered. */
  let before = new Map<ReadAhead, Counts>()
  const leave = (): Promise<IteratorResult<T>> => {
    hasMessage = false
    return loop.return!()
  }
  const next = (): Promise<IteratorResult<T>> => {
    const acknowledges = hasMessage
    hasMessage = true
    // A new loop is not failed by a closing reader, because a source that retries would spin.
    const pull = pulling.getStore()
    const readers = pull?.readers.filter(({ state }) => state === 'open' || (state === 'closing' && acknowledges))
    if (readers === undefined) return loop.next()
    // A loop that the source has only started in the background is not its input.
    const isInput = pull!.items === pull!.readers[0]!.items
    const { promise, resolve, reject } = Promise.withResolvers<IteratorResult<T>>()
    let isStarted = false
    const forget = (): void => {
      for (const { reads } of readers) reads.delete(read)
    }
    const fail = (error: MeshError): void => {
      forget()
      reject(error)
      leave().catch(() => {})
    }
    const deliver = (result: IteratorResult<T>): void => {
      before = new Map(readers.map((reader) => [reader, { items: reader.items, results: reader.results }]))
      resolve(result)
    }
    const read: Read = {
      startIfFinished: () => {
        if (isStarted || (acknowledges && !readers.every(({ isFinished }) => isFinished))) return
        isStarted = true
        if (acknowledges && isInput && !isPassedOn(readers, before)) fail(heldBackError())
        else void new Promise<IteratorResult<T>>((started) => started(loop.next())).then(deliver, reject).then(forget)
      },
      abandon: () => fail(new MeshError('ERR_ABORTED', 'The process() loop that reads this subscription has ended.'))
    }
    for (const { reads } of readers) reads.add(read)
    read.startIfFinished()
    if (readers.some(({ state }) => state === 'closing')) read.abandon()
    return promise
  }
  return { next, return: leave }
}
