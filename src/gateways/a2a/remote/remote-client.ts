/** The HTTP requests of one call to a remote A2A agent, and what their failures mean. */

import type { AgentCard, SendMessageRequest, StreamResponse, Task } from '@a2a-js/sdk'
import type { Client, RequestOptions } from '@a2a-js/sdk/client'
import { propertyOf } from '../../../../protocols/errors.ts'
import { creditedUntil } from '../../../base/core/flow/least-rate.ts'
import { backoff, RETRY_BASE, RETRY_MAX } from '../../../base/core/retry.ts'
import { afterStall } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import { pause } from '../../timers.ts'
import { endsTask, refusalOf } from '../refusal.ts'
import { createClient, type WatchedRequest } from './connect.ts'

const CANCEL_TIMEOUT_MS = 2_000
/** The time without progress. It doubles when it expires, because the agent may need longer to load a large task. */
const FIRST_GET_TIMEOUT_MS = 10_000
const MAX_GET_TIMEOUT_MS = 160_000
const MAX_RETRY_AFTER_MS = 600_000
/** The errors of a request that has not left this node. */
const NOT_CONNECTED: readonly unknown[] = ['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'UND_ERR_CONNECT_TIMEOUT']

/** Keeps a request's response, because the SDK's errors lack its status and headers. */
type Exchange = { response?: Response; movedAt?: number }
type Options = RequestOptions & { readonly signal: AbortSignal }

/** Each request uses the latest card, because a deployment may move the agent's endpoint. */
export class RemoteClient {
  readonly #connect: (exchange: Exchange) => Promise<Client>
  readonly #clock: Clock
  #lastGet: Exchange = {}
  #lastSend: Exchange = {}
  #getTimeouts = 0

  constructor(card: () => AgentCard, send: typeof fetch, clock: Clock) {
    this.#connect = (exchange) =>
      createClient(card(), async (input, init) => {
        const arrived = (bytes: number): void => {
          exchange.movedAt = creditedUntil(exchange.movedAt ?? clock.monotonic(), bytes, clock.monotonic())
        }
        return (exchange.response = await send(input, { ...init, arrived } as WatchedRequest))
      })
    this.#clock = clock
  }

  /** When the response to `send` last advanced, in monotonic ms. Heartbeats are too small to keep it current. */
  readonly streamMovedAt = (): number => this.#lastSend.movedAt ?? Number.NEGATIVE_INFINITY

  /** Repeats the request for up to `wait` ms, but only while it is certain that the agent has not run it. */
  async *send(
    request: SendMessageRequest,
    options: Options,
    wait: number,
    waiting: AbortSignal
  ): AsyncGenerator<StreamResponse> {
    const end = this.#clock.monotonic() + wait
    for (let retries = 0; ; retries++) {
      const exchange: Exchange = (this.#lastSend = {})
      try {
        return yield* (await this.#connect(exchange)).sendMessageStream(request, options)
      } catch (error) {
        const delay = backoff(RETRY_BASE, retries, RETRY_MAX)
        if (!hasNotRun(exchange, error) || this.#clock.monotonic() + this.#delayOf(delay, exchange) > end) throw error
        await this.pause(delay, waiting, exchange)
      }
    }
  }

  async get(id: string, options: Options): Promise<Task> {
    const exchange: Exchange = (this.#lastGet = {})
    const client = await this.#connect(exchange)
    const late = new AbortController()
    const timeout = backoff(FIRST_GET_TIMEOUT_MS, this.#getTimeouts, MAX_GET_TIMEOUT_MS)
    const movedAt = (): number => exchange.movedAt ?? Number.NEGATIVE_INFINITY
    const timer = afterStall(this.#clock, timeout, movedAt, () => {
      this.#getTimeouts++
      late.abort()
    })
    const signal = AbortSignal.any([options.signal, late.signal])
    return client.getTask({ tenant: '', id, historyLength: 0 }, { ...options, signal }).finally(() => timer.cancel())
  }

  async cancel(id: string): Promise<void> {
    const client = await this.#connect({})
    await client.cancelTask({ tenant: '', id, metadata: undefined }, { signal: AbortSignal.timeout(CANCEL_TIMEOUT_MS) })
  }

  /** Whether the agent itself has refused the request. Any other failure may be an outage. */
  isRefusal(error: unknown): boolean {
    const refusal = refusalOf(error)
    if ([401, 403].includes(this.#lastGet.response?.status ?? 0)) return true
    return refusal !== undefined && (endsTask(refusal) || refusal.name === 'RequestMalformedError')
  }

  /** Waits for `ms`, or for as long as the response asks. */
  pause(ms: number, signal: AbortSignal, exchange: Exchange = this.#lastGet): Promise<void> {
    return pause(this.#clock, this.#delayOf(ms, exchange), signal)
  }

  #delayOf(ms: number, { response }: Exchange): number {
    const header = response?.headers.get('retry-after') ?? ''
    const asked = /^[\d.]*$/.test(header) ? 1_000 * Number(header) : Date.parse(header) - this.#clock.now()
    return Math.max(ms, Math.min(asked || 0, MAX_RETRY_AFTER_MS))
  }
}

/** Some proxies answer 503 without `Retry-After` when they have already passed the request on. */
function hasNotRun({ response }: Exchange, error: unknown): boolean {
  if (response === undefined) return NOT_CONNECTED.includes(propertyOf(propertyOf(error, 'cause'), 'code'))
  return response.status === 429 || (response.status === 503 && response.headers.has('retry-after'))
}
