/** Sends requests and streams: chooses an instance, waits for capacity and fails over when that is safe. */

import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import { MeshError, wasThrown } from '../../../protocols/errors.ts'
import { cancellableIterable } from '../../base/cancellable-iterable.ts'
import { aborted, withDeadline } from '../../base/deadline.ts'
import type { Requester } from '../../messaging/client-call.ts'
import type { Serve } from '../../messaging/served-call.ts'
import type { Template } from '../../messaging/templates.ts'
import { outcomeOf } from '../../routing/core/outcome.ts'
import { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import type { Member } from '../../routing/core/target-group.ts'
import { isSilence } from '../failures.ts'
import { wasReturned } from '../sender/job-pools.ts'
import { checkWithin } from '../sender/send-policy.ts'
import { LocalCalls } from './local-calls.ts'
import {
  type AgentCallOptions,
  attempted,
  type CallerComponents,
  type CallOptions,
  type OpenCall,
  type OutgoingRequest,
  streamOf
} from './outgoing-request.ts'
import { RemoteCalls } from './remote-calls.ts'
import { traceFailure } from './traced-request.ts'

/** Maximum attempts per request, not counting rejections for capacity. */
const MAX_ATTEMPTS = 4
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
  deadline: undefined,
  stream: true,
  attempt: 1,
  began: 0,
  ticket: 0,
  since: 0
}
/** Timers may fire this much before a deadline, because they count whole milliseconds from the start of a turn. */
const TIMER_SLACK_MS = 10

export class Caller {
  readonly #components: CallerComponents
  readonly #local: LocalCalls
  readonly #remote: RemoteCalls
  #stopped = false
  #outstanding = 0
  #countedUpTo = Infinity

  constructor(parts: CallerComponents) {
    this.#components = parts
    this.#local = new LocalCalls(parts)
    this.#remote = new RemoteCalls(parts)
  }

  /** Remote calls fail when their links close. */
  stop(): void {
    this.#stopped = true
    this.#local.stop()
  }

  request(template: Template, data: unknown, options: CallOptions): Promise<WireMessage> {
    const request = this.#createRequest(template, data, options, false)
    const member = this.#choose(request)
    return member === undefined ? this.#resolveAndAsk(request, undefined) : this.#ask(member, request)
  }

  #createRequest(template: Template, data: unknown, options: CallOptions, stream: boolean): OutgoingRequest {
    const { timeout } = options
    const { clock, pools, asked } = this.#components
    const since = clock.monotonic()
    const deadline = timeout === undefined ? undefined : since + timeout
    const ticket = pools.nextTicket()
    if (!stream && this.#countedUpTo === Infinity) this.#outstanding++
    return { template, data, options, deadline, stream, attempt: 1, began: asked.begin(), ticket, since }
  }

  /** Unanswered requests that were made before `beginDrain`. Streams do not count, because they may never end. */
  get outstanding(): number {
    return this.#outstanding
  }

  beginDrain(): void {
    this.#countedUpTo = this.#components.pools.nextTicket()
  }

  #concluded({ began, stream, ticket }: OutgoingRequest): void {
    this.#components.asked.end(began)
    if (!stream && ticket < this.#countedUpTo) this.#outstanding--
  }

  /** Sends a reservation for `JobPools`. It bypasses routing, throttles and circuits. */
  reserve(peer: string, template: Template, data: unknown): OpenCall {
    const { self, serve } = this.#components
    const request: OutgoingRequest = { ...RESERVATION, template, data }
    return peer === self
      ? this.#local.send(peer, serve, request, NO_CALLBACKS)
      : this.#remote.send(peer, request, NO_CALLBACKS)
  }

