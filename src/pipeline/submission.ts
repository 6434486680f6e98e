/** Submits a single item to a pipeline, applying the overflow policy. */

import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { cloneData } from '../../protocols/envelope/values/clone.ts'
import { type ErrorCode, MeshError } from '../../protocols/errors.ts'
import type { Cancellable } from '../base/cancellation.ts'
import { abortable } from '../base/deadline.ts'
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
 * stage.
 */
export function itemOf(value: unknown): unknown {
  try {
    return cloneData(value)
  } catch {
    return value
  }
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
  trace: TraceContext | undefined,
  submitter?: string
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
    finished(sequence, result) {
      driver.release()
      resolve({ status: 'done', sequence, result })
    },
    lost: (sequence, reason, loss) => resolve({ status: 'lost', sequence, reason, loss }),
    stopped(sequence, loss, error) {
      if (loss === undefined) reject(error)
      else resolve({ status: 'lost', sequence, reason: 'stopped', loss })
    }
  }
  const sequence = await admission.pass(() => driver.enter(own, owner, submitter), signal)
  try {
    return await abortable(promise, signal, ({ reason }) => reason)
  } catch (error) {
    driver.withdraw(sequence)
    throw error
  }
}
