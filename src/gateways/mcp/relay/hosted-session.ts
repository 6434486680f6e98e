/** One session of a hosted server, with the calls that use it. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { RequestId } from '@modelcontextprotocol/client'
import { propertyOf } from '../../../../protocols/errors.ts'
import { withDeadline } from '../../../base/deadline.ts'
import { isJsonObject } from '../../json-values.ts'
import { Upstream, type UpstreamOptions } from '../host/upstream.ts'
import { withDigits } from '../large-integers.ts'
import { RELATED_TASK } from '../tasks/frames.ts'
import { isTransient, statusOf } from '../transports/http-errors.ts'
import { LOG_LEVELS, relayedPart } from './client-profile.ts'
import type { JsonObject, Outcome, RpcMessage } from './frames.ts'
import { Questions } from './questions.ts'
import type { RelayedCall } from './relayed-call.ts'
import { envelopeOf, invalidState, runRounds, withMissingCapability, withoutMeta } from './revisions.ts'
import { Subscribers } from './subscribers.ts'

const OPEN_LEGACY_TIMEOUT_MS = 10_000
const SET_LEVEL_TIMEOUT_MS = 2_000
/** Nothing tells a client when a server has applied its roots. */
const ROOTS_PAUSE_MS = 100
const MAX_LOG_LINE = 1_000
const FOR_THE_SDK = /^notifications\/(\w+\/list_changed|subscriptions\/acknowledged)$/

export interface HostedSessionOptions extends Omit<UpstreamOptions, 'listener' | 'onSessionRenewed'> {
  /** A second caller has used the session. */
  onShared(first: string, second: string): void
  onAmbiguous(method: string): void
}

/** Gets what a 2025 server sends about one of its tasks. */
interface TaskListener {
  onStatus(task: JsonObject): void
  onRequest(id: RequestId, request: RpcMessage): void
}

/** Relays calls to one connection, and gives what the server sends only to the client that caused it. */
export class HostedSession {
  readonly upstream: Upstream
  readonly subscribers: Subscribers
  /** By the server's id of the task. */
  readonly tasks = new Map<unknown, TaskListener>()
  readonly #options: HostedSessionOptions
  readonly #questions: Questions
  /** By the progress token that the server sees. */
  readonly #progress = new Map<unknown, { readonly call: RelayedCall; readonly token: unknown }>()
  /** Resolves with undefined if the server offers no 2025 session. It is then not asked again. */
  #legacy: Promise<HostedSession | undefined> | undefined
  #firstCaller: string | undefined
  #isShared = false
  #logLevel: string | undefined

  constructor(options: HostedSessionOptions) {
    this.#options = options
    const respond = (id: RequestId, outcome: Outcome): void => this.upstream.send({ id, ...outcome })
    this.#questions = new Questions({ clock: options.clock, respond, onAmbiguous: options.onAmbiguous })
    this.upstream = new Upstream({
      ...options,
      listener: {
        onRequest: (id, request, origin) => {
          const task = this.tasks.get(propertyOf(propertyOf(request.params?._meta, RELATED_TASK), 'taskId'))
          if (task !== undefined) task.onRequest(id, { ...request, params: withoutMeta(request.params!, RELATED_TASK) })
          else if (request.method === 'roots/list' && !options.server.trustRoots) respond(id, { result: { roots: [] } })
          else this.#questions.receive(id, request, origin as RelayedCall | undefined)
        },
        onNotification: (notification, origin) => this.#route(notification, origin as RelayedCall | undefined)
      },
      onSessionRenewed: () => {
        this.#logLevel = undefined
        this.subscribers.end()
      }
    })
    this.subscribers = new Subscribers(this.upstream)
    this.upstream.lost.catch(() => this.subscribers.end())
  }

