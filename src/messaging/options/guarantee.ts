import type { Delivery, DeliveryGuarantee, RetryStrategy } from '../../../protocols/envelope/message/message.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { DEFAULT_MAX_RETRIES, DEFAULTED_OPTIONS, type RetryPolicy } from '../../base/core/retry.ts'
import type { GuaranteeOptions, SendOptions } from '../types.ts'
import { checkDelay, checkRetryFor, isCount, isDuration } from './options.ts'

/** A message's delivery guarantee, resolved from its send options and validated. */
export interface Guarantee {
  readonly delivery: Delivery
  /** The timeout of one attempt, in ms. */
  readonly timeout: number
  /** The receiver renews `timeout` while its handler runs. */
  readonly lease: boolean
  readonly policy: RetryPolicy
  /** Whether the receiver must acknowledge. Otherwise the send ends when a link accepts the message. */
  readonly acknowledged: boolean
  /** The message carries a sequence number so that the receiver can detect duplicates. */
  readonly numbered: boolean
  /** The message is kept on disk until it is settled. */
  readonly durable: boolean
}

export interface GuaranteeDefaults {
  deliveryTimeout: number
  deliveryLease?: boolean
  maxRetries: number
}

const DELIVERIES: readonly Delivery[] = ['at-most-once', 'at-least-once', 'exactly-once']
const STRATEGIES: readonly RetryStrategy[] = ['fixed', 'linear', 'exponential']
const MEMBERS = new Set([
  'timeout',
  'retryStrategy',
  'maxRetries',
  'retryDelay',
  'maxRetryDelay',
  'retryFor',
  'acknowledgmentRequired',
  'duplicateDetection'
])

/**
 * Top-level options take precedence over those in `guarantee`. `given` has the options before any defaults were added.
 * Throws `ERR_CONFIG`.
 */
export function guaranteeOf(
  options: SendOptions,
  implied: Delivery,
  defaults: GuaranteeDefaults,
  given = options
): Guarantee {
  const { guarantee = {}, delivery = implied, durable = false } = options
  checkMembers(guarantee)
  if (!DELIVERIES.includes(delivery)) throw invalidOption('delivery', `one of ${DELIVERIES.join(', ')}`)
  if (typeof durable !== 'boolean') throw invalidOption('durable', "true, false or 'replicated'")
  const { timeout = defaults.deliveryTimeout } = guarantee
  if (!isDuration(timeout) || timeout === 0 || timeout > MAX_TIMER) {
    throw invalidOption('guarantee.timeout', `a number of ms above 0 and at most ${MAX_TIMER}`)
  }
  const strategy = memberOf(options, 'retryStrategy') ?? 'exponential'
  if (!STRATEGIES.includes(strategy))
    throw invalidOption(keyOf(options, 'retryStrategy'), `one of ${STRATEGIES.join(', ')}`)
  const maxRetries = memberOf(options, 'maxRetries') ?? defaults.maxRetries
  if (!isCount(maxRetries)) throw invalidOption(keyOf(options, 'maxRetries'), 'a non-negative integer')
  const [retryDelay, maxRetryDelay] = (['retryDelay', 'maxRetryDelay'] as const).map((name) => {
    checkDelay(memberOf(options, name), keyOf(options, name))
    return memberOf(options, name)
  })
  if (retryDelay !== undefined && maxRetryDelay !== undefined && maxRetryDelay < retryDelay)
    throw invalidOption(keyOf(options, 'maxRetryDelay'), `at least retryDelay, which is ${retryDelay}`)
  const retryFor = memberOf(options, 'retryFor')
  checkRetryFor(retryFor, keyOf(options, 'retryFor'))
  const policy = {
    strategy,
    maxRetries,
    explicit: DEFAULTED_OPTIONS.filter((name) => memberOf(given, name) !== undefined),
    ...(retryFor !== undefined && { retryFor }),
    ...((retryDelay ?? maxRetryDelay) !== undefined && { retryDelay, maxRetryDelay })
  }
  const acknowledged = flag(options, 'acknowledgmentRequired') ?? delivery !== 'at-most-once'
  const detected = flag(options, 'duplicateDetection') ?? false
  checkTogether(options, delivery, durable, acknowledged, detected)
  const numbered = acknowledged && (delivery === 'exactly-once' || durable || detected)
  const lease = guarantee.timeout === undefined && defaults.deliveryLease === true
  return {
    delivery,
    timeout,
    lease,
    policy,
    acknowledged,
    numbered,
    durable
  }
}

