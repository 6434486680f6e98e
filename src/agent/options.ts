import { MAX_ID_BYTES } from '../../protocols/envelope/header-layout.ts'
import { isLastTime } from '../../protocols/envelope/iso-time.ts'
import { checkAttributes } from '../../protocols/envelope/validate.ts'
import { MeshError } from '../../protocols/errors.ts'
import { MOST_ASKED } from '../core/delivery/outbox.ts'
import type { ProtectionOptions } from '../core/security/protection.ts'
import { MESSAGE_OPTIONS } from '../runtime/delivery/message-options.ts'
import type { HandlerOptions, MessageOptions, RequestOptions, Target, WaitOptions } from './types.ts'

/** What a caller gave, checked where it enters: every rule that is broken is `ERR_CONFIG` with `details.key`. */

/** ms, 34 years: what is longer is a slip, and the moment that it ends at might have no number on a link. */
const LONGEST = 2 ** 40
const DURATION = `a number of ms from 0 to ${LONGEST}`

const WAIT_OPTIONS = ['signal', 'timeout'] as const

/** Nothing else stands in what a caller gave than `signal`, `timeout` and `more`. Throws `ERR_CONFIG`. */
export function checkWaitKeys(options: object, ...more: readonly string[]): void {
  for (const key in options) {
    if (![...more, ...WAIT_OPTIONS].includes(key)) throw wrong(key, `left out: known are ${[...more, ...WAIT_OPTIONS]}`)
  }
}

/** Throws `ERR_CONFIG`. */
export function checkWait({ signal, timeout }: WaitOptions): void {
  if (timeout !== undefined && timeout !== Number.POSITIVE_INFINITY && !isDuration(timeout))
    throw wrong('timeout', `${DURATION}, or Infinity for a wait without a bound`)
  // Duck typing: a signal may be another realm's.
  if (signal !== undefined && typeof signal?.addEventListener !== 'function') throw wrong('signal', 'an AbortSignal')
}

/** What a message has of its own; what it shares with others of its conversation is checked with its template. */
export function checkMessage(options: MessageOptions & { key?: string | undefined }): void {
  const { id, key, ttl, time, extensions } = options
  checkWait(options)
  const isTime = time === undefined || isLastTime(time)
  if (!isTime || extensions !== undefined) checkAttributes({ time, extensions })
  if (id !== undefined && (id === '' || !isShort(id))) throw wrong('id', `a text of 1 to ${MAX_ID_BYTES} bytes`)
  if (key !== undefined && !isShort(key)) throw wrong('key', `a text of at most ${MAX_ID_BYTES} bytes`)
  if (ttl !== undefined && !isDuration(ttl)) throw wrong('ttl', DURATION)
}

/** Throws `ERR_CONFIG`. */
export function checkDelay(delay: unknown): void {
  if (delay !== undefined && !(isDuration(delay) && delay <= MOST_ASKED))
    throw wrong('delay', `a number of ms from 0 to ${MOST_ASKED}, a day`)
}

const PROTECTION = ['sign', 'authenticate', 'encrypt'] as const

/** The members of `SendOptions`. */
const SEND_OPTIONS = new Set([
  ...MESSAGE_OPTIONS,
  ...PROTECTION,
  ...['delivery', 'key', 'durable', 'to', 'delay', 'at'],
  ...['maxRetries', 'retryStrategy', 'acknowledgmentRequired', 'duplicateDetection', 'guarantee', 'signal', 'timeout']
])
/** The members of `RequestOptions`, and of what a message is: whoever spreads one's characteristics means no harm. */
const REQUEST_OPTIONS = new Set([
  ...MESSAGE_OPTIONS,
  ...PROTECTION,
  ...['delivery', 'key', 'idempotent', 'signal', 'timeout']
])
const TARGET = new Set(['name', 'peer', 'instance'])

/** A slip of the pen must not cost a guarantee. Throws `ERR_CONFIG`, `ERR_UNSUPPORTED`. */
export function checkSendOptions(options: object): void {
  for (const key in options) if (!SEND_OPTIONS.has(key)) refuse(options, key, 'send')
}

