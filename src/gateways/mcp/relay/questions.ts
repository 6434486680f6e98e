/** Passes the requests of a 2025 server to the calls that caused them. */

import { ProtocolErrorCode, type RequestId } from '@modelcontextprotocol/client'
import { withDeadline } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { Attribution, type Decision } from './core/attribution.ts'
import type { Outcome, RpcMessage } from './frames.ts'
import type { RelayedCall } from './relayed-call.ts'

/** How long a question waits for other clients' calls to finish. The official servers give up after 60 s. */
const ATTRIBUTION_MS = 30_000
/** How long after its cancellation a call may still cause a question. */
const CANCELLED_MS = 2_000
const MAX_OPEN_QUESTIONS = 4_096

export interface QuestionsOptions {
  readonly clock: Clock
  respond(id: RequestId, outcome: Outcome): void
  /** A question was refused although calls were in flight. */
  onAmbiguous(method: string): void
}

interface ServerRequest extends RpcMessage {
  readonly id: RequestId
  /** Whether the transport named the call. */
  readonly isExact: boolean
  timer?: Timer
  withdraw?: () => void
}

/**
 * Driver of `Attribution`. If the last call of a tool asked a question, different clients use that tool one after another,
 * because their simultaneous questions could not be told apart.
 */
export class Questions {
  readonly #options: QuestionsOptions
  readonly #attribution = new Attribution<RelayedCall, ServerRequest>()
  readonly #open = new Map<RequestId, ServerRequest>()
  /** Message types. */
  readonly #asking = new Set<string>()
  readonly #suspects = new WeakSet<RelayedCall>()
  #change = Promise.withResolvers<void>()

  constructor(options: QuestionsOptions) {
    this.#options = options
  }

  /** The call to which a notification of unknown origin may be given. */
  get soleClientCall(): RelayedCall | undefined {
    return this.#attribution.soleClientCall
  }

  /** Makes the call a candidate for questions. Pair it with `leave`. */
  async enter(call: RelayedCall): Promise<void> {
    const { clock } = this.#options
    const deadline = clock.monotonic() + ATTRIBUTION_MS
    while (this.#mustWait(call) && !call.signal.aborted && clock.monotonic() < deadline) {
      const bounds = { signal: call.signal, timeout: deadline - clock.monotonic() }
      await withDeadline(this.#change.promise, clock, bounds).catch(() => {})
    }
    this.#attribution.start(call)
  }

  leave(call: RelayedCall, wasCancelled = call.signal.aborted): void {
    if (this.#suspects.has(call)) this.#asking.add(call.address.type)
    else if (!wasCancelled) this.#asking.delete(call.address.type)
    if (wasCancelled) {
      this.#apply(this.#attribution.abandon(call))
      this.#options.clock.after(CANCELLED_MS, () => this.#finish(call))
    } else this.#finish(call)
  }

  receive(id: RequestId, message: RpcMessage, origin: RelayedCall | undefined): void {
    const request: ServerRequest = { ...message, id, isExact: origin !== undefined }
    if (this.#open.size >= MAX_OPEN_QUESTIONS || this.#open.has(id)) {
      this.#options.respond(id, refusal(`Too many requests are open, or the id of this ${message.method} is in use.`))
      return
    }
    this.#open.set(id, request)
    request.timer = this.#options.clock.after(ATTRIBUTION_MS, () => this.#apply(this.#attribution.expire(request)))
    this.#apply(this.#attribution.ask(request, origin))
  }

  /** The server no longer wants an answer. */
  withdraw(id: unknown): void {
    const request = this.#open.get(id as RequestId)
    if (request !== undefined) this.#close(request)
  }

  /** Resolves when no question is open. Returns whether there was one. */
  async settled(signal: AbortSignal): Promise<boolean> {
    const hadQuestions = this.#open.size > 0
    while (this.#open.size > 0) await withDeadline(this.#change.promise, this.#options.clock, { signal })
    return hadQuestions
  }

  #mustWait({ address, client }: RelayedCall): boolean {
    if (!this.#asking.has(address.type)) return false
    return [...this.#attribution.calls].some((other) => other.client !== client && this.#asking.has(other.address.type))
  }

  #finish(call: RelayedCall): void {
    this.#apply(this.#attribution.finish(call))
    this.#changed()
  }

  #apply(decisions: readonly Decision<RelayedCall, ServerRequest>[]): void {
    for (const decision of decisions) {
      const request = decision.question
      const { method, params } = request
      request.withdraw?.()
      if (decision.call !== undefined) {
        request.timer?.cancel()
        if (!request.isExact) this.#suspects.add(decision.call)
        request.withdraw = decision.call.ask({ method, params }, (outcome) => this.#close(request, outcome))
      } else if (new Set(decision.candidates.map(({ client }) => client)).size < 2) {
        this.#close(request, refusal(`No call is in flight whose client could answer ${method}.`))
      } else {
        for (const call of decision.candidates) this.#suspects.add(call)
        this.#options.onAmbiguous(method)
        const message = `Several clients share this session, and ${method} could be meant for any of them. Try again.`
        this.#close(request, refusal(message))
      }
    }
  }

  #close(request: ServerRequest, outcome?: Outcome): void {
    request.timer?.cancel()
    request.withdraw?.()
    this.#open.delete(request.id)
    this.#attribution.settle(request)
    if (outcome !== undefined) this.#options.respond(request.id, outcome)
    this.#changed()
  }

  #changed(): void {
    this.#change.resolve()
    this.#change = Promise.withResolvers()
  }
}

function refusal(message: string): Outcome {
  return { error: { code: ProtocolErrorCode.InternalError, message } }
}