  #mustWait({ template, options, data }: OutgoingRequest): boolean {
    return this.#components.pools.mustWait(template, options.constraints) && streamOf(data) === undefined
  }

  /** Waits in the pool's backlog. Resolves with undefined if ordinary routing has to decide. */
  async #awaitWorker({
    template,
    options,
    ticket,
    since,
    attempt,
    deadline
  }: OutgoingRequest): Promise<Member | undefined> {
    const { pools, clock } = this.#components
    const { promise, resolve, reject } = Promise.withResolvers<Member | undefined>()
    const job = { template, ticket, since, attempts: attempt, wanted: options.constraints, gone: false }
    pools.add(job, { dispatch: (_, member) => resolve(member), fail: (_, error) => reject(error) })
    const timeout = deadline === undefined ? undefined : deadline - clock.monotonic()
    try {
      return await withDeadline(promise, clock, { timeout, signal: options.signal })
    } finally {
      job.gone = true
    }
  }

  /** Chooses a member without waiting. A choice counts as a probe of a half-open circuit. */
  #choose(request: OutgoingRequest): Member | undefined {
    const { template, options } = request
    const { name, attributes } = template
    const { signal, constraints } = options
    if (this.#stopped || signal?.aborted === true || this.#mustWait(request)) return undefined
    return this.#components.router.choose(name, attributes.type, this.#components.links.turn.monotonic, constraints)
  }

  async #resolveAndAsk(request: OutgoingRequest, avoid: Member | undefined): Promise<WireMessage> {
    const kept = this.#withCopiedData(request)
    const member = await this.#find(request, avoid)
    return this.#ask(member, kept)
  }

  /** Copies the data, because the caller may modify it during the wait. */
  #withCopiedData(request: OutgoingRequest): OutgoingRequest {
    const { data } = request
    try {
      return streamOf(data) === undefined ? { ...request, data: this.#components.messageBuilder.copy(data) } : request
    } catch (error) {
      throw this.#failed(request, error)
    }
  }

  /** The fast path, which allocates only the promise that it returns. */
  #ask(member: Member, request: OutgoingRequest): Promise<WireMessage> {
    const { type } = request.template.attributes
    const { signal } = request.options
    const began = this.#components.links.turn.monotonic
    return new Promise((resolve, reject) => {
      const abort = signal && ((): void => call.cancel(aborted(signal)))
      const ended = (error: unknown): void => {
        if (abort !== undefined) signal!.removeEventListener('abort', abort)
        this.#ended(request, member, type, error, began)
      }
      const asker: Requester = {
        replied: (reply) => {
          ended(undefined)
          this.#concluded(request)
          resolve(reply)
        },
        failed: (error) => {
          ended(error)
          const again = this.#nextAttempt(request, call, member, error)
          if (again !== undefined) resolve(this.#resolveAndAsk(again, member))
          else reject(this.#failed(request, error, call))
        }
      }
      const call = this.#send(member, request, asker)
      if (signal?.aborted) abort!()
      else signal?.addEventListener('abort', abort!, { once: true })
    })
  }

  /** Yields the replies. Leaving the loop early cancels the handler. */
  stream(template: Template, data: unknown, options: AgentCallOptions): AsyncIterableIterator<WireMessage, void> {
    return cancellableIterable(options.signal, (signal) => this.#stream(template, data, { ...options, signal }))
  }

  async *#stream(template: Template, data: unknown, options: CallOptions): AsyncGenerator<WireMessage, void> {
    let request = this.#createRequest(template, data, options, true)
    let member = this.#choose(request)
    if (member === undefined) {
      request = this.#withCopiedData(request)
      member = await this.#find(request, undefined)
    }
    while (true) {
      const call = this.#send(member, request, NO_CALLBACKS)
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
    const began = this.#components.links.turn.monotonic
    // Cleared at the first reply, which frees the concurrency slot.
    let type: string | undefined = request.template.attributes.type
    let failure: unknown
    try {
      const first = await parts.next()
      this.#components.asked.end(request.began)
      if (first.done === true) return undefined
      this.#components.router.answered(member, type, this.#components.links.turn.monotonic)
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
      const again = type === undefined ? undefined : this.#nextAttempt(request, call, member, error)
      if (again !== undefined) return again
      if (type !== undefined) throw this.#failed(request, error, call)
      // The duration was recorded at the first reply.
      this.#components.asked.failed++
      throw this.#explained(request, error, true)
    } finally {
      signal?.removeEventListener('abort', abort)
      this.#ended(request, member, type, failure, began)
    }
  }

  /** Waits for an available member. */
  async #find(request: OutgoingRequest, avoid: Member | undefined): Promise<Member> {
    try {
      const waits = !this.#stopped && (request.returned === true || this.#mustWait(request))
      const offered = waits ? await this.#awaitWorker(request) : undefined
      return offered ?? (await this.#resolve(request, avoid))
    } catch (error) {
      throw this.#failed(request, error)
    }
  }

  async #resolve(
    { template, options, deadline, refusals }: OutgoingRequest,
    avoid: Member | undefined
  ): Promise<Member> {
    const { router, clock, resolver } = this.#components
    const { signal } = options
    if (signal?.aborted) throw aborted(signal)
    if (this.#stopped) throw new MeshError('ERR_STOPPED', 'The node is stopped.')
    const open = avoid === undefined ? options.constraints : { ...options.constraints, avoid }
    const constraints = refusals === undefined ? open : refusals.narrow(open)
    const { name } = template
    const { type } = template.attributes
    let member = avoid && router.choose(name, type, clock.monotonic(), constraints)
    while (member === undefined) {
      const timeout = deadline === undefined ? undefined : deadline - clock.monotonic()
      await resolver.resolve(name, type, constraints, { timeout, signal })
      member = router.choose(name, type, this.#components.links.turn.monotonic, constraints)
      // If another caller took the slot, wait again.
      if (member === undefined && !router.throttled(name, type, clock.monotonic(), constraints))
        throw new MeshError('ERR_NO_RESPONDERS', `No reachable instance of agent "${name}" matches the target.`)
    }
    return member
  }

  #send(member: Member, request: OutgoingRequest, asker: Requester): OpenCall {
    const { template } = request
    const { type } = template.attributes
    const { peer } = member.target.place
    this.#components.router.began(member, type)
    try {
      const serve = this.#served(member)
      if (serve !== undefined) {
        if (peer !== this.#components.self) checkWithin(template, peer)
        return this.#local.send(peer, serve, request, asker)
      }
      return this.#remote.send(peer, request, asker)
    } catch (error) {
      this.#ended(request, member, type, error)
      throw this.#failed(request, error)
    }
  }

  /** The handler for calls that use no link: those to local agents and external hosts. */
  #served({ target }: Member): Serve | undefined {
    const { self, serve, foreign } = this.#components
    const { peer } = target.place
    return peer === self ? serve : foreign.at(peer)?.serve
  }

  /** Returns the request to retry, or undefined if a retry is useless or could run it twice. */
  #nextAttempt(request: OutgoingRequest, call: OpenCall, member: Member, error: unknown): OutgoingRequest | undefined {
    const { template, options, refusals = new RefusedHosts() } = request
    if (wasReturned(error) && streamOf(request.data) === undefined)
      return { ...request, data: call.data, returned: true }
    this.#components.tracer?.failed(options.overrides?.parent, member.target.place.peer, error)
    // A streamed request body cannot be replayed.
    if (streamOf(request.data) !== undefined || wasThrown(error)) return undefined
    const { data } = call
    const { code } = error as MeshError
    if (outcomeOf(code) === 'refused') {
      const now = this.#components.links.turn.monotonic
      const elsewhere = refusals.add(member, template.attributes.type, now, options.constraints)
      return elsewhere ? { ...request, data, refusals } : undefined
    }
    const unheard = code === 'ERR_LINK_CLOSED' || code === 'ERR_PEER_UNREACHABLE'
    const harmless = code === 'ERR_NO_RESPONDERS' || (unheard && (options.idempotent || !call.transmitted))
    if (!harmless || request.attempt >= MAX_ATTEMPTS) return undefined
    const attempt = request.attempt + 1
    return { ...request, data, attempt, options: { ...options, overrides: attempted(options.overrides, attempt) } }
  }

  /** Records the final failure and returns the error for the caller. */
  #failed(request: OutgoingRequest, error: unknown, call?: OpenCall): unknown {
    this.#components.asked.failed++
    this.#concluded(request)
    traceFailure(this.#components.tracer, request, error)
    return this.#explained(request, error, call?.transmitted ? call.started : false)
  }

  /** Adds to a timeout or a lost link whether the handler had started. */
  #explained(request: OutgoingRequest, error: unknown, started: boolean | undefined): unknown {
    if (!(error instanceof MeshError) || !isSilence(error)) return error
    if (error.code === 'ERR_LINK_CLOSED') {
      return new MeshError('ERR_LINK_CLOSED', error.message, {
        cause: error.cause,
        details: { ...error.details, started }
      })
    }
    const expired = this.#components.clock.monotonic() + TIMER_SLACK_MS >= (request.deadline ?? Infinity)
    return expired ? requestTimedOut(request, started) : error
  }

  /** `type` is undefined if a stream has already freed its slot. */
  #ended(
    { template, ticket }: OutgoingRequest,
    member: Member,
    type: string | undefined,
    error: unknown,
    began?: number
  ): void {
    const code = error === undefined ? undefined : ((error as MeshError).code ?? 'ERR_HANDLER')
    const { router, links } = this.#components
    router.ended(member, type, outcomeOf(code, wasThrown(error)), links.turn.monotonic, began, error)
    this.#components.pools.ended(template, ticket, member)
    if (error !== undefined) this.#components.resolver.failed(member, error)
  }
}

/** The error of a request that timed out. `started` is undefined if the worker has reported nothing. */
function requestTimedOut({ template, options }: OutgoingRequest, started: boolean | undefined): MeshError {
  const state =
    started === undefined
      ? 'The worker has not confirmed that the handler started.'
      : started
        ? 'The handler had started and was told to stop.'
        : 'The handler had not started.'
  const summary = `The request to "${template.name}" timed out after ${options.timeout} ms.`
  const remedy = 'Pass a larger "timeout" or raise limits.requestTimeout.'
  return new MeshError('ERR_TIMEOUT', `${summary} ${state} ${remedy}`, {
    details: { agent: template.name, timeout: options.timeout, started }
  })
}