/** The same of a request, of which nothing is durable. Throws `ERR_CONFIG`, `ERR_UNSUPPORTED`. */
export function checkRequestOptions(options: RequestOptions): void {
  for (const key in options) if (!REQUEST_OPTIONS.has(key)) refuse(options, key, 'a request')
  const { idempotent, delivery } = options as RequestOptions & { delivery?: unknown }
  if (delivery === 'exactly-once') throw wrong('delivery', 'left out: a request is answered once or fails')
  if (idempotent !== undefined && typeof idempotent !== 'boolean') throw wrong('idempotent', 'true or false')
}

function refuse(options: object, key: string, call: string): void {
  if (key === 'to') {
    const message = 'request() and stream() have no option "to". To ask every instance, use gather().'
    throw new MeshError('ERR_CONFIG', message, { details: { key } })
  }
  if (key !== 'durable') throw misplaced(call, key)
  // Asked not to do what it cannot do, it does not.
  if ((options as Record<string, unknown>)[key]) throw unbuilt(key)
}

/** Throws `ERR_CONFIG`. */
export function isExactlyOnce({ delivery }: HandlerOptions): boolean {
  if (delivery === undefined || delivery === 'exactly-once') return delivery !== undefined
  throw wrong('delivery', `'exactly-once' or left out: a message's own is its sender's choice`)
}

/** How many a handler may have under way at once. Throws `ERR_CONFIG`. */
export function concurrencyOf(options: HandlerOptions, fallback: number): number {
  const { concurrency = fallback, delivery: _, maxDuration: __, ...unknown } = options
  const [key] = Object.keys(unknown)
  if (key !== undefined) throw new MeshError('ERR_CONFIG', `${key} is no option of a handler`, { details: { key } })
  if (!Number.isInteger(concurrency) || concurrency < 1) {
    throw new MeshError('ERR_CONFIG', 'concurrency is a whole number, at least 1', { details: { key: 'concurrency' } })
  }
  return concurrency
}

/** Throws `ERR_CONFIG`. */
export function maxDurationOf({ maxDuration }: HandlerOptions): number | undefined {
  if (maxDuration === undefined || maxDuration === Infinity || (isDuration(maxDuration) && maxDuration > 0))
    return maxDuration
  throw wrong('maxDuration', 'a positive number of ms, or Infinity')
}

/** Protection is asked for plainly, or not at all. Throws `ERR_CONFIG`. */
export function checkProtection(options: ProtectionOptions): void {
  for (const key of PROTECTION) {
    const value: unknown = options[key]
    if (value !== undefined && typeof value !== 'boolean') throw wrong(key, 'true or false')
  }
}

function unbuilt(key: string): MeshError {
  return new MeshError('ERR_UNSUPPORTED', `${key} is not supported by this build`, { details: { key } })
}

/**
 * The parts of a target; a PeerId as its text. An instance is one registration and needs no more: what stands beside it, as in an
 * `Agent` or what `node.agents()` has, describes it. Without one each member counts. Throws `ERR_CONFIG`.
 */
export function partsOf(target: Target): { name: string; peer: string | undefined; instance: string | undefined } {
  if (typeof target === 'string') return { name: named(target), peer: undefined, instance: undefined }
  if (typeof target !== 'object' || target === null) throw wrong('target', 'the name of an agent or an object with it')
  const { name, peer, instance } = target
  if (instance === undefined) {
    for (const key in target) if (!TARGET.has(key)) throw misplaced('a target', key)
  } else if (typeof instance !== 'string' || instance === '')
    throw wrong('instance', 'the text that an agent has there')
  return { name: named(name), peer: peer?.toString(), instance }
}

function named(name: unknown): string {
  if (typeof name !== 'string' || name === '') throw wrong('target', 'the name of an agent, a text that is not empty')
  return name
}

function isShort(value: unknown): boolean {
  return typeof value === 'string' && value.isWellFormed() && Buffer.byteLength(value) <= MAX_ID_BYTES
}

export function isDuration(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= LONGEST
}

export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

function misplaced(call: string, key: string): MeshError {
  return new MeshError('ERR_CONFIG', `${call} takes no ${key}`, { details: { key } })
}

export function wrong(key: string, must: string): MeshError {
  return new MeshError('ERR_CONFIG', `${key} must be ${must}`, { details: { key } })
}
