import type { AgentCard } from '@a2a-js/sdk'
import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { describeThrown, MeshError, propertyOf, RemoteError } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../agent/agent.ts'
import type { Context } from '../../../agent/types.ts'
import type { Timer } from '../../../base/ports.ts'
import type { AgentContract } from '../../../contracts/types.ts'
import { RELAY_TAG } from '../../expose.ts'
import type { Gateway, GatewayComponents } from '../../gateway.ts'
import { Extension, RESUMES } from '../conventions.ts'
import { refusalOf } from '../refusal.ts'
import { createFetch, fetchCard, type RemoteEndpoint } from './connect.ts'
import { RemoteCalls } from './remote-calls.ts'

const CARD_TIMEOUT_MS = 5_000
const CARD_REFRESH_MS = 60_000
const STREAM_SUFFIX = /(^|\.)stream$/

/** Registers a mesh agent that forwards its calls to a remote A2A agent. The remote card supplies its contract. */
export class RemoteA2aAgent implements Gateway {
  readonly #name: string
  readonly #endpoint: RemoteEndpoint
  readonly #leaving = new AbortController()
  #calls!: RemoteCalls
  #createFetch!: () => typeof fetch
  /** The last usable card, which stays in use while a refresh fails. */
  #card: AgentCard | undefined
  #registered: { agent: Agent; contract: string } | undefined
  #timer: Timer | undefined

  constructor(name: string, endpoint: RemoteEndpoint) {
    this.#name = name
    this.#endpoint = endpoint
  }

  /** A remote agent that is down does not fail the node's start. Its calls report the problem. */
  async start(components: GatewayComponents): Promise<void> {
    const { clock, callerOf, gate } = components
    this.#createFetch = () => createFetch(this.#endpoint, gate)
    this.#calls = new RemoteCalls({ clock, callerOf, createFetch: this.#createFetch, card: () => this.#card! })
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
      await this.#register(components, await this.#fetchCard(this.#leaving.signal))
    } catch (error) {
      const { message } = this.#toMeshError(error)
      if (!this.#leaving.signal.aborted) components.emit({ kind: 'a2a-card-failed', agent: this.#name, message })
    }
    if (this.#leaving.signal.aborted) return
    this.#timer = components.clock.after(CARD_REFRESH_MS, () => void this.#refresh(components))
  }

  async #fetchCard(signal: AbortSignal): Promise<AgentCard> {
    const bounded = AbortSignal.any([signal, AbortSignal.timeout(CARD_TIMEOUT_MS)])
    this.#card = await fetchCard(this.#endpoint, this.#createFetch(), bounded)
    return this.#card
  }

  /** Replaces the instance if its contract has changed. */
  async #register(components: GatewayComponents, card: AgentCard | undefined): Promise<void> {
    const contract = contractOf(this.#name, card)
    const previous = this.#registered
    if (this.#leaving.signal.aborted || previous?.contract === JSON.stringify(contract)) return
    const handle = (message: Message, context: Context): unknown => {
      const { type, extensions } = message
      if (extensions?.[Extension.events] === true) return this.#call(type, message, context)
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

  async *#call(skill: string, message: Message, context: Context): AsyncGenerator<unknown> {
    try {
      if (this.#card === undefined) await this.#fetchCard(context.signal)
      return yield* this.#calls.call(skill, message, context)
    } catch (error) {
      throw this.#toMeshError(error)
    }
  }

  /** The agent's own error is in `details.a2a.error`. */
  #toMeshError(error: unknown): MeshError {
    if (error instanceof MeshError) return error
    const reason = describeThrown(propertyOf(error, 'cause') ?? error)
    const message = `A2A agent "${this.#name}" at ${new URL(this.#endpoint.url).origin} failed: ${reason}`
    const refusal = refusalOf(error)
    const isInvalid = refusal?.name === 'RequestMalformedError' || refusal?.name === 'ContentTypeNotSupportedError'
    const failure = new MeshError(isInvalid ? 'ERR_INVALID_MESSAGE' : 'ERR_HTTP', message, { cause: error })
    return refusal === undefined ? failure : new RemoteError(failure, { a2a: { error: refusal } })
  }
}

function contractOf(name: string, card: AgentCard | undefined): AgentContract {
  const skills = (card?.skills ?? []).filter(({ id }) => id !== '*')
  const metadata = { [RESUMES]: true }
  const requests = Object.fromEntries(skills.map(({ id, description }) => [id, { description, metadata }]))
  return {
    name,
    description: card?.description,
    tags: [...new Set(['a2a', RELAY_TAG, ...skills.flatMap(({ tags }) => tags ?? [])])],
    requests,
    streams: 'stream' in requests ? {} : { stream: { description: 'Sends a message and streams the result', metadata } }
  }
}
