/** The gateways that listen to one session of a hosted server outside their calls. */

import { SUBSCRIPTION_ID_META_KEY } from '@modelcontextprotocol/client'
import type { Upstream } from '../host/upstream.ts'
import type { JsonObject, Outcome, RpcMessage } from './frames.ts'
import type { RelayedCall } from './relayed-call.ts'
import { withoutMeta } from './revisions.ts'

const TIMEOUT_MS = 30_000

interface Subscription {
  readonly calls: Set<RelayedCall>
  readonly outcome: Promise<Outcome>
  end(): void
}

/** The server has one subscription per URI, however many clients share it. */
export class Subscribers {
  readonly #upstream: Upstream
  readonly #byUri = new Map<string, Subscription>()
  /** These get the notifications that belong to no call and no resource. */
  readonly #listeners = new Set<RelayedCall>()

  constructor(upstream: Upstream) {
    this.#upstream = upstream
  }

  listen(call: RelayedCall): void {
    this.#listeners.add(call)
    call.signal.addEventListener('abort', () => this.#listeners.delete(call))
    call.push({ result: {} })
  }

  async subscribe(call: RelayedCall, params: JsonObject): Promise<void> {
    const uri = String(params.uri)
    const subscription = this.#byUri.get(uri) ?? this.#open(uri, params)
    subscription.calls.add(call)
    call.signal.addEventListener('abort', () => {
      subscription.calls.delete(call)
      if (subscription.calls.size > 0 || this.#byUri.get(uri) !== subscription) return
      this.#byUri.delete(uri)
      subscription.end()
    })
    const outcome = await subscription.outcome
    if ('error' in outcome) call.finish(outcome)
    else call.push(outcome)
  }

  /** A server may report a change to a part of the subscribed resource. */
  updated({ method, params = {} }: RpcMessage): void {
    const uri = String(params.uri)
    const notification = { method, params: withoutMeta(params, SUBSCRIPTION_ID_META_KEY) }
    for (const [subscribed, { calls }] of this.#byUri) {
      const isPart = uri.startsWith(subscribed) && (subscribed.endsWith('/') || '/?#'.includes(uri[subscribed.length]!))
      if (uri === subscribed || isPart) for (const call of calls) call.notify(notification)
    }
  }

  /** Returns whether the caller has a listener. */
  tell(caller: string, notification: RpcMessage): boolean {
    const calls = [...this.#listeners].filter((call) => call.caller === caller)
    for (const call of calls) call.notify(notification)
    return calls.length > 0
  }

  /** Ends all streams. The gateways then subscribe again, here or on another host. */
  end(): void {
    for (const uri of this.#byUri.keys()) this.#drop(uri)
    for (const call of this.#listeners) call.finish()
  }

  #drop(uri: string): void {
    for (const call of this.#byUri.get(uri)?.calls ?? []) call.finish()
    this.#byUri.delete(uri)
  }

  #open(uri: string, params: JsonObject): Subscription {
    const upstream = this.#upstream
    const request = (method: string, given: JsonObject): Promise<Outcome> =>
      upstream.request({ method, params: given }, { signal: AbortSignal.timeout(TIMEOUT_MS) })
    const ended = new AbortController()
    const listen = async (): Promise<Outcome> => {
      const { closed } = await upstream.client.listen({ resourceSubscriptions: [uri] }, { signal: ended.signal })
      void closed.then(() => this.#byUri.get(uri) === subscription && this.#drop(uri))
      return { result: {} }
    }
    const subscription: Subscription = {
      calls: new Set(),
      outcome: upstream.isModern ? listen() : request('resources/subscribe', params),
      end: () => (upstream.isModern ? ended.abort() : void request('resources/unsubscribe', { uri }).catch(() => {}))
    }
    this.#byUri.set(uri, subscription)
    return subscription
  }
}
