/** Validates the options of `publish()` and `subscribe()`. */

import { isDate } from 'node:util/types'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MAX_PEER_BYTES } from '../../../protocols/publish-subscribe/constants.ts'
import { OVERFLOW_STRATEGIES } from '../../base/core/flow/overflow.ts'
import { queueLimitsOf } from '../../base/core/flow/queue-options.ts'
import { DEFAULT_QUEUE_LIMITS, type QueueLimits } from '../../base/core/flow/watermarks.ts'
import { optionError } from '../../base/core/option-errors.ts'
import { MESSAGE_OPTIONS } from '../../messaging/options/options.ts'
import type { LogOffset, SubscribeOptions } from './types.ts'

const SUBSCRIBE_KEYS = new Set([
  ...['filter', 'delivery', 'overflow', 'highWatermark', 'lowWatermark', 'maxQueue', 'redirect'],
  ...['durable', 'name', 'from', 'queue']
])
/** Includes the message options, which are validated when the message is built. */
const PUBLISH_KEYS = new Set([
  ...['delivery', 'waitFor', 'timeout', 'signal', 'durable', 'key', 'sign', 'authenticate', 'encrypt'],
  ...MESSAGE_OPTIONS
])
const DELIVERIES = new Set(['at-most-once', 'at-least-once'])

/** Throws `ERR_CONFIG` for the first unknown option. */
function checkKeys(options: object, keys: ReadonlySet<string>, prefix = ''): void {
  if (Object(options) !== options) throw optionError('options', 'must be an object')
  for (const key in options) {
    if (!keys.has(key) && Reflect.get(options, key) !== undefined) throw optionError(prefix + key, 'unknown option')
  }
}

/** Returns the subscription's queue limits. Throws `ERR_CONFIG`. */
export function checkSubscribe(options: SubscribeOptions): QueueLimits {
  checkKeys(options, SUBSCRIBE_KEYS)
  if (!DELIVERIES.has(options.delivery ?? 'at-most-once'))
    throw optionError('delivery', `"${options.delivery}" is not supported. Use 'at-most-once' or 'at-least-once'.`)
  if (!OVERFLOW_STRATEGIES.includes(options.overflow ?? 'reject'))
    throw optionError(
      'overflow',
      `"${options.overflow}" is not supported. Use one of ${OVERFLOW_STRATEGIES.join(', ')}.`
    )
  checkQueue(options)
  checkLog(options)
  if (deliveryOf(options) === 'at-least-once' && (options.overflow ?? 'reject') !== 'reject')
    throw optionError('overflow', `"${options.overflow}" can lose messages. At-least-once delivery requires 'reject'.`)
  const named = typeof options.redirect === 'object' ? options.redirect?.name : options.redirect
  if ((options.overflow === 'redirect') !== (typeof named === 'string' && named !== ''))
    throw optionError('redirect', "must name an agent if overflow is 'redirect', and must be omitted otherwise")
  if (options.filter !== undefined && typeof options.filter !== 'function')
    throw optionError('filter', 'must be a function')
  return queueLimitsOf(options, DEFAULT_QUEUE_LIMITS)
}

/** The key of an internal subscribe option. With it, the subscription gets a gap rather than make a publisher wait. */
export const YIELDS: unique symbol = Symbol('yields')

/** Only `overflow`, which may drop messages, makes at-most-once delivery the default. */
export function deliveryOf(options: SubscribeOptions): 'at-most-once' | 'at-least-once' {
  return options.delivery ?? (options.overflow === undefined || readsLogs(options) ? 'at-least-once' : 'at-most-once')
}

/** Whether a loop that ends leaves its current message for the next loop. Otherwise the message counts as read. */
export function redeliversOnExit(options: SubscribeOptions): boolean {
  return options.delivery === 'at-least-once' || readsLogs(options)
}

/** Whether the subscription chooses its start in the publishers' logs, and has positions. */
export function readsLogs({ durable, from }: SubscribeOptions): boolean {
  return Boolean(durable) || from !== undefined
}

const MAX_NAME_LENGTH = 128
const FROM_KEYS = new Set(['time', 'sequence', 'publisher', 'after'])

function checkDurable(durable: unknown): void {
  if (durable !== undefined && typeof durable !== 'boolean' && durable !== 'replicated')
    throw optionError('durable', "must be true, false or 'replicated'")
}

