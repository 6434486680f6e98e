/** The gateway's side of the relay to hosted MCP servers. */

import { setTimeout as sleep } from 'node:timers/promises'
import type { DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import type { TraceContext } from '../../../../protocols/envelope/message/message.ts'
import { MeshError, propertyOf, toRemoteShape, wasThrown } from '../../../../protocols/errors.ts'
import { awaitedByDrain, targetForContinuing } from '../../../agent/agent.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { backoff } from '../../../base/core/retry.ts'
import type { Clock } from '../../../base/ports.ts'
import { authorOf } from '../../../messaging/source.ts'
import type { RequestOptions } from '../../../messaging/types.ts'
import type { Catalog } from '../catalog/catalog.ts'
import { withFailover } from '../mesh-requests.ts'
import {
  type ClientProfile,
  decodePart,
  encodeFrame,
  type Handle,
  type JsonObject,
  type Outcome,
  outcomeOf,
  parseHandle,
  type Question,
  type RelayPart,
  type RelayRequest,
  type RpcMessage
} from '../relay/frames.ts'
import { SessionPins } from './session-pins.ts'

const RESUME_MS = 1_000
const RESUBSCRIBE_BASE_MS = 250
const RESUBSCRIBE_MAX_MS = 10_000
const MAX_LINKS = 1_024
const MAX_LINK_LENGTH = 2_048
/** With these codes, a request has not reached the host that it was addressed to. */
const ABSENT = ['ERR_NO_RESPONDERS', 'ERR_NO_HANDLER']

/** The way back to the client of one request. */
export interface ClientChannel {
  readonly signal: AbortSignal
  readonly trace: TraceContext | undefined
  readonly profile: ClientProfile
  notify(notification: RpcMessage): Promise<void>
  /** Only delivers the question. The answer is a message of its own, which may reach another gateway. */
  ask(question: Question): Promise<void>
}

export interface HostedRequest {
  readonly agent: string
  /** The message type of a tool, or an MCP method. */
  readonly type: string
  readonly params: JsonObject
  readonly idempotent: boolean
  /** The preferred host. */
  readonly peer?: string | undefined
}

export interface LinkOrigin {
  readonly agent: string
  readonly peer: string
}

/** Relays the requests of one caller. */
export class HostedCalls {
  readonly pins: SessionPins
  readonly #catalog: Catalog
  readonly #limit: DecodeLimit
  /** By URI. */
  readonly #links = new BoundedMap<string, LinkOrigin>(MAX_LINKS)

  constructor(catalog: Catalog, clock: Pick<Clock, 'monotonic'>, limit: DecodeLimit) {
    this.#catalog = catalog
    this.#limit = limit
    this.pins = new SessionPins(catalog, clock, limit)
  }

  /** Where a link to this resource was last seen. */
  originOf(uri: string): LinkOrigin | undefined {
    return this.#links.get(uri)
  }

  /**
   * The parked call that a 2026 client's request continues. Its server may be missing from the catalog, because a
   * draining host withdraws the agent and then waits for the answer. A forged handle starts no call, because the host
   * only matches it against the caller's parked calls.
   */
  parkedCallOf({ requestState }: JsonObject): Handle | undefined {
    const handle = parseHandle(requestState)
    return handle?.id && this.#catalog.exposes(handle.agent) ? handle : undefined
  }

  /** Rejects only if the server gave no answer. */
  call(request: HostedRequest, channel: ClientChannel): Promise<Outcome> {
    let floor = -Infinity
    const attempt = (): Promise<Outcome> => {
      const reached = floor
      // MCP requires progress to increase, so a repeated attempt is silent until it catches up.
      const notify = async (notification: RpcMessage): Promise<void> => {
        const progress = notification.method === 'notifications/progress' ? notification.params?.progress : undefined
        if (typeof progress === 'number') floor = Math.max(floor, progress)
        if (typeof progress !== 'number' || progress > reached) await channel.notify(notification)
      }
      return this.#attempt(request, { ...channel, notify })
    }
    return awaitedByDrain(this.#catalog.agent(), () => (request.idempotent ? withFailover(attempt) : attempt()))
  }

  /** Delivers a client's response to the host that asked. Returns undefined for any other message. */
  answer(response: unknown): Promise<void> | undefined {
    const id = propertyOf(response, 'id')
    const handle = parseHandle(id)
    const outcome = handle && outcomeOf(response)
    if (handle === undefined || outcome === undefined) return undefined
    const { agent, type, peer } = handle
    const deliver = async (): Promise<void> => {
      if (!this.#catalog.exposes(agent)) throw new MeshError('ERR_FORBIDDEN', 'The response has an unknown id.')
      const caller = this.#catalog.agent()
      const frame = encodeFrame({ op: 'answer', handle: id as string, outcome })
      // The answer may be large. Like the call that waits for it, it ends if its host is lost.
      await caller.request(targetForContinuing(caller, agent, peer), frame, { type, timeout: Infinity })
    }
    return deliver()
  }

  /**
   * Resolves with the server's answer, and delivers updates until `signal` aborts. If the host or its session is lost,
   * this subscribes again and reports an update, because one may have been missed.
   */
  subscribe(
    agent: string,
    params: JsonObject,
    client: ClientProfile,
    signal: AbortSignal,
    deliver: (notification: RpcMessage) => void
  ): Promise<Outcome> {
    const request = { op: 'call', params, client } as const
    const first = Promise.withResolvers<Outcome>()
    const follow = async (): Promise<void> => {
      let isActive = false
      for (let failures = 0; !signal.aborted; failures++) {
        try {
          for await (const { part } of this.#open(agent, undefined, request, { type: 'resources/subscribe', signal })) {
            if ('notification' in part) deliver(part.notification)
            else if (!isActive) first.resolve(part as Outcome)
            else if ('result' in part)
              deliver({ method: 'notifications/resources/updated', params: { uri: params.uri } })
            if ('result' in part) [isActive, failures] = [true, 0]
          }
        } catch (error) {
          if (!isActive) throw error
        }
        if (!isActive) break
        await sleep(backoff(RESUBSCRIBE_BASE_MS, failures, RESUBSCRIBE_MAX_MS), undefined, { signal })
      }
      throw new MeshError('ERR_LINK_CLOSED', `The subscription to "${agent}" ended before the server accepted it.`)
    }
    follow().catch(first.reject)
    return first.promise
  }

  /** Resolves when the stream ends, for any reason. The client's next call opens it again. */
  async followLogs(
    agent: string,
    client: ClientProfile,
    signal: AbortSignal,
    deliver: (notification: RpcMessage) => void
  ): Promise<void> {
    const type = 'logging/setLevel'
    try {
      if (!(await this.#catalog.describe(agent))?.operations.some((each) => each.type === type)) return
      for await (const { part } of this.#open(agent, undefined, { op: 'call', params: {}, client }, { type, signal })) {
        if ('notification' in part) deliver(part.notification)
      }
    } catch {
      // The host writes undeliverable messages to its own log.
    }
  }

  async #attempt(request: HostedRequest, channel: ClientChannel): Promise<Outcome> {
    const { agent, type, params, idempotent } = request
    const { signal, trace, profile: client } = channel
    const options = { type, signal, trace, idempotent, timeout: Infinity }
    const state = parseHandle(params.requestState)
    const preferred = state?.agent === agent ? state.peer : request.peer
    let parts = this.#open(agent, preferred, { op: 'call', params, client }, options, state !== undefined)
    let outcome: Outcome | undefined
    try {
      for (;;) {
        let resume: { handle: string; peer: string } | undefined
        for await (const { part, peer } of parts) {
          if ('notification' in part) await channel.notify(part.notification)
          else if ('question' in part) await channel.ask(part.question)
          else if ('paused' in part) resume = { handle: part.paused, peer }
          else outcome = this.#noteLinks(part, { agent, peer })
        }
        if (outcome !== undefined) return outcome
        if (resume === undefined) throw new MeshError('ERR_LINK_CLOSED', `"${agent}" ended the call without a result.`)
        await sleep(RESUME_MS, undefined, { signal })
        parts = this.#open(agent, resume.peer, { op: 'resume', handle: resume.handle }, options, true)
      }
    } catch (error) {
      if (outcome !== undefined) return outcome
      throw error
    }
  }

  /** If the preferred or pinned host has gone, the request goes to another. */
  async *#open(
    agent: string,
    preferred: string | undefined,
    request: RelayRequest,
    options: RequestOptions & { type: string },
    isContinuation = false
  ): AsyncGenerator<{ part: RelayPart; peer: string }> {
    const frame = encodeFrame(request)
    const caller = this.#catalog.agent()
    const client = request.op === 'call' ? request.client.id : undefined
    const pinned = isContinuation ? undefined : await this.pins.peerOf(agent, options.type, client)
    const first = pinned ?? preferred
    let target =
      isContinuation && first !== undefined ? targetForContinuing(caller, agent, first) : { name: agent, peer: first }
    for (let mayMove = first !== undefined; ; mayMove = false) {
      try {
        for await (const { data, source } of caller.stream(target, frame, options)) {
          yield { part: decodePart(data, this.#limit), peer: authorOf(source).peer }
        }
        return
      } catch (error) {
        const { code } = toRemoteShape(error)
        if (wasThrown(error)) throw error
        if (ABSENT.includes(code) || code === 'ERR_LINK_CLOSED' || code === 'ERR_PEER_UNREACHABLE')
          this.pins.forget(agent, client)
        if (!mayMove || !ABSENT.includes(code)) throw error
        target = { name: agent, peer: await this.pins.peerOf(agent, options.type, client) }
      }
    }
  }

  /** A linked resource need not be listed, and may exist only in the process that made it. */
  #noteLinks(outcome: Outcome, origin: LinkOrigin): Outcome {
    const { content, messages } = 'result' in outcome ? outcome.result : ({} as JsonObject)
    const blocks = Array.isArray(messages) ? messages.map((each) => propertyOf(each, 'content')) : content
    for (const block of Array.isArray(blocks) ? blocks : []) {
      const uri = propertyOf(block, 'uri') ?? propertyOf(propertyOf(block, 'resource'), 'uri')
      if (typeof uri === 'string' && uri.length <= MAX_LINK_LENGTH) this.#links.touch(uri, origin)
    }
    return outcome
  }
}
