/** What a gateway keeps for one client between its requests. */

import { ProtocolError, ProtocolErrorCode } from '@modelcontextprotocol/server'
import { qualify, type ServerUri } from '../catalog/resource-owners.ts'
import { wants } from '../relay/client-profile.ts'
import type { ClientProfile, JsonObject, Outcome, RpcMessage } from '../relay/frames.ts'
import type { HostedCalls } from './hosted-calls.ts'

const MAX_SUBSCRIPTIONS = 1_024

interface Subscription {
  readonly ended: AbortController
  readonly outcome: Promise<Outcome>
  holders: number
}

/** The log level and the resource subscriptions of a client. They end with `close()`. */
export class ClientSession {
  readonly id: string | undefined
  /** Receives the notifications that belong to no request. Undefined while the client has no stream for them. */
  sink: ((notification: RpcMessage) => void) | undefined
  readonly #hosted: HostedCalls
  readonly #capabilities: JsonObject
  readonly #subscriptions = new Map<string, Subscription>()
  /** By server. */
  readonly #logs = new Map<string, AbortController>()
  #logLevel: string | undefined
  #closed = false

  constructor(hosted: HostedCalls, id?: string, capabilities: JsonObject = {}) {
    this.#hosted = hosted
    this.id = id
    this.#capabilities = capabilities
  }

  get hasSubscriptions(): boolean {
    return this.#subscriptions.size > 0
  }

  /** The profile of a 2025 client. It gets all log messages until it sets a level. */
  profile(capabilities: JsonObject = this.#capabilities): ClientProfile {
    const hasSetLogLevel = this.#logLevel !== undefined
    return { modern: false, capabilities, id: this.id, logLevel: this.#logLevel ?? 'debug', hasSetLogLevel }
  }

  setLogLevel(level: string): void {
    this.#logLevel = level
  }

  /** Passes on what a server logs between calls, if the client is the only one that can have caused it. */
  followLogs(agent: string): void {
    if (this.sink === undefined || this.#closed || this.#logs.has(agent)) return
    const ended = new AbortController()
    const deliver = (notification: RpcMessage): void => {
      if (wants(this.profile(), notification)) this.sink?.(notification)
    }
    this.#logs.set(agent, ended)
    const profile = { ...this.profile(), logLevel: 'debug', hasSetLogLevel: false }
    void this.#hosted.followLogs(agent, profile, ended.signal, deliver).finally(() => this.#logs.delete(agent))
  }

  /** With `counted`, the subscription lasts until it has been ended as often as it was made. */
  async subscribe(owner: ServerUri, params: JsonObject, profile: ClientProfile, counted = false): Promise<Outcome> {
    const uri = String(params.uri)
    const subscription = this.#subscriptions.get(uri) ?? this.#open(uri, owner, params, profile)
    subscription.holders = counted ? subscription.holders + 1 : 1
    let isActive = false
    try {
      const outcome = await subscription.outcome
      isActive = 'result' in outcome
      return outcome
    } finally {
      if (!isActive && this.#subscriptions.get(uri) === subscription) this.#end(uri)
    }
  }

  unsubscribe(uri: string): void {
    const subscription = this.#subscriptions.get(uri)
    if (subscription !== undefined && --subscription.holders === 0) this.#end(uri)
  }

  close(): void {
    this.#closed = true
    for (const uri of this.#subscriptions.keys()) this.#end(uri)
    for (const ended of this.#logs.values()) ended.abort()
  }

  #open(uri: string, owner: ServerUri, params: JsonObject, profile: ClientProfile): Subscription {
    if (this.#closed || this.#subscriptions.size >= MAX_SUBSCRIPTIONS) {
      const message = this.#closed ? 'The session has ended.' : `A client may have ${MAX_SUBSCRIPTIONS} subscriptions.`
      throw new ProtocolError(ProtocolErrorCode.InvalidRequest, message)
    }
    const ended = new AbortController()
    const deliver = (update: RpcMessage): void => {
      const own = update.params?.uri
      if (owner.uri === uri || typeof own !== 'string') this.sink?.(update)
      else this.sink?.({ ...update, params: { ...update.params, uri: qualify(owner.agent, own) } })
    }
    const outcome = this.#hosted.subscribe(owner.agent, { ...params, uri: owner.uri }, profile, ended.signal, deliver)
    const subscription = { ended, outcome, holders: 0 }
    this.#subscriptions.set(uri, subscription)
    return subscription
  }

  #end(uri: string): void {
    this.#subscriptions.get(uri)?.ended.abort()
    this.#subscriptions.delete(uri)
  }
}
