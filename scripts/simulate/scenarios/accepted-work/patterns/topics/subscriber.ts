/** Keeps one subscription of a process open, as an application would, and records what it gets. */

import type { Agent, HandlerSubscription, MeshError, Subscription } from '../../../../../../src/index.ts'
import type { Process } from '../../process.ts'
import type { Program } from '../../program.ts'
import type { Checker } from './checker.ts'
import type { ReaderPlan } from './reader-plan.ts'
import { type Publication, Reader, type Records, Session } from './records.ts'

/** A subscription is slow for this many publications, so that every backlog ends within the run. */
const SLOW_PUBLICATIONS = 100
const RETRY_MS = 1_000
/** The errors after which an application subscribes again. */
const RECOVERABLE = ['ERR_FENCED', 'ERR_NO_CONSENSUS', 'ERR_NO_QUORUM', 'ERR_STORAGE']

export interface SubscriberComponents {
  readonly program: Program
  readonly records: Records
  readonly checker: Checker
  /** Publishes the successor of a publication in a cycle. */
  forward(process: Process, agent: Agent, publication: Publication): Promise<void>
}

export class Subscriber {
  readonly process: Process
  readonly plan: ReaderPlan
  readonly #c: SubscriberComponents
  readonly #agent: Agent
  #current: { session: Session; subscription: Subscription | HandlerSubscription } | undefined
  #handled = 0

  constructor(components: SubscriberComponents, process: Process, agent: Agent, plan: ReaderPlan) {
    this.#c = components
    this.process = process
    this.#agent = agent
    this.plan = plan
  }

  /** The `close()` of a plain loop discards its queue on purpose. */
  get mayClose(): boolean {
    return this.#current?.session.isReady === true && (this.plan.form === 'handler' || this.plan.isLasting)
  }

  open(): void {
    const { process, plan } = this
    const { program } = this.#c
    if (process.isStopping) return
    const session = new Session(this.#reader(), process, program.now)
    session.reader.sessions.push(session)
    program.note(`${plan.name} subscribes on ${process.name}`)
    const subscription =
      plan.form === 'loop'
        ? this.#agent.subscribe(plan.pattern, plan.options)
        : this.#agent.subscribe(plan.pattern, ({ data }, ctx) => this.#work(session, data.id, ctx.signal), plan.options)
    this.#current = { session, subscription }
    const ready = (): void => {
      program.note(`${plan.name} is ready on ${process.name}`)
      if (session.isOpen) session.readyAt = program.now
    }
    program.background(subscription.ready.then(ready, (error) => this.#failed(session, error)))
    if (plan.form === 'loop') program.background(this.#loop(session, subscription as Subscription))
  }

  #reader(): Reader {
    const { plan, process } = this
    const { readers } = this.#c.records
    const isContinued = (reader: Reader): boolean =>
      reader.plan === plan && (plan.isShared || reader.sessions[0]!.process.storage === process.storage)
    const continued = plan.isLasting ? readers.find(isContinued) : undefined
    if (continued === undefined) readers.push(new Reader(plan))
    return continued ?? readers.at(-1)!
  }

  /** Closes the subscription, and opens the next one after `ms`. */
  async reopen(ms: number): Promise<void> {
    const { program, checker } = this.#c
    const { session, subscription } = this.#current!
    session.closingAt = program.now
    const close = () => subscription.close()
    const { error } = await program.call(this.process, `close ${this.plan.name}`, program.nextId(), close, true)
    session.closedAt = program.now
    session.failure ??= error?.code
    if (error !== undefined) checker.closeRejected(session, error)
    await this.process.wait(ms)
    this.open()
  }

  async #failed(session: Session, { code, message }: MeshError): Promise<void> {
    const { program } = this.#c
    if (!session.isOpen) return
    const details = { reader: this.plan.name, on: this.process.name, code, message }
    program.note(`${this.plan.name} fails on ${this.process.name}: ${code} ${message}`)
    program.must(RECOVERABLE.includes(code), 'a subscription lasts until it is closed', details)
    session.failure = code
    await this.reopen(RETRY_MS)
  }

  async #loop(session: Session, subscription: Subscription): Promise<void> {
    for (;;) {
      try {
        for await (const { data } of subscription) await this.#work(session, data.id)
        const details = { reader: this.plan.name, on: this.process.name }
        return this.#c.program.must(!session.isOpen, 'a loop lasts until its subscription is closed', details)
      } catch (thrown) {
        const error = thrown as MeshError
        if (error.code !== 'ERR_GAP') return this.#failed(session, error)
        this.#c.checker.gap(this.plan, this.process, error.details ?? {})
      }
    }
  }

  /** Only a handler has a `signal`. */
  async #work(session: Session, id: number, signal?: AbortSignal): Promise<void> {
    const { program, records, checker, forward } = this.#c
    const { plan, process } = this
    const { reader } = session
    if (process.hasCrashed) return
    const publication = records.publications.get(id)!
    const isFirst = !reader.deliveries.has(publication)
    const delivery = checker.delivered(session, publication)
    if (signal === undefined) reader.reached.add(publication)
    if (plan.ms > 0 && this.#handled++ < SLOW_PUBLICATIONS) await process.wait(plan.ms)
    if (signal !== undefined && plan.isGroup && isFirst && program.chance.happens(0.02)) {
      delivery.hasFailed = true
      throw new Error('The handler fails on purpose.')
    }
    if (plan.isCycle && isFirst && publication.hops > 0) await forward(process, this.#agent, publication)
    if (signal?.aborted) return
    reader.reached.add(publication)
    // A loop acknowledges by asking for the next publication, which it can no longer do after the close.
    if (signal !== undefined || session.isOpen) delivery.finishedAt = program.now
  }
}
