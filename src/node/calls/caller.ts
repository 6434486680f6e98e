import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import { MeshError, wasThrown } from '../../../protocols/errors.ts'
import type { Template } from '../../agent/templates.ts'
import type { Member } from '../../core/routing/group.ts'
import { outcomeOf } from '../../core/routing/outcome.ts'
import { Refusals } from '../../core/routing/refusals.ts'
import type { Asker } from '../../runtime/delivery/client-call.ts'
import type { Serve } from '../../runtime/delivery/served-call.ts'
import { wasReturned } from '../delivery/job-pools.ts'
import { checkWithin } from '../delivery/sending.ts'
import { isSilence } from '../failures.ts'
import { leavable } from '../leavable.ts'
import {
  type AgentCallOptions,
  attempted,
  type CallerParts,
  type CallOptions,
  type OpenCall,
  type Question,
  streamOf
} from './calling.ts'
import { LocalCalls } from './local-calls.ts'
import { RemoteCalls } from './remote-calls.ts'
import { requestTimedOut } from './timeouts.ts'
import { aborted, bounded } from './waiting.ts'

/** Members tried for one request, those aside that had no room for it. */
const MOST_ATTEMPTS = 4
/** Asks for a stream, whose reader hears all. */
const NOBODY: Asker = { replied: () => {}, failed: () => {} }

