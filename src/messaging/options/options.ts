import { MAX_ID_BYTES } from '../../../protocols/envelope/header/header-layout.ts'
import { isLastTime } from '../../../protocols/envelope/message/iso-time.ts'
import { checkAttributes } from '../../../protocols/envelope/message/validate.ts'
import type { RetryOptions } from '../../../protocols/errors.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { invalidOption, optionError, unknownOption } from '../../base/core/option-errors.ts'
import type { ProtectionOptions } from '../../base/core/protection.ts'
import { MAX_RETRY_AFTER } from '../../base/core/retry.ts'
import type { MessageOptions, RequestOptions, Target, WaitOptions } from '../types.ts'

/** Validates the options of public calls. Invalid ones throw `ERR_CONFIG` with the option's name in `details.key`. */

/** 34 years. A longer duration is a mistake, and its deadline might not fit the wire format. */
const MAX_DURATION_MS = 2 ** 40
const DURATION = `a number of ms from 0 to ${MAX_DURATION_MS}`

const WAIT_OPTIONS = ['signal', 'timeout'] as const

/** Rejects every key except `signal`, `timeout` and those in `more`. */
export function checkWaitKeys(options: object, ...more: readonly string[]): void {
  for (const key in options) {
    if (![...more, ...WAIT_OPTIONS].includes(key))
      throw optionError(key, `unknown option. The valid options are ${[...more, ...WAIT_OPTIONS].join(', ')}.`)
  }
}

/** Throws `ERR_CONFIG`. */
export function checkWait({ signal, timeout }: WaitOptions): void {
  if (timeout !== undefined && timeout !== Number.POSITIVE_INFINITY && !isDuration(timeout))
    throw invalidOption('timeout', `${DURATION}, or Infinity for no timeout`)
  // Avoid `instanceof`, because the signal may come from another realm.
  if (signal !== undefined && typeof signal?.addEventListener !== 'function')
    throw invalidOption('signal', 'an AbortSignal')
}

/** Validates the per-message options. Shared options are validated when the template is built. */
export function checkMessage(options: MessageOptions & { key?: string | undefined }): void {
  const { id, key, ttl, time, extensions } = options
  checkWait(options)
  const isTime = time === undefined || isLastTime(time)
  if (!isTime || extensions !== undefined) checkAttributes({ time, extensions })
  if (id !== undefined && (id === '' || !isShort(id)))
    throw invalidOption('id', `a string of 1 to ${MAX_ID_BYTES} bytes`)
  if (key !== undefined && !isShort(key)) throw invalidOption('key', `a string of at most ${MAX_ID_BYTES} bytes`)
  if (ttl !== undefined && !isDuration(ttl)) throw invalidOption('ttl', DURATION)
}

/** Throws `ERR_CONFIG`. */
export function checkDelay(delay: unknown, key = 'delay'): void {
  if (delay !== undefined && !(isDuration(delay) && delay <= MAX_RETRY_AFTER))
    throw invalidOption(key, `a number of ms from 0 to ${MAX_RETRY_AFTER} (one day)`)
}

/** The option names common to sends, requests and publications, used to reject unknown options. */
export const MESSAGE_OPTIONS: readonly string[] = [
  'type',
  'id',
  'subject',
  'time',
  'datacontenttype',
  'dataschema',
  'extensions',
  'trace',
  'priority',
  'consistency',
  'latency',
  'ordering',
  'group',
  'ttl',
  'delegation'
]

const PROTECTION = ['sign', 'authenticate', 'encrypt'] as const

/** The members of `SendOptions`. */
const SEND_OPTIONS = new Set([
  ...MESSAGE_OPTIONS,
  ...PROTECTION,
  ...['delivery', 'key', 'durable', 'rerun', 'to', 'delay', 'at'],
  ...['tenant', 'budget', 'onKey', 'maxDelay'],
  ...['maxRetries', 'retryStrategy', 'retryDelay', 'maxRetryDelay', 'retryFor'],
  ...['acknowledgmentRequired', 'duplicateDetection', 'guarantee', 'signal', 'timeout']
])
/** The members of `RequestOptions`, plus `delivery` so that callers can spread a type's characteristics. */
const REQUEST_OPTIONS = new Set([
  ...MESSAGE_OPTIONS,
  ...PROTECTION,
  ...['delivery', 'key', 'idempotent', 'signal', 'timeout']
])
const TARGET = new Set(['name', 'peer', 'instance'])