/** Rebuilds the guarantee of a stored message. */
export function storedGuarantee(
  requested: DeliveryGuarantee | undefined,
  durable: boolean,
  { deliveryTimeout, maxRetries }: GuaranteeDefaults
): Guarantee {
  const delivery = requested?.mode ?? 'at-least-once'
  const acknowledged = requested?.acknowledgmentRequired !== false
  return {
    delivery,
    timeout: requested?.timeout ?? deliveryTimeout,
    lease: requested?.lease === true,
    policy: {
      strategy: requested?.retryStrategy ?? 'exponential',
      maxRetries: requested?.maxRetries ?? maxRetries,
      retryDelay: requested?.retryDelay,
      maxRetryDelay: requested?.maxRetryDelay,
      retryFor: requested?.retryFor,
      explicit: requested && explicitOf(requested)
    },
    acknowledged,
    numbered: acknowledged && (delivery === 'exactly-once' || durable || requested?.duplicateDetection === true),
    durable
  }
}

/** The options that the caller has set. A durable message with only defaults, the usual case, does not carry the list. */
export function explicitOf(guarantee: DeliveryGuarantee): readonly string[] {
  const { explicit, durable, maxRetries, retryDelay, maxRetryDelay } = guarantee
  const hasDefaults = maxRetries === DEFAULT_MAX_RETRIES && (retryDelay ?? maxRetryDelay) === undefined
  return explicit ?? (durable && hasDefaults ? [] : DEFAULTED_OPTIONS)
}

const MAX_TIMER = 2 ** 31 - 1

type Shared = Exclude<keyof GuaranteeOptions, 'timeout'>

function memberOf<K extends Shared>(options: SendOptions, name: K): SendOptions[K] {
  return options[name] ?? options.guarantee?.[name]
}

/** The option's path as the caller wrote it, for error messages. */
function keyOf(options: SendOptions, name: Shared): string {
  return options[name] === undefined ? `guarantee.${name}` : name
}

function flag(options: SendOptions, name: 'acknowledgmentRequired' | 'duplicateDetection'): boolean | undefined {
  const value: unknown = memberOf(options, name)
  if (value !== undefined && typeof value !== 'boolean') throw invalidOption(keyOf(options, name), 'true or false')
  return value
}

function checkMembers(guarantee: GuaranteeOptions): void {
  if (typeof guarantee !== 'object' || guarantee === null) throw invalidOption('guarantee', 'an object')
  for (const key of Object.keys(guarantee)) {
    if (!MEMBERS.has(key)) throw invalidOption(`guarantee.${key}`, `one of ${[...MEMBERS].join(', ')}`)
  }
}

/** Rejects contradictory options, because any interpretation would silently break one of them. */
function checkTogether(
  options: SendOptions,
  delivery: Delivery,
  durable: boolean,
  acknowledged: boolean,
  detected: boolean
): void {
  if (delivery === 'at-most-once') {
    if (durable) throw invalidOption('durable', 'false with at-most-once delivery, which stores nothing')
    if (acknowledged) throw invalidOption(keyOf(options, 'acknowledgmentRequired'), 'false with at-most-once')
    if (detected)
      throw invalidOption(
        keyOf(options, 'duplicateDetection'),
        'false with at-most-once delivery, which sends no duplicates'
      )
  } else if (!acknowledged && (delivery === 'exactly-once' || detected)) {
    const why = 'true with exactly-once delivery or duplicateDetection, which rely on acknowledgements'
    throw invalidOption(keyOf(options, 'acknowledgmentRequired'), why)
  }
}
