/** One call on the host of an MCP server. */

import { randomUUID } from 'node:crypto'
import { ProtocolErrorCode } from '@modelcontextprotocol/client'
import type { Clock, Timer } from '../../../base/ports.ts'
import { isJsonObject } from '../../json-values.ts'
import { missingCapability, wants } from './client-profile.ts'
import {
  type ClientProfile,
  formatHandle,
  type Handle,
  type JsonObject,
  type Outcome,
  type RelayPart,
  type RpcMessage
} from './frames.ts'

/** An MCP server cannot be slowed down, so further notifications are dropped while the caller is this far behind. */
const MAX_QUEUED_NOTIFICATIONS = 1_024
/** How long a call waits for a 2026 client to return with its answers. A person may be filling in a form. */
const PARKED_MS = 600_000
/** How long a call waits for the gateway to resume reading. */
const PAUSED_MS = 30_000

export interface RelayedCallOptions {
  readonly address: Omit<Handle, 'id'>
  /** The authenticated caller. */
  readonly caller: string
  /** The caller's name, which is the same at every gateway. */
  readonly callerName: string
  readonly profile: ClientProfile
  readonly clock: Pick<Clock, 'after'>
  /** Reports the first notification that did not fit the queue. */
  onOverflow(): void
}

interface OpenQuestion {
  readonly request: RpcMessage
  answer(outcome: Outcome): void
}

/**
 * The queue of what a server sends during one call, and the questions that await the client's answer. The call can
 * outlive the mesh stream that reads it: it is parked while a 2026 client answers, and paused to free a handler slot.
 * It has at most one reader.
 */
export class RelayedCall {
  readonly id = randomUUID()
  readonly address: RelayedCallOptions['address']
  readonly caller: string
  readonly callerName: string
  readonly client: string
  readonly profile: ClientProfile
  /** The capability for which a question was refused. */
  missing: JsonObject | undefined
  /** The `requestState` with which the call was last parked. */
  state: string | undefined
  readonly #options: RelayedCallOptions
  readonly #ended = new AbortController()
  readonly #questions = new Map<string, OpenQuestion>()
  #queue: RelayPart[] = []
  #failure: { readonly error: unknown } | undefined
  #isFinished = false
  #hasOverflowed = false
  #asked = 0
  #expiry: Timer | undefined
  #wake = (): void => {}

  constructor(options: RelayedCallOptions) {
    this.#options = options
    this.address = options.address
    this.caller = options.caller
    this.callerName = options.callerName
    this.profile = options.profile
    this.client = `${options.caller}\n${options.profile.id ?? ''}`
  }

  /** Aborted when the call is cancelled, or when its last part was read. */
  get signal(): AbortSignal {
    return this.#ended.signal
  }

  /** Whether the call is parked or paused. */
  get isUnread(): boolean {
    return this.#expiry !== undefined
  }

  get hasQuestions(): boolean {
    return this.#questions.size > 0
  }

  notify(notification: RpcMessage): void {
    if (this.#isFinished || !wants(this.profile, notification)) return
    if (this.#queue.length < MAX_QUEUED_NOTIFICATIONS) this.push({ notification })
    else if (!this.#hasOverflowed) {
      this.#hasOverflowed = true
      this.#options.onOverflow()
    }
  }

  /** Calls `answer` at most once. Returns a function that withdraws the question. */
  ask(request: RpcMessage, answer: (outcome: Outcome) => void): () => void {
    const missing = missingCapability(this.profile.capabilities, request)
    if (missing !== undefined) {
      this.missing = missing
      const message = `The client does not support ${request.method}.`
      answer({ error: { code: ProtocolErrorCode.MethodNotFound, message } })
      return () => {}
    }
    const key = String(++this.#asked)
    const id = this.#handle + key
    this.#questions.set(key, { request, answer })
    if (this.profile.modern) this.#wake()
    else this.push({ question: { id, method: request.method, params: request.params } })
    return () => {
      if (!this.#questions.delete(key) || this.profile.modern) return
      this.notify({ method: 'notifications/cancelled', params: { requestId: id } })
    }
  }

  /** Returns false if the question is not open. */
  answer(key: string, outcome: Outcome): boolean {
    const question = this.#questions.get(key)
    this.#questions.delete(key)
    question?.answer(outcome)
    return question !== undefined
  }

  /** Takes the `inputResponses` of a 2026 client. Questions without a valid response are asked again. */
  answerAll(responses: unknown): void {
    if (!isJsonObject(responses)) return
    for (const [key, result] of Object.entries(responses)) if (isJsonObject(result)) this.answer(key, { result })
  }

  push(part: RelayPart): void {
    this.#queue.push(part)
    this.#wake()
  }

  /** Ends the stream after the queued parts. */
  finish(outcome?: Outcome): void {
    this.#isFinished = true
    if (outcome === undefined) this.#wake()
    else this.push(outcome)
  }

  fail(error: unknown): void {
    this.#failure = { error }
    this.finish()
  }

  cancel(): void {
    this.#expiry?.cancel()
    this.#queue = []
    this.#ended.abort('The call was cancelled.')
    this.finish()
  }

  /** Aborting `signal` cancels the call. `mustPause` is asked whenever the call waits for an answer. */
  async *read(signal: AbortSignal, mustPause: () => boolean): AsyncGenerator<RelayPart> {
    const cancel = (): void => this.cancel()
    this.#expiry?.cancel()
    this.#expiry = undefined
    signal.addEventListener('abort', cancel)
    let last: RelayPart | undefined
    try {
      while (last === undefined && !signal.aborted) {
        if (this.#queue.length > 0) yield this.#queue.shift()!
        else if (this.#failure !== undefined) throw this.#failure.error
        else if (this.#isFinished) return
        else if (this.hasQuestions && this.profile.modern) last = { result: this.#inputRequired() }
        else if (this.hasQuestions && mustPause()) last = { paused: this.#handle }
        else await new Promise<void>((resolve) => (this.#wake = resolve))
      }
    } finally {
      signal.removeEventListener('abort', cancel)
      if (last === undefined) this.cancel()
    }
    if (last === undefined) return
    this.#expiry = this.#options.clock.after(this.profile.modern ? PARKED_MS : PAUSED_MS, cancel)
    yield last
  }

  get #handle(): string {
    return formatHandle({ ...this.address, id: this.id })
  }

  #inputRequired(): JsonObject {
    const inputRequests = Object.fromEntries(Array.from(this.#questions, ([key, { request }]) => [key, request]))
    this.state = this.#handle + this.#asked
    return { resultType: 'input_required', inputRequests, requestState: this.state }
  }
}