/** Rejects unknown options, so that a typo cannot silently weaken a guarantee. */
export function checkSendOptions(options: object): void {
  for (const key in options) if (!SEND_OPTIONS.has(key)) refuse(options, key, 'send()')
}

/** Rejects unknown options. Requests cannot be durable (`ERR_UNSUPPORTED`) or exactly-once. */
export function checkRequestOptions(options: RequestOptions): void {
  for (const key in options) if (!REQUEST_OPTIONS.has(key)) refuse(options, key, 'A request')
  const { idempotent, delivery } = options as RequestOptions & { delivery?: unknown }
  if (delivery === 'exactly-once')
    throw invalidOption('delivery', 'omitted for a request. For exactly-once delivery, use send()')
  if (idempotent !== undefined && typeof idempotent !== 'boolean') throw invalidOption('idempotent', 'true or false')
}

function refuse(options: object, key: string, call: string): void {
  if (key === 'to') {
    const message = 'request() and stream() have no option "to". To ask every instance, use gather().'
    throw new MeshError('ERR_CONFIG', message, { details: { key } })
  }
  if (key !== 'durable') throw unknownOption(call, key)
  // `durable: false` is harmless.
  if ((options as Record<string, unknown>)[key]) throw unsupportedOption(key)
}

/** Requires booleans, so that protection never depends on truthiness. */
export function checkProtection(options: ProtectionOptions): void {
  if (options.sign === undefined && options.authenticate === undefined && options.encrypt === undefined) return
  for (const key of PROTECTION) {
    const value: unknown = options[key]
    if (value !== undefined && typeof value !== 'boolean') throw invalidOption(key, 'true or false')
  }
}

function unsupportedOption(key: string): MeshError {
  return new MeshError('ERR_UNSUPPORTED', `Requests do not support "${key}". Use send().`, { details: { key } })
}

/**
 * Normalizes a target. Unknown keys are rejected unless it has an `instance`, so that an `Agent` or an entry of
 * `node.agents()` can be used as a target. Throws `ERR_CONFIG`.
 */
export function partsOf(target: Target): { name: string; peer: string | undefined; instance: string | undefined } {
  if (typeof target === 'string') return { name: named(target), peer: undefined, instance: undefined }
  if (typeof target !== 'object' || target === null)
    throw invalidOption('target', 'an agent name or an object with a "name"')
  const { name, peer, instance } = target
  if (instance === undefined) {
    for (const key in target) if (!TARGET.has(key)) throw unknownOption('A target', key)
  } else if (typeof instance !== 'string' || instance === '')
    throw invalidOption('instance', 'a non-empty string, such as agent.instance')
  return { name: named(name), peer: peer?.toString(), instance }
}

function named(name: unknown): string {
  if (typeof name !== 'string' || name === '') throw invalidOption('target', 'a non-empty agent name')
  return name
}

function isShort(value: unknown): boolean {
  return typeof value === 'string' && value.isWellFormed() && Buffer.byteLength(value) <= MAX_ID_BYTES
}

export function isDuration(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= MAX_DURATION_MS
}

export const RETRY_OPTIONS = ['maxRetries', 'retryDelay', 'retryFor'] as const

/** The retry options that are set, or undefined if there are none. Throws `ERR_CONFIG`. */
export function retryOptionsOf(options: RetryOptions): RetryOptions | undefined {
  const { maxRetries, retryDelay, retryFor } = options
  if (maxRetries !== undefined && !isCount(maxRetries)) throw invalidOption('maxRetries', 'a non-negative integer')
  checkDelay(retryDelay, 'retryDelay')
  checkRetryFor(retryFor)
  const entries = RETRY_OPTIONS.flatMap((name) => (options[name] === undefined ? [] : [[name, options[name]]]))
  return entries.length === 0 ? undefined : Object.fromEntries(entries)
}

export function checkRetryFor(ms: unknown, key = 'retryFor'): void {
  if (ms !== undefined && !isDuration(ms)) throw invalidOption(key, `a number of ms from 0 to ${MAX_DURATION_MS}`)
}

export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
