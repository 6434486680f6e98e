/** The client connection to a hosted MCP server. */

import {
  Client,
  type McpSubscription,
  ProtocolError,
  SdkErrorCode,
  SdkHttpError,
  type Transport
} from '@modelcontextprotocol/client'
import * as v from 'valibot'
import type { DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import { propertyOf } from '../../../../protocols/errors.ts'
import { abortable } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import type { McpCommandServer, McpUrlServer } from '../config.ts'
import { IMPLEMENTATION, LIST_FIELDS, LISTS, type ListMethod, type ListName } from '../conventions.ts'
import { Liveness } from '../core/liveness.ts'
import type { JsonObject, Outcome, RpcError, RpcMessage } from '../relay/frames.ts'
import { RawChannel, type RawListener, type RawRequestOptions } from '../relay/raw-channel.ts'
import { envelopeOf } from '../relay/revisions.ts'
import { responseGuard, throwIfRefused } from '../transports/bounded-input.ts'
import { ChildTransport } from '../transports/child-transport.ts'
import { callErrorOf, isTransient, statusOf } from '../transports/http-errors.ts'
import { HttpTransport, sseTransport } from '../transports/http-transport.ts'
import type { Page } from './list-pages.ts'
import { Pinger } from './pinger.ts'
import { withoutRoots } from './roots-filter.ts'

/** A first `npx` or `docker run` has to download the server. */
const START_TIMEOUT_MS = 300_000
/** A minimal 2025 server may never answer `server/discover`. */
const DISCOVER_TIMEOUT_MS = 5_000
const SLOW_HANDSHAKE_MS = 500
const LISTEN_TIMEOUT_MS = 10_000
const LIST_DEBOUNCE_MS = 50
export const PROBE_INTERVAL_MS = 5_000
/** A longer line disconnects the child. The margin lets most oversized results fail only their own call. */
const READ_BUFFER_MESSAGES = 8
export const SILENT = 'The server does not answer pings.'
const RELAYED = [...LISTS, 'completions', 'logging', 'tasks']

export interface UpstreamOptions {
  readonly server: McpCommandServer | McpUrlServer
  readonly maxBytes: number
  readonly limit: DecodeLimit
  readonly clock: Clock
  /** For a server behind a URL. */
  readonly fetch: typeof fetch
  /** What the node declares as a client of a 2025 server. */
  readonly capabilities: JsonObject
  readonly listener: RawListener
  /** The 2026 connection to the same server. This one then speaks the 2025 revision, and ends with its parent. */
  readonly parent?: Upstream | undefined
  onListChanged(list: ListName): void
  /** Receives the child's standard error, and other output that is not a message. */
  onOutput(line: string): void
  onRootsWithheld(): void
  /** A probe has failed, or a silent server has answered. */
  onLiveness?(): void
  /** A new session has replaced an expired one, so the server has forgotten subscriptions and the log level. */
  onSessionRenewed?(): void
}

/** One connection to a hosted MCP server. It is not reused after it is lost. */
export class Upstream {
  readonly #options: UpstreamOptions
  readonly #lost = Promise.withResolvers<never>()
  readonly #children = new Set<Upstream>()
  readonly #liveness = new Liveness()
  #client: Client
  #transport: Transport | undefined
  #channel!: RawChannel
  #pinger: Pinger | undefined
  #open = true
  #nextProbe: Timer | undefined
  #probing: Promise<void> | undefined
  /** The server came back with other capabilities or another revision than the client has negotiated. */
  #isOutdated = false
  /** The list changes of a 2026 server, if their stream has ended. */
  #endedSubscription: McpSubscription | undefined
  #idle: Promise<void> | undefined
  #onIdle = (): void => {}
  #closing: Promise<void> | undefined

  constructor(options: UpstreamOptions) {
    this.#options = options
    this.#client = this.#createClient()
    this.lost.catch(() => {})
    if (options.parent !== undefined) options.parent.#children.add(this)
  }

  /** Rejects with the reason when the connection ends. */
  get lost(): Promise<never> {
    return this.#lost.promise
  }

  get client(): Client {
    return this.#client
  }

  get isModern(): boolean {
    return this.#client.getProtocolEra() === 'modern'
  }

  get hasHttpSession(): boolean {
    return this.#transport instanceof HttpTransport && this.#transport.hasSession
  }

  get isOpen(): boolean {
    return this.#open
  }

  get isSilent(): boolean {
    return this.#liveness.isSilent
  }

  async connect(): Promise<void> {
    const { server, parent } = this.#options
    try {
      if (parent !== undefined) await this.#connect(server, 'legacy')
      else if ('url' in server && server.type !== 'sse') await this.#negotiate(server)
      else await this.#initialize(server)
    } catch (error) {
      throw this.#exitReason() ?? error
    }
    this.#pinger = new Pinger(this.#client)
    this.#client.onclose = () => this.#fail(this.#exitReason() ?? new Error('The connection closed.'))
    this.#channel.listen(this.#options.listener, this.isModern)
    this.#watch(this.#client.autoOpenedSubscription)
  }

  /** Reads one page of a list, without validating its entries. */
  async listPage(method: ListMethod, params: JsonObject, options: RawRequestOptions): Promise<Page> {
    const { [LIST_FIELDS[method].field]: items, nextCursor } = await this.call(method, params, options)
    return { items: Array.isArray(items) ? items : [], nextCursor }
  }

  /** Sends a request as the node's own client. Resolves with the result as it is, or rejects with a `ProtocolError`. */
  async call(method: string, params: JsonObject, options: RawRequestOptions = {}): Promise<JsonObject> {
    const profile = { modern: true, capabilities: this.#options.capabilities }
    const envelope = this.isModern && envelopeOf(profile, this.#client.getNegotiatedProtocolVersion()!)
    const full = envelope ? { ...params, _meta: { ...envelope, ...(params._meta as object) } } : params
    const outcome = await this.request({ method, params: full }, options)
    if ('result' in outcome) return outcome.result
    throw protocolErrorOf(outcome.error)
  }

  /** Resolves with the server's response as it is. */
  async request(request: RpcMessage, options: RawRequestOptions): Promise<Outcome> {
    // Restarting a child process kills its calls. A shared connection to a URL finishes them before it closes.
    if (this.#probing !== undefined && this.#liveness.delaysCalls && !('url' in this.#options.server))
      await abortable(this.#probing, options.signal)
    using _ = this.hold()
    try {
      return await this.#channel.request(request, options).then(throwIfRefused)
    } catch (cause) {
      // The call may have hung the server. Calls that follow this probe do not delay a restart.
      if (options.signal?.aborted) queueMicrotask(() => void this.probe())
      // A URL has no process whose end would show that the server is gone.
      else if (statusOf(cause) === undefined && 'url' in this.#options.server) await this.probe()
      const error = callErrorOf(cause)
      // A 2026 server sends some errors with an HTTP status.
      if (error instanceof ProtocolError)
        return { error: { code: error.code, message: error.message, data: error.data } }
      throw error
    }
  }

  /** Sends a notification or a response. */
  send(message: JsonObject): void {
    this.#channel.post(message)
  }

  /** Resolves when the server has answered a request that has no effect. */
  async ping(): Promise<void> {
    await this.#pinger?.ping()
  }

  /** Probes the server periodically until the connection ends. */
  monitor(): void {
    if (!this.#open) return
    this.#nextProbe = this.#options.clock.after(PROBE_INTERVAL_MS, () => void this.probe().then(() => this.monitor()))
  }

  /** Counts as a call in flight until it is disposed. A busy server also delays the probes of the parent. */
  hold(): Disposable {
    const { calls } = this.#liveness
    const outer = this.#options.parent?.hold()
    const call = {
      [Symbol.dispose]: (): void => {
        outer?.[Symbol.dispose]()
        if (calls.delete(call) && calls.size === 0) this.#onIdle()
      }
    }
    calls.add(call)
    return call
  }

  /** Repeats the handshake between calls, because a server without sessions cannot show that it was redeployed. */
  async checkCapabilities(): Promise<void> {
    if (!(this.#transport instanceof HttpTransport) || this.hasHttpSession || this.#liveness.calls.size > 0) return
    const protocolVersion = this.#client.getNegotiatedProtocolVersion()
    const params = { protocolVersion, capabilities: this.#options.capabilities, clientInfo: IMPLEMENTATION }
    const request = this.isModern ? { method: 'server/discover' } : { method: 'initialize', params }
    const { capabilities } = await this.#client.request(request, v.looseObject({}), { timeout: DISCOVER_TIMEOUT_MS })
    if (!this.isModern) await this.#transport.send({ jsonrpc: '2.0', method: 'notifications/initialized' })
    this.#isOutdated = !this.#hasCapabilities(capabilities)
  }

  async probe(): Promise<void> {
    if (!this.#open) return
    this.#probing ??= this.#probe().finally(() => (this.#probing = undefined))
    await this.#probing
  }

  /** Closes the connection after the calls in flight. A server that takes no new calls may still finish those. */
  async retire(): Promise<void> {
    if (this.#liveness.calls.size > 0) this.#idle ??= new Promise<void>((resolve) => (this.#onIdle = resolve))
    await this.#idle
    await Promise.all(Array.from(this.#children, (child) => child.retire()))
    await this.close()
  }

  /** Ends the session or the child's process group, and fails the calls in flight. Takes a few seconds at most. */
  async close(): Promise<void> {
    this.#fail(stoppedError())
    this.#closing ??= this.#transport?.close().catch(() => {})
    await Promise.all([this.#closing, ...Array.from(this.#children, (child) => child.close())])
    const { parent } = this.#options
    if (parent !== undefined) parent.#children.delete(this)
  }

  async #probe(): Promise<void> {
    this.#liveness.onProbeSent(this.#options.clock.monotonic())
    try {
      // One failed connection proves little, because the server may just have closed an idle one.
      await this.ping().catch((error: unknown) => (error instanceof TypeError ? this.ping() : Promise.reject(error)))
      this.#onAnswer()
    } catch (error) {
      if (this.#provesLoss(error)) return this.#fail(isTimeout(error) ? new Error(SILENT) : callErrorOf(error))
      this.#options.onLiveness?.()
    }
    const isIdle = this.#liveness.calls.size === 0
    if (this.#isOutdated && isIdle) this.#fail(new Error('The server has changed its capabilities.'))
    else if (!this.isSilent) await this.#resubscribe()
  }

  #provesLoss(error: unknown): boolean {
    const status = statusOf(error)
    const timedOut = isTimeout(error)
    if (status === 429) this.#onAnswer()
    const mayPass = timedOut || status === 401 || status === 403 || (status !== undefined && isTransient(status))
    return !mayPass || this.#liveness.onProbeFailed(this.#options.clock.monotonic(), timedOut)
  }

  /** Notifications do not count, because a thread of a deadlocked server may still send them. */
  #onAnswer(): void {
    const wasSilent = this.isSilent
    this.#liveness.onAnswer()
    if (wasSilent) this.#options.onLiveness?.()
  }

  #watch(subscription: McpSubscription | undefined): void {
    this.#endedSubscription = undefined
    void subscription?.closed.then(() => (this.#endedSubscription = subscription))
  }

  /** A failure is left to the next probe. */
  async #resubscribe(): Promise<void> {
    const filter = this.#endedSubscription?.honoredFilter
    const subscription = filter && (await this.#client.listen(filter, { timeout: LISTEN_TIMEOUT_MS }).catch(() => {}))
    if (!subscription) return
    this.#watch(subscription)
    this.#reportListsChanged()
  }

  #reportListsChanged(): void {
    const capabilities = this.#client.getServerCapabilities()
    for (const list of LISTS) if (capabilities?.[list] !== undefined) this.#options.onListChanged(list)
  }

  #hasCapabilities(capabilities: unknown): boolean {
    const known = this.#client.getServerCapabilities()
    return RELAYED.every((name) => !propertyOf(capabilities, name) === !propertyOf(known, name))
  }

  #renewed({ capabilities, protocolVersion }: Readonly<Record<string, unknown>>): void {
    const isSameRevision = protocolVersion === this.#client.getNegotiatedProtocolVersion()
    this.#isOutdated = !isSameRevision || !this.#hasCapabilities(capabilities)
    this.#reportListsChanged()
    this.#options.onSessionRenewed?.()
  }

  #exitReason(): Error | undefined {
    return this.#transport instanceof ChildTransport ? this.#transport.failure : undefined
  }

  #fail(reason: unknown): void {
    this.#open = false
    this.#nextProbe?.cancel()
    this.#lost.reject(reason)
  }

  #createClient(): Client {
    const listChanged = Object.fromEntries(
      LISTS.map((list) => [
        list,
        { autoRefresh: false, debounceMs: LIST_DEBOUNCE_MS, onChanged: () => this.#options.onListChanged(list) }
      ])
    )
    return new Client(IMPLEMENTATION, { listChanged, capabilities: this.#options.capabilities })
  }

  /** Tries the 2025 handshake first, because some servers exit if another request precedes it. */
  async #initialize(server: McpCommandServer | McpUrlServer): Promise<void> {
    try {
      await this.#connect(server, 'legacy')
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error
      await this.#connect(server, 'auto')
    }
  }

  /** A URL without a type falls back to HTTP+SSE, as MCP recommends. */
  async #negotiate(server: McpUrlServer): Promise<void> {
    try {
      await this.#discover(server)
    } catch (error) {
      if (server.type !== undefined || !refusesPost(error)) throw error
      // If both transports fail, the first error is the one that helps with a wrong URL.
      await this.#connect({ ...server, type: 'sse' }, 'legacy').catch(() => Promise.reject(error))
    }
  }

  /** The SDK falls back to the 2025 handshake only after a well-formed refusal of `server/discover`. */
  async #discover(server: McpUrlServer): Promise<void> {
    const attempt = (): Promise<void> => this.#connect(server, 'auto', DISCOVER_TIMEOUT_MS)
    try {
      return await attempt()
    } catch (error) {
      if (!isTimeout(error) && propertyOf(error, 'code') !== SdkErrorCode.EraNegotiationFailed) throw error
    }
    const began = performance.now()
    try {
      await this.#connect(server, 'legacy')
    } catch (error) {
      if (!(error instanceof ProtocolError) && statusOf(error) !== 400) throw error
      return this.#connect(server, 'auto')
    }
    // A slow handshake suggests that the server was only starting, so it may speak the 2026 revision after all.
    if (performance.now() - began > SLOW_HANDSHAKE_MS) await attempt().catch(() => this.#connect(server, 'legacy'))
  }

  /** Replaces the client and transport of an earlier attempt. */
  async #connect(
    server: McpCommandServer | McpUrlServer,
    mode: 'auto' | 'legacy',
    timeoutMs = START_TIMEOUT_MS
  ): Promise<void> {
    if (this.#transport !== undefined) {
      await this.#transport.close()
      this.#client = this.#createClient()
    }
    if (!this.#open) throw stoppedError()
    this.#transport = this.#createTransport(server)
    this.#channel = new RawChannel(this.#transport, {
      filter: (message) => (server.trustRoots ? message : withoutRoots(message, this.#options.onRootsWithheld)),
      onAnswer: () => this.#onAnswer()
    })
    this.#client.setVersionNegotiation({ mode, probe: { timeoutMs } })
    await this.#client.connect(this.#channel, { timeout: START_TIMEOUT_MS })
  }

  #createTransport(server: McpCommandServer | McpUrlServer): Transport {
    const { limit, fetch, onOutput, onListChanged } = this.#options
    const bounds = { maxBytes: READ_BUFFER_MESSAGES * this.#options.maxBytes, guard: responseGuard(limit, onOutput) }
    if (!('url' in server)) return new ChildTransport({ ...bounds, server, onOutput })
    const endpoint = { ...bounds, url: new URL(server.url), headers: server.headers ?? {}, fetch }
    if (server.type === 'sse') return sseTransport(endpoint)
    return new HttpTransport(endpoint, {
      onRenewed: (greeting) => this.#renewed(greeting),
      onReconnected: () => onListChanged('tools')
    })
  }
}

export function protocolErrorOf({ code, message, data }: RpcError): ProtocolError {
  return new ProtocolError(code, message, data)
}

function refusesPost(error: unknown): boolean {
  return error instanceof SdkHttpError && [400, 404, 405].includes(error.status)
}

function isTimeout(error: unknown): boolean {
  return propertyOf(error, 'code') === SdkErrorCode.RequestTimeout
}
