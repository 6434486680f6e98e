/**
 * Publications and every kind of at-least-once subscription. A publication that resolved reaches each subscription that
 * was ready before it, or one member of a group. It does so once, and in order for its publisher and topic. Otherwise
 * the subscriber gets a gap, or a `stop()` or `close()` rejects. `checker.ts` says when those are allowed, and
 * `losses.ts` when a loss may be silent.
 */

import type { Agent, MeshError } from '../../../../../../src/index.ts'
import { Violation } from '../../../../violation.ts'
import { SPREAD_MS } from '../../contacts.ts'
import type { Process } from '../../process.ts'
import type { Pattern, Program } from '../../program.ts'
import { Checker } from './checker.ts'
import { Losses } from './losses.ts'
import { drawReaders, matches, type ReaderPlan, TOPICS } from './reader-plan.ts'
import { type Mode, type Publication, Records } from './records.ts'
import { Subscriber } from './subscriber.ts'

const OPTIONS = {
  plain: {},
  'at-least-once': { delivery: 'at-least-once' },
  durable: { durable: true },
  replicated: { durable: 'replicated' },
  total: { ordering: 'total' }
} as const
/** A run has no further bursts after this many publications, which keeps it cheap. */
const BURST_BUDGET = 400
/** More than the high watermark of a default queue. */
const LARGE_BURST = 1_100
/** By default, a cycle that overflows its log would wait a minute for each publication. */
const CYCLE_TIMEOUT_MS = 500
const LETTER_POLL_MS = 2_000

export class Topics implements Pattern {
  readonly #program: Program
  readonly #plans: ReaderPlan[]
  readonly #records = new Records()
  readonly #checker: Checker
  readonly #losses: Losses
  readonly #subscribers: Subscriber[] = []
  readonly #seenLetters = new Set<string>()
  /** With it, a few dozen publications fill a small log. */
  readonly #padding: string
  #lastId = 0

