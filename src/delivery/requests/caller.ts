/** Sends requests and streams: chooses an instance, waits for capacity and fails over when that is safe. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { MeshError, wasThrown } from '../../../protocols/errors.ts'
import { cancellableIterable } from '../../base/cancellable-iterable.ts'
import { aborted } from '../../base/deadline.ts'
import type { Timer } from '../../base/ports.ts'
import type { Requester } from '../../messaging/calls/client-call.ts'
import type { Template } from '../../messaging/options/templates.ts'
import type { TransferReport } from '../../messaging/transmission.ts'
import { type CallOutcome, callOutcomeOf } from '../../routing/core/outcome.ts'
import { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import { isPinned } from '../../routing/core/route-constraints.ts'
import type { Member } from '../../routing/core/target-group.ts'
import { noHostError } from '../../routing/errors.ts'
import { codeOf, isWorkerFault } from '../core/failure-policy.ts'
import { hasCode, isSilence } from '../failures.ts'
import { checkWithin } from '../sender/sends/send-policy.ts'
import { failOver } from './failover.ts'
import { LinkFullError } from './link-waiters.ts'
import { LocalCalls } from './local-calls.ts'
import type { AgentCallOptions, CallerComponents, CallOptions, OpenCall, OutgoingRequest } from './outgoing-request.ts'
import { withRelayLimit } from './relay-limit.ts'
import { RemoteCalls } from './remote-calls.ts'
import { type RequestBody, takeBody } from './request-body.ts'
import { RequestRouter, timedCallOf } from './request-router.ts'
import { traceFailure } from './traced-request.ts'

/** A stream reports everything through its reader, so these callbacks are unused. */
const NO_CALLBACKS: Requester = { replied: () => {}, failed: () => {} }

const RESERVATION: Omit<OutgoingRequest, 'template' | 'data'> = {
  options: {
    overrides: undefined,
    constraints: undefined,
    timeout: undefined,
    signal: undefined,
    idempotent: false,
    internal: true
  },
  body: undefined,
  timeout: undefined,
  deadline: undefined,
  stream: true,
  attempt: 1,
  began: 0,
  ticket: 0,
  since: 0
}
/** Timers may fire this much before a deadline, because they count whole milliseconds from the start of an iteration. */
const TIMER_SLACK_MS = 10

export class Caller {
  /** Asks a host that is known only through the directory for its handlers' durations. Set while the node is assembled. */
  fetchDurations: ((member: Member, source: string) => void) | undefined
  readonly #components: CallerComponents
  readonly #local: LocalCalls
  readonly #remote: RemoteCalls
  readonly #router: RequestRouter
  #outstanding = 0
  #countedUpTo = Infinity

  constructor(parts: CallerComponents) {
    this.#components = parts
    this.#local = new LocalCalls(parts)
    this.#remote = new RemoteCalls(parts)
    this.#router = new RequestRouter(parts)
  }

  /** Remote calls fail when their links close. */
  stop(): void {
    this.#router.stopped = true
    this.#local.stop()
  }

  request(template: Template, data: unknown, options: CallOptions): Promise<WireMessage> {
    const request = this.#createRequest(template, data, takeBody(data), options, false)
    const member = this.#router.choose(request)
    return member === undefined ? this.#resolveAndAsk(request, undefined) : this.#ask(member, request)
  }

