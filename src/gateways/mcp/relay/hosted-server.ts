/** Serves the mesh requests for one hosted MCP server. */

import type { Tool } from '@modelcontextprotocol/client'
import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { checkDepth } from '../../../../protocols/envelope/values/tags.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Context } from '../../../agent/types.ts'
import { Shares } from '../../../base/core/flow/fair-share.ts'
import { agentOf } from '../../../messaging/source.ts'
import type { GatewayComponents } from '../../gateway.ts'
import { isJsonObject } from '../../json-values.ts'
import { paramHeaders } from '../catalog/param-headers.ts'
import {
  CLIENT_EXTENSION,
  LIST_FIELDS,
  LISTENING_METHODS,
  MAX_CLIENT_ID,
  PER_CALLER_TAG,
  PER_CLIENT_TAG
} from '../conventions.ts'
import { withDigits } from '../large-integers.ts'
import type { CallerSessions, Lease } from './caller-sessions.ts'
import { PLAIN_CLIENT } from './client-profile.ts'
import {
  type ClientProfile,
  decodeRequest,
  encodeFrame,
  type Handle,
  type JsonObject,
  parseHandle,
  type RelayPart
} from './frames.ts'
import type { HostedSession } from './hosted-session.ts'
import { plainParams, plainResult } from './plain-call.ts'
import { RelayedCall } from './relayed-call.ts'
import { invalidState } from './revisions.ts'

/** Parked calls hold no handler slot, so they need a limit of their own. Listeners have a second budget of this size. */
export const MAX_CALLS = 16_384
/** Answers need handler slots too, so beyond this number, calls give up theirs while they wait for an answer. */
const MAX_WAITING_READERS = 64
/** The official servers report an unknown tool as an error or as an error result, with no code of its own. */
const UNKNOWN_TOOL = /-3260[12]|unknown tool|no such tool|tool .*not found/i

export interface HostedServerOptions {
  readonly name: string
  readonly components: Pick<GatewayComponents, 'peer' | 'clock' | 'decoding' | 'callerOf' | 'emit'>
  /** Undefined if all callers share the supervisor's session. */
  readonly callerSessions: CallerSessions | undefined
  /** A question was refused because its client lacks this capability. */
  onUnanswerable(capability: string): void
  /** A call has failed in a way that suggests outdated tools. */
  onUnknownTool(): void
  /** Rejects with the error that the caller should see. */
  rethrow(session: HostedSession, error: unknown): Promise<never>
}

/** What a handler knows about its message type. */
export interface Target {
  readonly shared: HostedSession
  /** Undefined if the type is an MCP method. */
  readonly tool?: Tool | undefined
}

/** The calls of one hosted server. They outlive the agent, which is replaced whenever the server's lists change. */
export class HostedServer {
  readonly #options: HostedServerOptions
  readonly #calls = new Map<string, RelayedCall>()
  readonly #listeners = new Set<RelayedCall>()
  readonly #shares = { calls: new Shares(), listeners: new Shares() }
  #draining = false
  #onIdle = (): void => {}

  constructor(options: HostedServerOptions) {
    this.#options = options
  }

  get busy(): boolean {
    return this.#calls.size > 0
  }

  get hasQuestions(): boolean {
    return this.#calls.values().some((call) => call.hasQuestions)
  }

  get isPerCaller(): boolean {
    return this.#options.callerSessions !== undefined
  }