  constructor(program: Program) {
    this.#program = program
    this.#plans = drawReaders(program)
    this.#checker = new Checker(program, this.#records)
    this.#losses = new Losses(program, this.#records)
    this.#padding = 'x'.repeat(program.plan.retention?.bytes === undefined ? 0 : 800)
    for (const { name, form, pattern, options, hosts, ms, isCycle } of this.#plans)
      program.note(`${name}: ${JSON.stringify({ form, pattern, options, hosts, ms, isCycle })}`)
  }

  async launch(process: Process): Promise<void> {
    const program = this.#program
    const components = { program, records: this.#records, checker: this.#checker, forward: this.#forward }
    program.background(this.#pollLetters(process))
    for (const plan of this.#plans.filter(({ hosts }) => hosts.includes(process.host))) {
      const subscriber = new Subscriber(components, process, await process.node.agent(plan.name), plan)
      this.#subscribers.push(subscriber)
      subscriber.open()
    }
  }

  async act(process: Process, client: Agent): Promise<unknown> {
    const { chance, plan, isCalm } = this.#program
    const closable = this.#subscribers.filter((one) => one.process === process && one.mayClose)
    if (!isCalm && closable.length > 0 && chance.happens(0.06))
      return chance.pick(closable).reopen(chance.magnitude(1, 5_000))
    const modes: Mode[] = ['plain', 'plain', 'at-least-once']
    if (process.hasDisk) modes.push('durable')
    if (plan.hosts[0]!.expect !== undefined) modes.push('replicated', 'replicated', 'total')
    const [mode, topic, hops] = [chance.pick(modes), chance.pick(TOPICS), chance.pick([0, 0, 1, 2])]
    const length = this.#drawBurst(mode)
    const burst = this.#lastId + 1
    return Promise.all(Array.from({ length }, () => this.#publish(process, client, { mode, topic, hops, burst })))
  }

  #drawBurst(mode: Mode): number {
    const { chance, isCalm } = this.#program
    if (isCalm || this.#lastId > BURST_BUDGET || !chance.happens(0.2)) return 1
    if (mode === 'plain' && chance.happens(0.02)) return LARGE_BURST
    return Math.round(chance.magnitude(5, mode === 'total' ? 15 : 120))
  }

  readonly #forward = async (process: Process, agent: Agent, { topic, hops }: Publication): Promise<void> => {
    if (this.#lastId > 2 * BURST_BUDGET) return
    await this.#publish(process, agent, { mode: 'plain', topic, hops: hops - 1, burst: this.#lastId + 1 })
  }

  async #publish(by: Process, agent: Agent, what: Pick<Publication, 'mode' | 'topic' | 'hops' | 'burst'>) {
    const program = this.#program
    const { mode, topic } = what
    const id = ++this.#lastId
    const owedTo = this.#records.readers.filter((reader) => matches(reader.plan, topic) && reader.isOwed)
    const known = owedTo.filter(({ knownBy }) => knownBy.has(by))
    const publication: Publication = { ...what, id, by, calledAt: program.now, owedTo, known }
    this.#records.publications.set(id, publication)
    const options = { ...OPTIONS[mode], ...(agent.name !== 'client' && { timeout: CYCLE_TIMEOUT_MS }) }
    const publish = () => agent.publish(topic, { id, padding: this.#padding }, options)
    // A small log may be full, and a cycle that is still at work refills it.
    const mayFail =
      program.plan.retention !== undefined && ('timeout' in options || this.#plans.some((one) => one.isCycle))
    const { error } = await program.call(by, `publish (${mode}) to ${topic}`, id, publish, mayFail)
    if (error === undefined && !by.hasCrashed) publication.resolved = { at: program.now, lastId: this.#lastId }
  }

  async #pollLetters(process: Process): Promise<void> {
    while (!process.isStopping) {
      await this.#readLetters(process)
      await process.wait(LETTER_POLL_MS)
    }
  }

  async #readLetters(process: Process): Promise<void> {
    try {
      for await (const { id, agent, code, data } of process.node.deadLetters.list()) {
        const plan = this.#plans.find(({ name }) => name === agent)
        if (plan === undefined || this.#seenLetters.has(`${agent} ${id}`)) continue
        this.#seenLetters.add(`${agent} ${id}`)
        if (code === 'ERR_GAP') this.#checker.gap(plan, process, data)
        else this.#checker.givenUp(plan, process, this.#records.publications.get(data.id)!, code)
      }
    } catch (error) {
      if (!process.isStopping && (error as MeshError).code !== 'ERR_STORAGE') throw error
    }
  }

  sample(): void {
    const { contacts, processes, now } = this.#program
    const active = processes.filter(({ isActive }) => isActive)
    for (const { reader, process, readyAt, heardUntil } of this.#records.sessions.filter(({ isReady }) => isReady)) {
      for (const other of active.filter((one) => contacts.areTogether(process, one))) {
        const isSettled = other === process || contacts.areTogether(process, other, SPREAD_MS)
        // A process learns of the existing subscriptions when it joins.
        const hasJoined = readyAt < other.startedAt - SPREAD_MS && contacts.wasThere(process, other, SPREAD_MS)
        if (isSettled && readyAt < now - SPREAD_MS) heardUntil.set(other.storage, now - SPREAD_MS)
        const hasHeard = other === process || heardUntil.get(other.storage) === now - SPREAD_MS
        const knows = hasHeard || (hasJoined && !other.sleptBetween(0, now))
        if (knows && !reader.knownBy.has(other)) reader.knownBy.set(other, now)
      }
    }
    // Nodes tell each other of the durable subscriptions and groups that have no process.
    for (const { knownBy } of this.#records.readers.filter(({ plan }) => plan.isLasting)) {
      const tellers = active.filter((one) => (knownBy.get(one) ?? now) < now - SPREAD_MS)
      for (const other of active.filter((one) => !knownBy.has(one)))
        if (tellers.some((one) => contacts.areTogether(one, other, SPREAD_MS))) knownBy.set(other, now)
    }
    this.#checker.checkStops()
  }

  stopping(process: Process): void {
    this.#program.background(this.#readLetters(process))
  }

  *missing(): Iterable<Violation> {
    for (const { plan, sessions } of this.#records.readers) {
      if (sessions.some(({ isOpen }) => isOpen) && !sessions.some(({ readyAt }) => Number.isFinite(readyAt)))
        yield new Violation('a subscription becomes ready', { reader: plan.name, on: sessions.at(-1)!.process.name })
    }
    yield* this.#losses.unexcused()
  }
}
