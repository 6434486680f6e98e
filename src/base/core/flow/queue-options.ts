import { optionError } from '../option-errors.ts'
import type { QueueLimits } from './watermarks.ts'

/** User options for a bounded queue, which `queueLimitsOf` validates and completes. */
export interface QueueOptions {
  highWatermark?: number | undefined
  lowWatermark?: number | undefined
  maxQueue?: { messages?: number | undefined; bytes?: number | undefined } | undefined
}

/** Default watermarks are lowered to fit a smaller `maxQueue`. Throws `ERR_CONFIG`. */
export function queueLimitsOf(options: QueueOptions, defaults: QueueLimits): QueueLimits {
  const given = options.maxQueue ?? {}
  if (Object(given) !== given) throw optionError('maxQueue', 'must be an object')
  for (const key of Object.keys(given)) {
    if (key !== 'messages' && key !== 'bytes') throw optionError(`maxQueue.${key}`, 'not supported')
  }
  const { messages = defaults.maxQueue.messages, bytes = defaults.maxQueue.bytes } = given
  const highWatermark = options.highWatermark ?? Math.min(defaults.highWatermark, messages)
  const lowWatermark = options.lowWatermark ?? Math.min(defaults.lowWatermark, Math.floor(highWatermark / 4))
  whole('maxQueue.messages', messages, 1)
  whole('maxQueue.bytes', bytes, 1)
  whole('highWatermark', highWatermark, 1)
  whole('lowWatermark', lowWatermark, 0)
  if (highWatermark > messages) throw optionError('highWatermark', 'must not exceed maxQueue.messages')
  if (lowWatermark >= highWatermark) throw optionError('lowWatermark', 'must be below highWatermark')
  return { highWatermark, lowWatermark, maxQueue: { messages, bytes } }
}

function whole(key: string, value: number, min: number): void {
  if (!Number.isSafeInteger(value) || value < min)
    throw optionError(key, `must be an integer of at least ${min}, not ${value}`)
}