  /**
   * Many servers ask for roots as soon as they start, and then allow access to them in place of their configured
   * folders. That request goes to `trusted` or is refused, so this waits until it would have arrived.
   */
  async connect(trusted?: RelayedCall): Promise<void> {
    if (trusted !== undefined) await this.#questions.enter(trusted)
    try {
      await this.upstream.connect()
      if (this.upstream.isModern || this.#options.capabilities.roots === undefined) return
      // The second ping is read after the server has finished with the messages that came with the first.
      await this.upstream
        .ping()
        .then(() => this.upstream.ping())
        .catch(() => {})
      if (trusted !== undefined && (await this.#questions.settled(trusted.signal))) await sleep(ROOTS_PAUSE_MS)
    } finally {
      if (trusted !== undefined) this.#questions.leave(trusted, false)
    }
  }

  /** A 2025 client that can answer questions gets a 2025 session if the server has one, as it would directly. */
  async sessionFor({ profile }: RelayedCall): Promise<HostedSession> {
    if (profile.modern || !this.#isStateless || !this.upstream.isOpen) return this
    if (Object.keys(relayedPart(profile.capabilities)).every((name) => name === 'extensions')) return this
    this.#legacy ??= this.#openLegacy()
    return (await this.#legacy) ?? this
  }

  /** A tool that sends requests to its client during a call needs this, because revision 2026 has no channel for them. */
  async #openLegacy(): Promise<HostedSession | undefined> {
    const session = new HostedSession({ ...this.#options, parent: this.upstream, onListChanged: () => {} })
    const { upstream } = session
    try {
      await withDeadline(session.connect(), this.#options.clock, { timeout: OPEN_LEGACY_TIMEOUT_MS })
      if (upstream.hasHttpSession) {
        upstream.lost.catch(() => {
          this.#legacy = undefined
          void upstream.retire()
        })
        return session
      }
    } catch (error) {
      if (error instanceof TypeError || isTransient(statusOf(error) ?? 0)) this.#legacy = undefined
    }
    void upstream.close()
    return undefined
  }

  /** A 2026 server behind a URL has no session. */
  get #isStateless(): boolean {
    return 'url' in this.#options.server && this.upstream.isModern
  }

  noteCaller(caller: string): void {
    this.#firstCaller ??= caller
    if (this.#isShared || caller === this.#firstCaller) return
    this.#isShared = true
    if (!this.#isStateless) this.#options.onShared(this.#firstCaller, caller)
  }

  async run(call: RelayedCall, request: RpcMessage, headers?: Record<string, string>): Promise<Outcome> {
    await this.lowerLogLevel(call)
    this.noteCaller(call.caller)
    await this.#questions.enter(call)
    return this.#send(call, request, headers).finally(() => this.#questions.leave(call))
  }

  async #send(call: RelayedCall, request: RpcMessage, headers?: Record<string, string>): Promise<Outcome> {
    const { upstream } = this
    const { method, params = {} } = request
    if (!upstream.isModern && params.requestState !== undefined) return invalidState()
    const _meta = {
      ...(isJsonObject(params._meta) && params._meta),
      ...(upstream.isModern && envelopeOf(call.profile, upstream.client.getNegotiatedProtocolVersion()!))
    }
    // Different clients may choose the same token.
    if (_meta.progressToken !== undefined) {
      this.#progress.set(call.id, { call, token: _meta.progressToken })
      _meta.progressToken = call.id
    }
    const send = (given: JsonObject): Promise<Outcome> =>
      upstream.request({ method, params: { ...given, _meta } }, { signal: call.signal, headers, origin: call })
    try {
      if (upstream.isModern) return await runRounds(call, params, send, this.#options.clock)
      return withMissingCapability(call, await send(params))
    } finally {
      this.#progress.delete(call.id)
    }
  }

  /** The session has one level, so it only ever gets more verbose. Each client's messages are filtered here. */
  async lowerLogLevel({ profile }: RelayedCall): Promise<void> {
    if (!profile.hasSetLogLevel || this.upstream.isModern) return
    const level = profile.logLevel === 'debug' ? 'debug' : 'info'
    if (this.#logLevel !== undefined && LOG_LEVELS.indexOf(level) >= LOG_LEVELS.indexOf(this.#logLevel)) return
    if (this.upstream.client.getServerCapabilities()?.logging === undefined) return
    this.#logLevel = level
    // The answer does not matter, and a lost connection is reported elsewhere.
    await this.upstream.call('logging/setLevel', { level }, { timeout: SET_LEVEL_TIMEOUT_MS }).catch(() => {})
  }

  #route(notification: RpcMessage, origin: RelayedCall | undefined): boolean {
    const { method, params } = notification
    if (FOR_THE_SDK.test(method) || method.startsWith('notifications/phoenix-mesh/')) return false
    if (method === 'notifications/progress') {
      const target = this.#progress.get(params?.progressToken)
      target?.call.notify({ method, params: { ...params, progressToken: target.token } })
      return target !== undefined
    }
    if (method === 'notifications/cancelled') this.#questions.withdraw(params?.requestId)
    else if (method === 'notifications/tasks/status') this.tasks.get(params?.taskId)?.onStatus(params!)
    else if (method === 'notifications/resources/updated') this.subscribers.updated(notification)
    else this.#deliver(notification, origin ?? this.#questions.soleClientCall)
    return method !== 'notifications/cancelled'
  }

  /** A message that could belong to any of several callers goes to the node's log. */
  #deliver(notification: RpcMessage, call: RelayedCall | undefined): void {
    if (call !== undefined) call.notify(notification)
    else if (this.#isShared || !this.subscribers.tell(this.#firstCaller ?? '', notification)) {
      const text = `${notification.method} ${JSON.stringify(withDigits(notification.params ?? {}))}`
      this.#options.onOutput(text.slice(0, MAX_LOG_LINE).toWellFormed())
    }
  }
}
