/** Runs programs over the worker protocol of docs/http.md. */

import type { Balancer, Response } from '../http-workers/balancer.ts'
import { type Call, Interpreter, type Runtime } from './interpreter.ts'
import type { Ledger } from './ledger.ts'
import { Limiter } from './limiter.ts'
import { AGENT, DELAY_MS, type JobData, optionsOf, PERMITS, type Verdict } from './program.ts'

/** It outlasts the requests that a gateway forwards to one that has gone. */
const LEASE_MS = 10_000
const RETRY_MS = 20
const OVER = new Error('The attempt is over.')
const NEVER = (): Promise<never> => new Promise(() => {})

/** A process that runs any number of jobs at a time, and repeats each request until a gateway answers it. */
export class HttpWorker {
  readonly name: string
  readonly limiter: Limiter = new Limiter(PERMITS.process)
  readonly #balancer: Balancer
  readonly #ledger: Ledger
  #isDead = false

  constructor(name: string, balancer: Balancer, ledger: Ledger) {
    this.name = name
    this.#balancer = balancer
    this.#ledger = ledger
  }

  async run(): Promise<void> {
    for (;;) {
      const { status, body } = await this.post(`/agents/${AGENT}/jobs?confirm=true&lease=${LEASE_MS}`)
      if (status === 200) void this.#handle(JSON.parse(body))
    }
  }

  /** No request or timer of a dead worker settles. */
  kill(): void {
    this.#isDead = true
  }

  async #handle({ id, event }: { id: string; event: { id: string; data: JobData } }): Promise<void> {
    if ((await this.post(`/jobs/${id}/extend`, undefined, 0)).status === 410) return
    const { data } = event
    const refused = (action: string, response: Response): void =>
      this.#ledger.violate('a gateway accepts the requests of a healthy worker', data.path, { action, response })
    const assignment = new Assignment(this, `/jobs/${id}`, refused)
    void assignment.keepLease()
    const interpreter = new Interpreter(assignment, this.#ledger.started(event.id, data, this.name))
    const [outcome] = await Promise.allSettled([interpreter.run(data)])
    await assignment.finish(outcome)
  }

  async post(path: string, data?: unknown, wait = 1): Promise<Response> {
    for (;;) {
      if (this.#isDead) return NEVER()
      const response = await this.#balancer.post(path, data, wait)
      if (response.status < 500 && !this.#isDead) return response
      await this.sleep(RETRY_MS)
    }
  }

  async sleep(ms: number): Promise<void> {
    await this.#balancer.sleep(ms)
    if (this.#isDead) await NEVER()
  }
}

/** One attempt. It stores its running steps before it ends, as a node does. */
class Assignment implements Runtime {
  readonly #worker: HttpWorker
  readonly #path: string
  readonly #refused: (action: string, response: Response) => void
  readonly #running = new Set<Promise<unknown>>()
  /** The call that each error came from. */
  readonly #sources = new Map<unknown, Call>()
  #progress: Promise<unknown> = Promise.resolve()
  #parts = 0
  #verdict: Verdict | undefined
  #isOver = false

  constructor(worker: HttpWorker, path: string, refused: (action: string, response: Response) => void) {
    this.#worker = worker
    this.#path = path
    this.#refused = refused
  }

  async keepLease(): Promise<void> {
    while ((await this.#worker.post(`${this.#path}/extend`)).status !== 410);
  }

  step(call: Call, work: (idempotencyKey: string) => Promise<unknown>): Promise<unknown> {
    if (this.#isOver) return Promise.reject(OVER)
    const done = this.#step(call, work).finally(() => this.#running.delete(done))
    this.#running.add(done)
    return done
  }

  async #step(call: Call, work: (idempotencyKey: string) => Promise<unknown>): Promise<unknown> {
    const name = nameOf(call)
    const { status, headers, body } = await this.#post('step', { name, errors: true })
    if (status === 200) return JSON.parse(body)
    if (status === 409) throw this.#errorOf(call, JSON.parse(body).error)
    const [outcome] = await Promise.allSettled([work(headers['idempotency-key']!)])
    await this.#progress
    if (outcome.status === 'fulfilled') return this.#post('store', { name }, outcome.value).then(() => outcome.value)
    const fields = { ...outcome.reason, message: outcome.reason.message }
    await this.#post('store', { name, failed: true }, fields)
    throw this.#errorOf(call, fields)
  }

  async child(call: Call, data: JobData): Promise<unknown> {
    const query = { name: nameOf(call), agent: AGENT, ...optionsOf(data.program) }
    while (!this.#isOver) {
      const { status, body } = await this.#post('child', query, data)
      if (status === 200) return JSON.parse(body)
      if (status !== 409) continue
      const { title: name, detail: message, code, child } = JSON.parse(body)
      throw this.#errorOf(call, { name, message, code, child })
    }
    throw OVER
  }

  progress(call: Call, token: string): void {
    const query = { step: nameOf(call), index: this.#parts++ }
    this.#progress = this.#progress.then(() => this.#post('progress', query, token))
  }

  limit(work: () => Promise<unknown>): Promise<unknown> {
    return this.#worker.limiter.run(work)
  }

  end(verdict: Verdict): void {
    this.#verdict = verdict
    this.#isOver = true
  }

  sleep(ms: number): Promise<void> {
    return this.#worker.sleep(ms)
  }

  async finish(outcome: PromiseSettledResult<unknown>): Promise<void> {
    this.#isOver = true
    await Promise.allSettled(this.#running)
    const [action, body] = this.#endOf(outcome)
    const response = await this.#worker.post(`${this.#path}/${action}`, body)
    // A request that is repeated after its answer was lost finds the job ended.
    if (response.status !== 204 && response.status !== 410) this.#refused(action, response)
  }

  #endOf(outcome: PromiseSettledResult<unknown>): [action: string, body: unknown] {
    if (this.#verdict === 'postpone') return ['postpone', { delay: DELAY_MS }]
    if (this.#verdict !== undefined) return ['fail', this.#verdict === 'nak' ? { delay: DELAY_MS } : { retry: false }]
    if (outcome.status === 'fulfilled') return ['reply', outcome.value]
    const { reason } = outcome
    const source = this.#sourceOf(reason)
    const retry = this.#sources.get(reason)?.kind !== 'child'
    return ['fail', { name: reason.name, message: reason.message, step: source && nameOf(source), retry }]
  }

  #sourceOf(error: (Error & { errors?: Error[] }) | undefined): Call | undefined {
    return (
      error && (this.#sources.get(error) ?? this.#sourceOf((error.cause as Error | undefined) ?? error.errors?.[0]))
    )
  }

  #errorOf(call: Call, fields: object): Error {
    const error = Object.assign(new Error(), fields)
    this.#sources.set(error, call)
    return error
  }

  async #post(action: string, query: Record<string, unknown>, data?: unknown): Promise<Response> {
    const search = new URLSearchParams(
      Object.entries(query).map(([name, value]): [string, string] => [name, String(value)])
    )
    const response = await this.#worker.post(`${this.#path}/${action}?${search}`, data)
    if (response.status <= 204 || response.status === 409) return response
    if (action !== 'child' || !this.#isOver) this.#refused(action, response)
    return NEVER()
  }
}

/** Each place in a program has its own name, and a loop numbers the repetitions. */
function nameOf({ name, round }: Call): string {
  return round === 0 ? name : `${name}#${round + 1}`
}
