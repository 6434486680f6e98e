import { randomUUID } from 'node:crypto'
import { type AgentCard, Part, SendMessageRequest } from '@a2a-js/sdk'
import type { Client } from '@a2a-js/sdk/client'
import { A2AError, RequestMalformedError } from '@a2a-js/sdk/errors'
import type { Message } from '../../../protocols/envelope/message.ts'
import { describeThrown, MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { Context } from '../../agent/types.ts'
import { BoundedMap } from '../../base/core/bounded-map.ts'
import type { Gatekeeper, Timer } from '../../base/ports.ts'
import type { AgentContract } from '../../contracts/types.ts'
import { DEFAULT_TYPE } from '../../messaging/templates.ts'
import type { Gateway, GatewayComponents } from '../gateway.ts'
import { connect, type RemoteEndpoint } from './connect.ts'
import { fromPart, toParts } from './parts.ts'
import { RemoteTask } from './remote-task.ts'

const CARD_TIMEOUT_MS = 5_000
const CARD_REFRESH_MS = 60_000
const MAX_CONVERSATIONS = 10_000
const STREAM_SUFFIX = /(^|\.)stream$/

/** Registers a mesh agent that forwards its calls to a remote A2A agent. The remote card supplies its contract. */
export class RemoteA2aAgent implements Gateway {
  readonly #name: string
  readonly #endpoint: RemoteEndpoint
  readonly #leaving = new AbortController()
  /** By sender and subject. `taskId` is set while the task waits for input. */
  readonly #conversations = new BoundedMap<string, { contextId: string; taskId: string }>(MAX_CONVERSATIONS)
  #connection: { client: Client; card: AgentCard } | undefined
  #registered: { agent: Agent; contract: string } | undefined
  #gate: Gatekeeper | undefined
  #timer: Timer | undefined

  constructor(name: string, endpoint: RemoteEndpoint) {
    this.#name = name
    this.#endpoint = endpoint
  }

  /** A remote agent that is down does not fail the node's start. Its calls report the problem. */
  async start(components: GatewayComponents): Promise<void> {
    this.#gate = components.gate
    await this.#refresh(components)
    if (this.#registered === undefined) await this.#register(components, undefined)
  }

  drain(): Promise<void> {
    return this.stop()
  }

  /** Stops following the card. The node drains and closes the agent like any other. */
  async stop(): Promise<void> {
    this.#leaving.abort()
    this.#timer?.cancel()
  }

  async #refresh(components: GatewayComponents): Promise<void> {
    try {
      await this.#register(components, (await this.#connect(this.#leaving.signal)).card)
    } catch (error) {
      const { message } = this.#toMeshError(error)
      if (!this.#leaving.signal.aborted) components.emit({ kind: 'a2a-card-failed', agent: this.#name, message })
    }
    if (this.#leaving.signal.aborted) return
    this.#timer = components.clock.after(CARD_REFRESH_MS, () => void this.#refresh(components))
  }

  async #connect(signal: AbortSignal): Promise<{ client: Client; card: AgentCard }> {
    const bounded = AbortSignal.any([signal, AbortSignal.timeout(CARD_TIMEOUT_MS)])
    this.#connection = await connect(this.#endpoint, this.#gate, bounded)
    return this.#connection
  }

  /** Replaces the instance if its contract has changed. */
  async #register(components: GatewayComponents, card: AgentCard | undefined): Promise<void> {
    const contract = contractOf(this.#name, card)
    const previous = this.#registered
    if (this.#leaving.signal.aborted || previous?.contract === JSON.stringify(contract)) return
    const handle = (message: Message, context: Context): unknown => {
      const { type } = message
      if (!STREAM_SUFFIX.test(type) || Object.hasOwn(contract.requests!, type)) return this.#request(message, context)
      return this.#call(type.replace(STREAM_SUFFIX, ''), message, context)
    }
    const agent = await components.register(contract, { handle: { '*': handle }, receive: this.#request })
    this.#registered = { agent, contract: JSON.stringify(contract) }
    await previous?.agent.close({ drain: false })
  }

  readonly #request = async (message: Message, context: Context): Promise<unknown> => {
    const call = this.#call(message.type, message, context)
    for (;;) {
      const { done, value } = await call.next()
      if (done) return value
    }
  }

  /** Yields each part's value, and returns the whole result. */
  async *#call(skill: string, { data, source, subject, trace }: Message, { signal }: Context): AsyncGenerator<unknown> {
    const key = `${source}\n${subject ?? ''}`
    const conversation = this.#conversations.get(key)
    let task: RemoteTask | undefined
    try {
      task = new RemoteTask((this.#connection ?? (await this.#connect(signal))).client)
      const message = {
        ...conversation,
        messageId: randomUUID(),
        role: 'ROLE_USER',
        parts: toParts(data).map(Part.toJSON),
        metadata: skill === '' || skill === DEFAULT_TYPE ? undefined : { skill }
      }
      // An agent that cannot stream might answer a continued task with its previous state, unless the call blocks.
      const request = SendMessageRequest.fromJSON({
        message,
        configuration: { returnImmediately: !conversation?.taskId }
      })
      const serviceParameters: Record<string, string> = {}
      if (trace?.traceparent) serviceParameters.traceparent = trace.traceparent
      if (trace?.tracestate) serviceParameters.tracestate = trace.tracestate
      for await (const part of task.run(request, { signal, serviceParameters })) yield fromPart(part)
      return task.result
    } catch (error) {
      // The remote task may be gone. Continuing it would then fail forever.
      if (conversation !== undefined && error instanceof A2AError) conversation.taskId = ''
      throw this.#toMeshError(error)
    } finally {
      if (subject && task?.contextId) {
        this.#conversations.set(key, { contextId: task.contextId, taskId: task.needsInput ? task.id : '' })
      }
    }
  }

  #toMeshError(error: unknown): MeshError {
    if (error instanceof MeshError) return error
    const code = error instanceof RequestMalformedError ? 'ERR_INVALID_MESSAGE' : 'ERR_HTTP'
    const reason = describeThrown(propertyOf(error, 'cause') ?? error)
    return new MeshError(code, `A2A agent "${this.#name}" at ${new URL(this.#endpoint.url).origin} failed: ${reason}`, {
      cause: error
    })
  }
}

function contractOf(name: string, card: AgentCard | undefined): AgentContract {
  const skills = (card?.skills ?? []).filter(({ id }) => id !== '*')
  const requests = Object.fromEntries(skills.map(({ id, description }) => [id, { description }]))
  return {
    name,
    description: card?.description,
    tags: [...new Set(['a2a', ...skills.flatMap(({ tags }) => tags ?? [])])],
    requests,
    streams: 'stream' in requests ? {} : { stream: { description: 'Sends a message and streams the result' } }
  }
}