  get sessionTags(): string[] {
    if (this.#options.callerSessions?.isPerClient) return [PER_CALLER_TAG, PER_CLIENT_TAG]
    return this.isPerCaller ? [PER_CALLER_TAG] : []
  }

  handle(message: Message, { signal }: Context, target: Target): unknown {
    if (message.data instanceof Uint8Array) return this.#handleFrame(message, signal, target)
    const given = plainParams(message)
    const params = target.tool ? { arguments: given, _meta: {} } : given
    return plainResult(this.#call(message, params, PLAIN_CLIENT, signal, target))
  }

  /** The caller's session, for a list or a task. A server marks the questions of a task, and asks none for a list. */
  async lease(message: Message, signal: AbortSignal, shared: HostedSession): Promise<Lease> {
    const call = this.#createCall(message, PLAIN_CLIENT)
    signal.addEventListener('abort', () => call.cancel(), { once: true })
    // A gateway reads lists for all clients of a caller, in order to route. That is not worth a session.
    const sessions = this.#options.callerSessions
    const isForAll = sessions?.isPerClient && !call.profile.id && Object.hasOwn(LIST_FIELDS, message.type)
    if (isForAll && !sessions.locate(call).present) return { session: shared, [Symbol.dispose]() {} }
    const lease = await this.#lease(call, shared)
    lease.session.noteCaller(call.caller)
    return lease
  }

  rethrow(session: HostedSession, error: unknown): Promise<never> {
    return this.#options.rethrow(session, error)
  }

  /** Ends the subscriptions, and resolves when the calls have ended, including those that wait for an answer. */
  async drain(): Promise<void> {
    this.#draining = true
    for (const call of this.#listeners) call.finish()
    if (this.busy) await new Promise<void>((resolve) => (this.#onIdle = resolve))
  }

  async stop(): Promise<void> {
    for (const call of this.#calls.values()) if (call.isUnread) call.cancel()
    await this.#options.callerSessions?.stop()
  }

  #handleFrame(message: Message, signal: AbortSignal, target: Target): Uint8Array | AsyncIterable<Uint8Array> {
    const { components, callerSessions } = this.#options
    const request = decodeRequest(message.data as Uint8Array, components.decoding)
    if (request.op === 'call') return framed(this.#call(message, request.params, request.client, signal, target))
    if (request.op === 'locate' || request.op === 'end') {
      const user = this.#createCall(message, PLAIN_CLIENT)
      if (request.op === 'end') callerSessions?.close(user)
      const location = callerSessions?.locate(user) ?? { present: false, hasRoom: true }
      return encodeFrame({ result: { ...location } })
    }
    const handle = parseHandle(request.handle)
    const call = this.#find(message, handle)
    if (request.op === 'answer') {
      return encodeFrame({ result: { accepted: call?.answer(handle!.rest, request.outcome) === true } })
    }
    if (!call?.isUnread) throw new MeshError('ERR_LINK_CLOSED', 'The call ended while it waited for an answer.')
    return framed(this.#read(call, signal))
  }

  /** Starts a call, or continues the parked call that its `requestState` names. */
  async *#call(
    message: Message,
    params: JsonObject,
    profile: ClientProfile,
    signal: AbortSignal,
    target: Target
  ): AsyncGenerator<RelayPart> {
    const handle = parseHandle(params.requestState)
    const parked = this.#find(message, handle)
    if (handle === undefined || handle.id === '') {
      const own = handle === undefined ? params : { ...params, requestState: handle.rest }
      yield* this.#read(this.#start(message, own, profile, target), signal)
    } else if (parked?.isUnread && parked.state === params.requestState) {
      parked.answerAll(params.inputResponses)
      yield* this.#read(parked, signal)
    } else yield invalidState()
  }

  /** The access rules have judged the message's type, and a handle is of no use to another caller. */
  #find({ type, source }: Message, handle: Handle | undefined): RelayedCall | undefined {
    const call = this.#calls.get(handle?.id ?? '')
    return call?.address.type === type && call.callerName === agentOf(source) ? call : undefined
  }

  #read(call: RelayedCall, signal: AbortSignal): AsyncGenerator<RelayPart> {
    const waiting = (): number => [...this.#calls.values()].filter((each) => each.hasQuestions && !each.isUnread).length
    return call.read(signal, () => waiting() > MAX_WAITING_READERS)
  }

  #start(message: Message, params: JsonObject, profile: ClientProfile, target: Target): RelayedCall {
    const { name } = this.#options
    const isListener = target.tool === undefined && LISTENING_METHODS.includes(message.type)
    if (isListener && this.#draining) throw new MeshError('ERR_STOPPED', `"${name}" is draining on this node.`)
    const [shares, owner] = [this.#shares[isListener ? 'listeners' : 'calls'], agentOf(message.source)]
    if (!shares.fits(MAX_CALLS, owner)) throw new MeshError('ERR_OVERLOADED', `"${name}" has ${MAX_CALLS} open calls.`)
    shares.add(owner, 1)
    // A gateway passes on no questions from a listener's stream.
    const call = this.#createCall(message, isListener ? { ...profile, capabilities: {} } : profile)
    if (isListener) this.#listeners.add(call)
    else this.#calls.set(call.id, call)
    call.signal.addEventListener('abort', () => {
      shares.add(owner, -1)
      this.#listeners.delete(call)
      if (this.#calls.delete(call.id) && !this.busy) this.#onIdle()
    })
    const traced = { ...params, _meta: { ...(isJsonObject(params._meta) && params._meta), ...message.trace } }
    const run = isListener ? this.#listen(call, traced, target) : this.#run(call, traced, target)
    run.catch((error: unknown) => call.fail(error))
    return call
  }

  async #run(call: RelayedCall, params: JsonObject, { shared, tool }: Target): Promise<void> {
    using lease = await this.#lease(call, shared)
    const session = await lease.session.sessionFor(call)
    // The access rules have judged the message's type, so only that tool may run.
    const request = tool
      ? { method: 'tools/call', params: { ...params, name: tool.name } }
      : { method: call.address.type, params }
    const headers = tool && session.upstream.isModern ? paramHeaders(tool.inputSchema, params.arguments) : undefined
    const outcome = await session.run(call, request, headers).catch((error: unknown) => this.rethrow(session, error))
    checkDepth(outcome)
    if (call.missing !== undefined) this.#options.onUnanswerable(Object.keys(call.missing).join())
    const failure = 'error' in outcome ? outcome.error : outcome.result.isError === true && outcome.result.content
    if (tool && failure && UNKNOWN_TOOL.test(JSON.stringify(withDigits(failure)).slice(0, 500)))
      this.#options.onUnknownTool()
    call.finish(outcome)
  }

  /** A subscription opens its caller's session and keeps it open. A listener for logs does neither. */
  async #listen(call: RelayedCall, params: JsonObject, { shared }: Target): Promise<void> {
    const wantsLogs = call.address.type === 'logging/setLevel'
    if (wantsLogs && this.#options.callerSessions?.locate(call).present === false) {
      call.finish({ result: {} })
      return
    }
    using lease = await this.#lease(call, shared)
    const { session } = lease
    if (call.signal.aborted) return
    if (wantsLogs) {
      await session.lowerLogLevel(call)
      session.subscribers.listen(call)
      return
    }
    session.noteCaller(call.caller)
    const ended = new Promise((resolve) => call.signal.addEventListener('abort', resolve))
    await session.subscribers.subscribe(call, params).catch((error: unknown) => this.rethrow(session, error))
    await ended
  }

  async #lease(call: RelayedCall, shared: HostedSession): Promise<Lease> {
    return (await this.#options.callerSessions?.lease(call)) ?? { session: shared, [Symbol.dispose]() {} }
  }

  #createCall(message: Message, profile: ClientProfile): RelayedCall {
    const { name: agent, components } = this.#options
    const text = `Notifications of a call to "${message.type}" were dropped, because its client reads too slowly.`
    return new RelayedCall({
      address: { agent, type: message.type, peer: components.peer },
      caller: components.callerOf(message),
      callerName: agentOf(message.source),
      profile: {
        ...profile,
        id: (profile.id ?? message.extensions?.[CLIENT_EXTENSION])?.toString().slice(0, MAX_CLIENT_ID)
      },
      clock: components.clock,
      onOverflow: () => components.emit({ kind: 'mcp-relay-problem', agent, message: text })
    })
  }
}

async function* framed(parts: AsyncIterable<RelayPart>): AsyncGenerator<Uint8Array> {
  for await (const part of parts) yield encodeFrame(part)
}
