/** Maps an HTTP request's CloudEvent and `Prefer` header to send, request and publish options. */

import type { DeliveryGuarantee, Message } from '../../../protocols/envelope/message/message.ts'
import type { Headers } from '../../../protocols/http2/events.ts'
import { DEFAULTED_OPTIONS } from '../../base/core/retry.ts'
import { explicitOf } from '../../messaging/options/guarantee.ts'
import type { RequestOptions, SendOptions, Target } from '../../messaging/types.ts'

/** The parsed `Prefer` header (RFC 7240). */
export interface Preferences {
  /** Respond once the message is stored, without waiting for the handler. */
  readonly async: boolean
  /** How long the client will wait, in ms. */
  readonly wait: number | undefined
}

const NONE: Preferences = { async: false, wait: undefined }

export function preferencesOf(headers: Headers): Preferences {
  const prefer = headers['prefer']
  if (prefer === undefined) return NONE
  const wait = /(?:^|[,;\s])wait\s*=\s*"?(\d{1,7}(?:\.\d{1,3})?)/i.exec(String(prefer))?.[1]
  return {
    async: /(?:^|[,;\s])respond-async(?:$|[,;\s])/i.test(String(prefer)),
    wait: wait === undefined ? undefined : Number(wait) * 1_000
  }
}

/** Below the idle timeouts of common proxies. */
const DEFAULT_POLL_MS = 20_000
const MAX_POLL_MS = 300_000

/** How long to hold a long poll, in ms. */
export function pollTimeOf(headers: Headers): number {
  return Math.min(preferencesOf(headers).wait ?? DEFAULT_POLL_MS, MAX_POLL_MS)
}

export function targetOf(name: string, { routing }: Pick<Message, 'routing'>): Target {
  return routing?.instance === undefined ? name : { name, instance: routing.instance }
}

/**
 * The part of a guarantee that crosses a gateway. `lease`, `durable` and `replicated` describe only the sender.
 * A leased timeout is left out, because the other side would take it for a limit on the handler.
 */
export function requestedGuarantee(guarantee: DeliveryGuarantee): DeliveryGuarantee {
  const { lease, durable: _, replicated: __, explicit: ___, timeout, ...rest } = guarantee
  return lease === true || timeout === undefined ? rest : { ...rest, timeout }
}

/** `now` is wall-clock time in ms. */
export function sendOptionsOf(event: Message, { async, wait }: Preferences, now: number): SendOptions {
  const { guarantee } = event
  const { mode, ordering, group, ...rest } = guarantee ? requestedGuarantee(guarantee) : { mode: undefined }
  const options: SendOptions = { ...messageOptionsOf(event, now), delivery: mode, ordering, timeout: wait }
  if (group !== undefined) options.group = { name: group }
  if (guarantee !== undefined) options.guarantee = { ...rest, ...unsetDefaultsOf(guarantee) }
  if (async) options.durable = true
  return options
}

/** An event that a client forwards has its first sender's defaults. As an option, `maxRetries` would be a hard limit. */
function unsetDefaultsOf(guarantee: DeliveryGuarantee): object {
  const explicit = explicitOf(guarantee)
  return Object.fromEntries(DEFAULTED_OPTIONS.flatMap((name) => (explicit.includes(name) ? [] : [[name, undefined]])))
}

export function requestOptionsOf(event: Message, { wait }: Preferences, now: number): RequestOptions {
  const options: RequestOptions = messageOptionsOf(event, now)
  const timeout = Math.min(
    wait ?? event.guarantee?.timeout ?? Number.POSITIVE_INFINITY,
    options.ttl ?? Number.POSITIVE_INFINITY
  )
  if (timeout !== Number.POSITIVE_INFINITY) options.timeout = timeout
  return options
}

/** The delivery mode is left unset, because subscribers choose it. */
export function publishOptionsOf(event: Message, { async }: Preferences, now: number): SendOptions {
  const { ordering, group } = event.guarantee ?? {}
  return {
    ...messageOptionsOf(event, now),
    durable: async,
    ordering,
    group: group === undefined ? undefined : { name: group }
  }
}

function messageOptionsOf(event: Message, now: number): SendOptions & RequestOptions {
  const { id, type, subject, time, datacontenttype, dataschema, extensions, routing, qos } = event
  const options = { id, type, subject, time, datacontenttype, dataschema, extensions }
  if (routing === undefined && qos === undefined) return options
  return {
    ...options,
    key: routing?.key,
    priority: routing?.priority,
    consistency: qos?.consistency,
    ttl: qos?.deadline === undefined ? undefined : Math.max(0, qos.deadline - now)
  }
}