const RESERVATION: Omit<Question, 'template' | 'data'> = {
  options: {
    particulars: undefined,
    wish: undefined,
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

/** Brings requests to agents, and the replies back: whom to ask, and whether to ask another. */
export class Caller {
  readonly #parts: CallerParts
  readonly #local: LocalCalls
  readonly #remote: RemoteCalls
  #stopped = false
  #outstanding = 0
  #countedUpTo = Infinity

  constructor(parts: CallerParts) {
    this.#parts = parts
    this.#local = new LocalCalls(parts)
    this.#remote = new RemoteCalls(parts)
  }

  /** Calls to other nodes end with their links. */
  stop(): void {
    this.#stopped = true
    this.#local.stop()
  }

  request(template: Template, data: unknown, options: CallOptions): Promise<WireMessage> {
    const question = this.#question(template, data, options, false)
    const member = this.#choose(question)
    return member === undefined ? this.#askWhoever(question, undefined) : this.#ask(member, question)
  }

  #question(template: Template, data: unknown, options: CallOptions, stream: boolean): Question {
    const { timeout } = options
    const { clock, pools, asked } = this.#parts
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
    this.#countedUpTo = this.#parts.pools.nextTicket()
  }

  #concluded({ began, stream, ticket }: Question): void {
    this.#parts.asked.end(began)
    if (!stream && ticket < this.#countedUpTo) this.#outstanding--
  }

  /** Sends a reservation for `JobPools`. It bypasses routing, throttles and circuits. */
  reserve(peer: string, template: Template, data: unknown): OpenCall {
    const { self, serve } = this.#parts
    const question: Question = { ...RESERVATION, template, data }
    return peer === self ? this.#local.send(peer, serve, question, NOBODY) : this.#remote.send(peer, question, NOBODY)
  }

  #mustWait({ template, options, data }: Question): boolean {
    return this.#parts.pools.mustWait(template, options.wish) && streamOf(data) === undefined
  }

  /** Waits in the pool's backlog. Resolves with undefined if ordinary routing has to decide. */
  async #awaitWorker({ template, options, ticket, since, attempt, deadline }: Question): Promise<Member | undefined> {
    const { pools, clock } = this.#parts
    const { promise, resolve, reject } = Promise.withResolvers<Member | undefined>()
    const job = { template, ticket, since, attempts: attempt, wanted: options.wish, gone: false }
    pools.add(job, { dispatch: (_, member) => resolve(member), fail: (_, error) => reject(error) })
    const timeout = deadline === undefined ? undefined : deadline - clock.monotonic()
    try {
      return await bounded(promise, clock, { timeout, signal: options.signal })
    } finally {
      job.gone = true
    }
  }

  /** Who can be asked at once. Each choice counts as a probe of a circuit that is half open. */
  #choose(question: Question): Member | undefined {
    const { template, options } = question
    const { name, attributes } = template
    const { signal, wish } = options
    if (this.#stopped || signal?.aborted === true || this.#mustWait(question)) return undefined
    return this.#parts.router.choose(name, attributes.type, this.#parts.links.turn.monotonic, wish)
  }

  async #askWhoever(question: Question, avoid: Member | undefined): Promise<WireMessage> {
    const kept = this.#kept(question)
    const member = await this.#find(question, avoid)
    return this.#ask(member, kept)
  }

  /** What the caller changes while somebody is looked for is not sent. */
  #kept(question: Question): Question {
    const { data } = question
    try {
      return streamOf(data) === undefined ? { ...question, data: this.#parts.composer.copy(data) } : question
    } catch (error) {
      throw this.#failed(question, error)
    }
  }

  /** Without a promise but the caller's own: most requests have nothing to wait for before they leave. */
  #ask(member: Member, question: Question): Promise<WireMessage> {
    const { type } = question.template.attributes
    const { signal } = question.options
    const began = this.#parts.links.turn.monotonic
    return new Promise((resolve, reject) => {
      const abort = signal && ((): void => call.cancel(aborted(signal)))
      const ended = (error: unknown): void => {
        if (abort !== undefined) signal!.removeEventListener('abort', abort)
        this.#ended(question, member, type, error, began)
      }
      const asker: Asker = {
        replied: (reply) => {
          ended(undefined)
          this.#concluded(question)
          resolve(reply)
        },
        failed: (error) => {
          ended(error)
          const again = this.#again(question, call, member, error)
          if (again !== undefined) resolve(this.#askWhoever(again, member))
          else reject(this.#failed(question, error, call))
        }
      }
      const call = this.#send(member, question, asker)
      if (signal?.aborted) abort!()
      else signal?.addEventListener('abort', abort!, { once: true })
    })
  }

  /** The parts as they come. Leaving the loop early cancels the remote handler. */
  stream(template: Template, data: unknown, options: AgentCallOptions): AsyncIterableIterator<WireMessage, void> {
    return leavable(options.signal, (signal) => this.#stream(template, data, { ...options, signal }))
  }

  async *#stream(template: Template, data: unknown, options: CallOptions): AsyncGenerator<WireMessage, void> {
    let question = this.#question(template, data, options, true)
    let member = this.#choose(question)
    if (member === undefined) {
      question = this.#kept(question)
      member = await this.#find(question, undefined)
    }
    while (true) {
      const call = this.#send(member, question, NOBODY)
      const again = yield* this.#read(member, call, question)
      if (again === undefined) return
      question = again
      member = await this.#find(question, member)
    }
  }

  /** Returns what another member is to be asked, where nothing came of this one. */
  async *#read(member: Member, call: OpenCall, question: Question): AsyncGenerator<WireMessage, Question | undefined> {
    const { signal } = question.options
    const abort = (): void => call.cancel(aborted(signal!))
    if (signal?.aborted) abort()
    else signal?.addEventListener('abort', abort, { once: true })
    const parts = call.reader!
    const began = this.#parts.links.turn.monotonic
    // Of a call until it is answered, however long it goes on then.
    let type: string | undefined = question.template.attributes.type
    let failure: unknown
    try {
      const first = await parts.next()
      this.#parts.asked.end(question.began)
      if (first.done === true) return undefined
      this.#parts.router.answered(member, type, this.#parts.links.turn.monotonic)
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
      const again = type === undefined ? undefined : this.#again(question, call, member, error)
      if (again !== undefined) return again
      if (type !== undefined) throw this.#failed(question, error, call)
      // Its time was taken when the first part came.
      this.#parts.asked.failed++
      throw this.#explained(question, error, true)
    } finally {
      signal?.removeEventListener('abort', abort)
      this.#ended(question, member, type, failure, began)
    }
  }

  /** Waits until somebody can be asked. */
  async #find(question: Question, avoid: Member | undefined): Promise<Member> {
    try {
      const waits = !this.#stopped && (question.returned === true || this.#mustWait(question))
      const offered = waits ? await this.#awaitWorker(question) : undefined
      return offered ?? (await this.#resolve(question, avoid))
    } catch (error) {
      throw this.#failed(question, error)
    }
  }

  async #resolve({ template, options, deadline, refusals }: Question, avoid: Member | undefined): Promise<Member> {
    const { router, clock, resolver } = this.#parts
    const { signal } = options
    if (signal?.aborted) throw aborted(signal)
    if (this.#stopped) throw new MeshError('ERR_STOPPED', 'the node is stopped')
    const open = avoid === undefined ? options.wish : { ...options.wish, avoid }
    const wish = refusals === undefined ? open : refusals.narrow(open)
    const { name } = template
    const { type } = template.attributes
    let member = avoid && router.choose(name, type, clock.monotonic(), wish)
    while (member === undefined) {
      const timeout = deadline === undefined ? undefined : deadline - clock.monotonic()
      await resolver.resolve(name, type, wish, { timeout, signal })
      member = router.choose(name, type, this.#parts.links.turn.monotonic, wish)
      // Whoever was called and finds no room waits again.
      if (member === undefined && !router.throttled(name, type, clock.monotonic(), wish))
        throw new MeshError('ERR_NO_RESPONDERS', `${name} cannot be reached as asked`)
    }
    return member
  }

  #send(member: Member, question: Question, asker: Asker): OpenCall {
    const { template } = question
    const { type } = template.attributes
    const { peer } = member.target.place
    this.#parts.router.began(member, type)
    try {
      const serve = this.#served(member)
      if (serve !== undefined) {
        if (peer !== this.#parts.self) checkWithin(template, peer)
        return this.#local.send(peer, serve, question, asker)
      }
      return this.#remote.send(peer, question, asker)
    } catch (error) {
      this.#ended(question, member, type, error)
      throw this.#failed(question, error)
    }
  }

  /** What answers without a link: this node's own agents, and hosts outside the mesh. */
  #served({ target }: Member): Serve | undefined {
    const { self, serve, foreign } = this.#parts
    const { peer } = target.place
    return peer === self ? serve : foreign.at(peer)?.serve
  }

  /** What to ask another member after this one failed; undefined where something was executed, and may not be twice. */
  #again(question: Question, call: OpenCall, member: Member, error: unknown): Question | undefined {
    const { template, options, refusals = new Refusals() } = question
    if (wasReturned(error) && streamOf(question.data) === undefined)
      return { ...question, data: call.data, returned: true }
    this.#parts.tracer?.failed(options.particulars?.parent, member.target.place.peer, error)
    // A stream of data was begun, and nobody can begin it again.
    if (streamOf(question.data) !== undefined || wasThrown(error)) return undefined
    const { data } = call
    const { code } = error as MeshError
    if (outcomeOf(code) === 'refused') {
      const now = this.#parts.links.turn.monotonic
      const elsewhere = refusals.add(member, template.attributes.type, now, options.wish)
      return elsewhere ? { ...question, data, refusals } : undefined
    }
    const unheard = code === 'ERR_LINK_CLOSED' || code === 'ERR_PEER_UNREACHABLE'
    const harmless = code === 'ERR_NO_RESPONDERS' || (unheard && (options.idempotent || !call.transmitted))
    if (!harmless || question.attempt >= MOST_ATTEMPTS) return undefined
    const attempt = question.attempt + 1
    return { ...question, data, attempt, options: { ...options, particulars: attempted(options.particulars, attempt) } }
  }

  /** Nobody else is asked, and whoever asked is told. */
  #failed(question: Question, error: unknown, call?: OpenCall): unknown {
    this.#parts.asked.failed++
    this.#concluded(question)
    return this.#explained(question, error, call?.transmitted ? call.started : false)
  }

  /** Adds to a timeout or a lost link whether the handler had started. */
  #explained(question: Question, error: unknown, started: boolean | undefined): unknown {
    if (!(error instanceof MeshError) || !isSilence(error)) return error
    if (error.code === 'ERR_LINK_CLOSED') {
      return new MeshError('ERR_LINK_CLOSED', error.message, {
        cause: error.cause,
        details: { ...error.details, started }
      })
    }
    const expired = this.#parts.clock.monotonic() + TIMER_SLACK_MS >= (question.deadline ?? Infinity)
    return expired ? requestTimedOut(question, started) : error
  }

  /** `type`: undefined where an answer came before. */
  #ended(
    { template, ticket }: Question,
    member: Member,
    type: string | undefined,
    error: unknown,
    began?: number
  ): void {
    const code = error === undefined ? undefined : ((error as MeshError).code ?? 'ERR_HANDLER')
    const { router, links } = this.#parts
    router.ended(member, type, outcomeOf(code, wasThrown(error)), links.turn.monotonic, began, error)
    this.#parts.pools.ended(template, ticket, member)
    if (error !== undefined) this.#parts.resolver.failed(member, error)
  }
}