  #createRequest(
    template: Template,
    given: unknown,
    body: RequestBody | undefined,
    options: CallOptions,
    stream: boolean
  ): OutgoingRequest {
    const timeout = options.timeout ?? (stream ? undefined : this.defaultTimeout(template))
    const { clock, pools, asked } = this.#components
    const since = clock.monotonic()
    const deadline = timeout === undefined ? undefined : since + timeout
    const ticket = pools.nextTicket()
    if (!stream && this.#countedUpTo === Infinity) this.#outstanding++
    const data = body === undefined ? given : undefined
    return { template, data, body, options, timeout, deadline, stream, attempt: 1, began: asked.begin(), ticket, since }
  }

  /** `limits.requestTimeout` covers the way to the handler, so that the handler gets the whole of its `maxDuration`. */
  defaultTimeout(template: Template): number {
    return this.#components.limits.requestTimeout + this.#components.router.maxDurationOf(template)
  }

  /** Applies the announcements that have arrived since a request with the default timeout was made. */
  #extend(request: OutgoingRequest): boolean {
    const timeout = this.defaultTimeout(request.template)
    if (timeout <= request.timeout!) return false
    request.deadline = request.deadline! + timeout - request.timeout!
    request.timeout = timeout
    return true
  }

  /**
   * Sends a request with the default timeout. A deadline cannot change once it is sent. So if the member's announcement
   * is still to come, the request goes without one, and is timed here.
   */
  #sendByDefault(member: Member, request: OutgoingRequest, asker: Requester): OpenCall {
    this.#extend(request)
    return hasAnnounced(member, request.template)
      ? this.#send(member, request, asker)
      : this.#sendTimed(member, request, asker)
  }

  #sendTimed(member: Member, request: OutgoingRequest, asker: Requester): OpenCall {
    const { clock } = this.#components
    const sentAt = clock.monotonic()
    const arm = (ms: number): Timer =>
      clock.after(ms, () => {
        const now = clock.monotonic()
        const left = this.#extend(request)
          ? Math.max(1, request.deadline! - now)
          : call.timeLeft(request.deadline! - sentAt, now)
        if (left >= 1) timer = arm(left)
        else call.cancel(new MeshError('ERR_TIMEOUT', 'no reply within the timeout'))
      })
    const call = this.#send(
      member,
      { ...request, deadline: undefined },
      {
        replied: (reply) => {
          timer.cancel()
          asker.replied(reply)
        },
        failed: (error) => {
          timer.cancel()
          asker.failed(error)
        }
      }
    )
    let timer = arm(request.deadline! - sentAt)
    if (member.durations === undefined) this.fetchDurations?.(member, request.template.attributes.source)
    return call
  }

  /** Unanswered requests that were made before `beginDrain`. Streams do not count, because they may never end. */
  get outstanding(): number {
    return this.#outstanding
  }

  beginDrain(): void {
    this.#countedUpTo = this.#components.pools.nextTicket()
  }

  /** Counts work that consists of streams as one request. */
  async counted<T>(work: () => Promise<T>): Promise<T> {
    const weight = this.#countedUpTo === Infinity ? 1 : 0
    this.#outstanding += weight
    try {
      return await work()
    } finally {
      this.#outstanding -= weight
    }
  }

  #concluded({ began, stream, ticket, body }: OutgoingRequest): void {
    body?.close()
    this.#components.asked.end(began)
    if (!stream && ticket < this.#countedUpTo) this.#outstanding--
  }

  /** Sends a reservation for `PoolBacklogs`. It bypasses routing, throttles and circuits. */
  reserve(peer: string, template: Template, data: unknown): OpenCall {
    const { self, serve } = this.#components
    const request: OutgoingRequest = { ...RESERVATION, template, data }
    return peer === self
      ? this.#local.send(peer, serve, request, NO_CALLBACKS)
      : this.#remote.send(peer, request, NO_CALLBACKS)
  }

  async #resolveAndAsk(request: OutgoingRequest, avoid: Member | undefined): Promise<WireMessage> {
    const kept = this.#beforeWait(request)
    const member = await this.#find(kept, avoid)
    return this.#ask(member, kept)
  }

  /** Copies the data, which the caller may modify during the wait, and records whether the wait is in a backlog. */
  #beforeWait(request: OutgoingRequest): OutgoingRequest {
    if (request.body !== undefined) return request
    const backlogged = request.backlogged === true || this.#router.mustWait(request)
    try {
      const data = request.copied ? request.data : this.#components.messageBuilder.copy(request.data)
      return { ...request, data, copied: true, backlogged }
    } catch (error) {
      throw this.#failed(request, error)
    }
  }

  /** The fast path, which allocates only the promise that it returns. */
  #ask(member: Member, request: OutgoingRequest): Promise<WireMessage> {
    const { type } = request.template.attributes
    const { signal } = request.options
    const began = this.#components.links.iteration.monotonic
    return new Promise((resolve, reject) => {
      const abort = signal && ((): void => call.cancel(aborted(signal)))
      const ended = (error: unknown): void => {
        if (abort !== undefined) signal!.removeEventListener('abort', abort)
        this.#ended(request, member, type, error, began, call)
      }
      const asker: Requester = {
        replied: (reply) => {
          ended(undefined)
          this.#concluded(request)
          resolve(reply)
        },
        failed: (error) => {
          ended(error)
          const again = this.#nextAttempt(request, call, member, error, began)
          if (again !== undefined) resolve(this.#resolveAndAsk(again, member))
          else reject(this.#failed(request, error, call))
        }
      }
      let call: OpenCall
      try {
        call =
          request.options.timeout === undefined
            ? this.#sendByDefault(member, request, asker)
            : this.#send(member, request, asker)
      } catch (error) {
        resolve(this.#resolveAndAsk(this.#notSent(request, member, error), undefined))
        return
      }
      if (signal?.aborted) abort!()
      else signal?.addEventListener('abort', abort!, { once: true })
    })
  }

  /** Throws, unless the link is full. The request then goes to another node, or waits for room if none is left. */
  #notSent(request: OutgoingRequest, member: Member, error: unknown): OutgoingRequest {
    if (!(error instanceof LinkFullError)) throw this.#failed(request, error)
    const { template, options, refusals = new RefusedHosts() } = request
    if (refusals.add(member, template.attributes.type, this.#components.clock.monotonic(), options.constraints))
      return { ...request, refusals, waitsFor: undefined }
    // A pipeline or a backlog has already accepted its requests.
    const isAccepted = options.stage !== undefined || request.backlogged === true
    if (!isAccepted && this.#router.links.isFull(error)) throw this.#failed(request, error.cause)
    return { ...request, refusals: undefined, waitsFor: 'link', error }
  }

  /** Yields the replies. Leaving the loop early cancels the handler. */
  stream(template: Template, data: unknown, options: AgentCallOptions): AsyncIterableIterator<WireMessage, void> {
    const body = takeBody(data)
    const start = (signal: AbortSignal): AsyncGenerator<WireMessage, void> =>
      this.#stream(template, data, body, { ...options, signal })
    return cancellableIterable(options.signal, start, body && (() => body.close()))
  }

  async *#stream(
    template: Template,
    data: unknown,
    body: RequestBody | undefined,
    options: CallOptions
  ): AsyncGenerator<WireMessage, void> {
    let request = this.#createRequest(template, data, body, options, true)
    let member = this.#router.choose(request)
    if (member === undefined) {
      request = this.#beforeWait(request)
      member = await this.#find(request, undefined)
    }
    while (true) {
      let call: OpenCall
      try {
        call = this.#send(member, request, NO_CALLBACKS)
      } catch (error) {
        request = this.#beforeWait(this.#notSent(request, member, error))
        member = await this.#find(request, undefined)
        continue
      }
      const again = yield* this.#read(member, call, request)
      if (again === undefined) return
      request = again
      member = await this.#find(request, member)
    }
  }

  /** Yields one attempt's replies. Returns the request to retry if it failed before the first. */
  async *#read(
    member: Member,
    call: OpenCall,
    request: OutgoingRequest
  ): AsyncGenerator<WireMessage, OutgoingRequest | undefined> {
    const { signal } = request.options
    const abort = (): void => call.cancel(aborted(signal!))
    if (signal?.aborted) abort()
    else signal?.addEventListener('abort', abort, { once: true })
    const parts = call.reader!
    const began = this.#components.links.iteration.monotonic
    // Cleared at the first reply, which frees the concurrency slot.
    let type: string | undefined = request.template.attributes.type
    let failure: unknown
    try {
      const first = await parts.next()
      this.#components.asked.end(request.began)
      if (first.done === true) return undefined
      this.#components.router.answered(member, type, this.#components.links.iteration.monotonic)
      type = undefined
      let left = true
      try {
        yield first.value
        left = false
      } finally {
        if (left) await parts.return?.()
      }
      yield* parts
      return undefined
    } catch (error) {
      failure = error
      const again = type === undefined ? undefined : this.#nextAttempt(request, call, member, error, began)
      if (again !== undefined) return again
      if (type !== undefined) throw this.#failed(request, error, call)
      // The duration was recorded at the first reply.
      this.#components.asked.failed++
      throw withRelayLimit(this.#components, request.template.name, this.#explained(request, error, true, call))
    } finally {
      signal?.removeEventListener('abort', abort)
      this.#ended(request, member, type, failure, began, call)
    }
  }

  /** Waits for an available member. */
  async #find(request: OutgoingRequest, avoid: Member | undefined): Promise<Member> {
    try {
      return await this.#router.find(request, avoid)
    } catch (error) {
      throw this.#failed(request, error)
    }
  }

  #send(member: Member, request: OutgoingRequest, asker: Requester): OpenCall {
    const { template } = request
    const { type } = template.attributes
    const { peer } = member.target.locality
    const { router, links, self, serve, foreign } = this.#components
    router.began(member, type)
    this.#components.queries.sent(template, member, true)
    if (member.target.timeoutCircuits?.size)
      router.timeouts.of(member.target, timedCallOf(request))?.enter(links.iteration.monotonic)
    if (request.options.stage !== undefined) this.#router.stageSentTo(request, member)
    try {
      if (peer === self) return this.#local.send(peer, serve, request, asker)
      const outside = foreign.at(peer)
      if (outside === undefined) return this.#remote.send(peer, request, asker)
      checkWithin(template, peer)
      return this.#local.send(peer, outside.serve, request, asker)
    } catch (error) {
      this.#ended(request, member, type, error, links.iteration.monotonic, undefined)
      throw error
    }
  }

  #nextAttempt(
    request: OutgoingRequest,
    call: OpenCall,
    member: Member,
    error: unknown,
    sentAt: number
  ): OutgoingRequest | undefined {
    if (!hasCode(error, 'ERR_RETURNED'))
      this.#components.tracer?.failed(request.options.overrides?.parent, member.target.locality.peer, error)
    return failOver(this.#components, request, call, member, error, sentAt)
  }

  /** Records the final failure and returns the error for the caller. */
  #failed(request: OutgoingRequest, error: unknown, call?: OpenCall): unknown {
    this.#components.asked.failed++
    this.#concluded(request)
    traceFailure(this.#components.tracer, request, error)
    const explained = this.#explained(request, error, call?.transmitted ? call.started : false, call)
    return withRelayLimit(this.#components, request.template.name, explained)
  }

  /** Adds to a timeout or a lost link whether the handler had started. */
  #explained(
    request: OutgoingRequest,
    error: unknown,
    started: boolean | undefined,
    call: OpenCall | undefined
  ): unknown {
    if (hasCode(error, 'ERR_INTERRUPTED')) {
      // Callers see the same code whether the worker stops or dies.
      const message = `The node of agent "${request.template.name}" stopped before the reply.`
      return new MeshError('ERR_LINK_CLOSED', message, { cause: error, details: { started: true, interrupted: true } })
    }
    // A streamed body cannot follow a placed agent that has just left the node.
    const { template, options, body } = request
    const wasTurnedAway = hasCode(error, 'ERR_NO_RESPONDERS') && body !== undefined
    if (wasTurnedAway && this.#components.resolver.placed.has(template.name, options.constraints))
      return noHostError(template.name)
    if (!(error instanceof MeshError) || !isSilence(error)) return error
    const { code, message, cause, details } = error
    if (code === 'ERR_LINK_CLOSED') return new MeshError(code, message, { cause, details: { ...details, started } })
    const expired = this.#components.clock.monotonic() + TIMER_SLACK_MS >= (request.deadline ?? Infinity)
    return expired ? requestTimedOut(request, started, call?.report()) : error
  }

  /** `type` is undefined if a stream has already freed its slot. */
  #ended(
    request: OutgoingRequest,
    member: Member,
    type: string | undefined,
    error: unknown,
    began: number,
    call: OpenCall | undefined
  ): void {
    const { router, links, pools, stalls, resolver } = this.#components
    const { template, ticket, options } = request
    const now = links.iteration.monotonic
    const isTimeout = error !== undefined && hasCode(error, 'ERR_TIMEOUT')
    // An earlier attempt may have used up the time on a path that has since been replaced.
    const isLate = isTimeout && request.since >= member.target.pathSince
    // A timeout that the caller has shortened concerns only its own circuit.
    const isImpatient = isLate && options.timeout !== undefined && options.timeout < this.defaultTimeout(template)
    let outcome: CallOutcome = 'neutral'
    if (!isTimeout) outcome = callOutcomeOf(error === undefined ? undefined : codeOf(error), wasThrown(error))
    else if (isLate) outcome = outcomeOfTimeout(member, call, isImpatient)
    router.ended(member, type, outcome, now, began, error)
    pools.ended(template, ticket, member)
    if (isLate) router.timedOut(member, timedCallOf(request), now, began)
    else if (member.target.timeoutCircuits?.size) router.timeouts.ended(member.target, timedCallOf(request), outcome)
    if (outcome === 'success') stalls.progressed(template)
    // A timeout counts too, because only a worker that has many more of them than the others is ejected.
    const isSlow = isLate && !isImpatient && call?.started !== false
    const judged = error === undefined || isSlow || (outcome === 'success' && isWorkerFault(error))
    if (judged && !isPinned(options.constraints)) router.handled(member, template, error !== undefined, now)
    if (error !== undefined) resolver.failed(member, error)
  }
}