function checkLog(options: SubscribeOptions): void {
  const { durable, name, queue } = options
  checkDurable(durable)
  if (durable && name === undefined && queue === undefined)
    throw optionError('name', 'is required for a durable subscription')
  if (name !== undefined && !durable) throw optionError('name', `requires "durable": true or 'replicated'`)
  if (name !== undefined && !isName(name))
    throw optionError('name', `must be a string of 1 to ${MAX_NAME_LENGTH} characters`)
  if (readsLogs(options) && options.delivery === 'at-most-once')
    throw optionError('delivery', 'must be \'at-least-once\' with "durable" or "from"')
  checkFrom(options.from)
  if (durable && typeof options.from === 'object' && 'after' in options.from)
    throw optionError('from.after', 'cannot be combined with "durable", which stores its own positions')
}

function checkQueue(options: SubscribeOptions): void {
  if (options.queue === undefined) return
  if (!isName(options.queue)) throw optionError('queue', `must be a string of 1 to ${MAX_NAME_LENGTH} characters`)
  if (options.durable === true)
    throw optionError(
      'queue',
      'cannot be combined with "durable: true". Use durable: \'replicated\', which members share.'
    )
  if (typeof options.from === 'object' && 'after' in options.from)
    throw optionError('queue', 'cannot be combined with "from.after", because the members share one position')
  for (const key of ['overflow', 'redirect', 'highWatermark', 'lowWatermark'] as const) {
    if (options[key] === undefined) continue
    throw optionError('queue', `cannot be combined with "${key}", because the backlog stays at the publisher`)
  }
}

function isName(name: unknown): boolean {
  return typeof name === 'string' && name !== '' && name.length <= MAX_NAME_LENGTH && name.isWellFormed()
}

function checkFrom(from: SubscribeOptions['from']): void {
  if (from === undefined || from === 'now' || from === 'start') return
  if (Object(from) !== from) throw optionError('from', "must be 'now', 'start', { time } or { sequence }")
  checkKeys(from, FROM_KEYS, 'from.')
  const { time, sequence, publisher } = from
  if ((time === undefined) === (sequence === undefined))
    throw optionError('from', 'must have exactly one of "time" and "sequence"')
  if (sequence !== undefined && !(Number.isSafeInteger(sequence) && sequence >= 1))
    throw optionError('from.sequence', 'must be a positive integer')
  if (time !== undefined && !isTime(time)) throw optionError('from.time', 'must be a Date or a timestamp in ms')
  if (publisher !== undefined && !isPeer(publisher))
    throw optionError('from.publisher', 'must be a PeerId or its string form')
  if ('after' in from && !(Array.isArray(from.after) && from.after.every(isOffset)))
    throw optionError('from.after', 'must be an array of subscription.position values')
}

function isOffset(offset: unknown): boolean {
  const { publisher, epoch, sequence } = Object(offset) as Partial<LogOffset>
  return isPeer(publisher) && Number.isSafeInteger(epoch) && Number.isSafeInteger(sequence) && sequence! >= 0
}

/** Times outside the safe integer range cannot be encoded. */
function isTime(time: unknown): boolean {
  return (isDate(time) || typeof time === 'number') && Math.abs(Number(time)) <= Number.MAX_SAFE_INTEGER
}

function isPeer(publisher: unknown): boolean {
  const text = typeof publisher === 'object' ? publisher?.toString() : publisher
  return typeof text === 'string' && text !== '' && text.length <= MAX_PEER_BYTES
}

export function checkPublish(
  options: object & {
    delivery?: string | undefined
    durable?: unknown
    waitFor?: { subscribers: number } | undefined
    timeout?: number | undefined
  }
): void {
  checkKeys(options, PUBLISH_KEYS)
  const { delivery = 'at-most-once', durable, waitFor, timeout } = options
  if (durable) checkDurable(durable)
  if (!DELIVERIES.has(delivery))
    throw optionError('delivery', "must be 'at-most-once' or 'at-least-once' for a publication")
  if (waitFor !== undefined && !(Number.isSafeInteger(waitFor?.subscribers) && waitFor.subscribers >= 1)) {
    throw optionError('waitFor.subscribers', 'must be a positive integer')
  }
  if (timeout !== undefined && !(timeout >= 0)) throw optionError('timeout', 'must be a non-negative number')
}

/** Whether the publication is totally ordered. */
export function isOrdered({ guarantee }: Message): boolean {
  return guarantee?.ordering === 'total'
}
