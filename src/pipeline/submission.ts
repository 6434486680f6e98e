/** Submits a single item to a pipeline, applying the overflow policy. */

import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { cloneData } from '../../protocols/envelope/values/clone.ts'
import { type ErrorCode, MeshError } from '../../protocols/errors.ts'
import type { Cancellable } from '../base/cancellation.ts'
import { abortable } from '../base/deadline.ts'
import { discardSource, sourceIn, takeSource } from '../base/source.ts'
import type { MessageOptions, WaitOptions } from '../messaging/types.ts'
import type { Loss } from './core/types.ts'
import type { ItemOwner, PipelineDriver } from './driver.ts'

export interface ItemOptions extends WaitOptions {
  /** The parent trace of every stage call, as for `agent.send`. Default: the trace of the message being handled. */
  trace?: MessageOptions['trace']
}

export type Outcome =
  | { status: 'done'; sequence: number; result: unknown }
  | { status: 'lost'; sequence: number; reason: 'skipped' | 'dead-lettered' | 'stopped'; loss: Loss }

/**
 * Copies an item, so that later mutation cannot affect it. An uncopyable value is passed on and fails at the first
 * stage. A stream cannot be copied, so the pipeline takes it over. Throws `ERR_CONFIG` if another call has it.
 */
export function itemOf(value: unknown): unknown {
  const source = sourceIn(value)
  if (source !== undefined) return takeSource(source)
  try {
    return cloneData(value)
  } catch {
    return value
  }
}

/** Closes a stream whose `send()` was refused before anything took it over. */
export function closingOnError<T>(item: unknown, sent: Promise<T>): Promise<T> {
  if (sourceIn(item) === undefined) return sent
  return sent.catch((error: unknown) => {
    discardSource(item)
    throw error
  })
}

/**
 * Resolves with the item's outcome. Aborting the signal cancels it. Rejects without admitting the item with
 * `ERR_BACKPRESSURE` (full under 'reject'), `ERR_QUEUE_FULL` (the wait queue is full too) or `ERR_STOPPED`.
 */
export async function submit(
  driver: PipelineDriver,
  item: unknown,
  overflow: 'buffer' | 'reject',
  signal: Cancellable | undefined,
  trace: TraceContext | undefined
): Promise<Outcome> {
  const { id, admission, highWatermark } = driver
  if (!admission.free && admission.closed === undefined) {
    const full = (code: ErrorCode, state: string): MeshError =>
      new MeshError(code, `Pipeline '${id}' is full ${state}. Retry later or raise highWatermark.`, {
        details: { pipeline: id, highWatermark }
      })
    if (overflow === 'reject') throw full('ERR_BACKPRESSURE', `with ${highWatermark} items`)
    if (admission.waiting >= highWatermark)
      throw full('ERR_QUEUE_FULL', `and ${admission.waiting} more items are waiting`)
  }
  const own = itemOf(item)
  const { promise, resolve, reject } = Promise.withResolvers<Outcome>()
  const owner: ItemOwner = {
    trace,
    finished: (sequence, result) => resolve({ status: 'done', sequence, result }),
    lost: (sequence, reason, loss) => resolve({ status: 'lost', sequence, reason, loss }),
    stopped(sequence, loss, error) {
      if (loss === undefined) reject(error)
      else resolve({ status: 'lost', sequence, reason: 'stopped', loss })
    }
  }
  let sequence: number | undefined
  try {
    sequence = await admission.pass(() => driver.enter(own, owner), signal)
    return await abortable(promise, signal, ({ reason }) => reason)
  } catch (error) {
    if (sequence === undefined) discardSource(own)
    else driver.withdraw(sequence)
    throw error
  }
}