/** Whether this node knows how long the member's handler may take. An external host never tells. */
function hasAnnounced({ operations, durations, target }: Member, { operation }: Template): boolean {
  if (durations === undefined) return target.locality.foreign === true
  return operations === undefined || operations.has(operation.id) || operations.has(operation.catchAll)
}

/** A timeout concerns the whole target only if it ends a probe that the worker has not even confirmed. */
function outcomeOfTimeout({ target }: Member, call: OpenCall | undefined, isImpatient: boolean): CallOutcome {
  if (isImpatient) return call?.started === false ? 'late' : 'neutral'
  return target.circuit?.state === 'half-open' && call?.started === undefined ? 'failure' : 'late'
}

/** The error of a request that timed out. `started` is undefined if the worker has reported nothing. */
function requestTimedOut(
  { template, options, timeout }: OutgoingRequest,
  started: boolean | undefined,
  transfer: TransferReport | undefined
): MeshError {
  const state =
    started === undefined
      ? 'The worker has not confirmed that the handler started.'
      : started
        ? 'The handler had started and was told to stop.'
        : 'The handler had not started.'
  const summary = `The request to "${template.name}" timed out after ${timeout} ms.`
  const remedy =
    options.timeout === undefined
      ? 'Give the handler a larger "maxDuration", for which its callers then wait. Or pass a "timeout", or raise limits.requestTimeout.'
      : 'Pass a larger "timeout".'
  return new MeshError('ERR_TIMEOUT', [summary, transfer?.text, state, remedy].filter(Boolean).join(' '), {
    details: { agent: template.name, timeout, started, ...transfer?.details }
  })
}
