/** The service that the jobs call. It has one outage, and records every call. Times are virtual ms. */

import type { SeededRandom } from '../../seeded-random.ts'
import type { Failure, Plan } from './plan.ts'

const RETRY_AFTER_SECONDS = [1, 7, 30, 90]

export interface Caller {
  readonly job: string
  /** Undefined in a job without steps. */
  readonly step: number | undefined
  readonly worker: string
  readonly isBroken: boolean
}

export interface Call extends Caller {
  readonly outcome: Failure | 'answer' | 'flaky' | 'broken'
  readonly beganAt: number
  readonly endedAt: number
  /** The end of its `Retry-After`, or 0. */
  readonly notBefore: number
}

export interface ProviderComponents {
  readonly chance: SeededRandom
  now(): number
  note(text: string): void
}

export class Provider {
  /** In the order in which they began. */
  readonly calls: Call[] = []
  downAt = Number.POSITIVE_INFINITY
  readonly #plan: Plan
  readonly #components: ProviderComponents
  readonly #down = Promise.withResolvers<void>()
  readonly #flaked = new Set<string>()
  #callsLeft = Number.POSITIVE_INFINITY

  constructor(plan: Plan, components: ProviderComponents) {
    this.#plan = plan
    this.#components = components
  }

  get upAt(): number {
    return this.downAt + this.#plan.outageMs
  }

  /** Resolves when the outage begins, which is after the plan's number of further calls. */
  scheduleOutage(): Promise<void> {
    this.#callsLeft = this.#plan.callsBefore
    return this.#down.promise
  }

  async call(caller: Caller, sleep: (ms: number) => Promise<void>): Promise<void> {
    const { chance, now, note } = this.#components
    const beganAt = now()
    if (!caller.isBroken && this.#callsLeft-- === 0) {
      this.downAt = beganAt
      this.#down.resolve()
    }
    const outcome = this.#outcomeOf(caller, beganAt)
    const ms = outcome === 'slow' ? this.#plan.slowMs : chance.between(1, outcome === 'answer' ? 200 : 50)
    const seconds = outcome === 'rate limit' ? chance.pick(RETRY_AFTER_SECONDS) : 0
    const endedAt = beganAt + ms
    this.calls.push({ ...caller, outcome, beganAt, endedAt, notBefore: seconds && endedAt + 1_000 * seconds })
    note(`${caller.worker} calls for ${caller.job}/${caller.step ?? '-'}: ${outcome}${seconds ? ` ${seconds} s` : ''}`)
    await sleep(ms)
    if (outcome !== 'answer') throw this.#errorOf(outcome, seconds)
  }

  #outcomeOf({ job, step, isBroken }: Caller, now: number): Call['outcome'] {
    const { failures, isFlaky } = this.#plan
    if (isBroken) return 'broken'
    if (now >= this.downAt && now < this.upAt) return this.#components.chance.pick(failures)
    if (!isFlaky || this.#flaked.has(`${job}/${step}`)) return 'answer'
    this.#flaked.add(`${job}/${step}`)
    return 'flaky'
  }

  #errorOf(outcome: Exclude<Call['outcome'], 'answer'>, seconds: number): Error {
    switch (outcome) {
      case 'unavailable':
        return Object.assign(new Error('Service unavailable'), { status: 503 })
      case 'rate limit':
        return Object.assign(new Error('Too many requests'), { status: 429, headers: { 'retry-after': `${seconds}` } })
      case 'network':
        return fetchError('ECONNRESET')
      case 'slow':
        return fetchError('UND_ERR_HEADERS_TIMEOUT')
      case 'flaky':
        return new SyntaxError('The answer is not JSON.')
      case 'broken':
        return this.#plan.broken === 'transient' ? fetchError('ENOTFOUND') : new Error('The API key is not set.')
    }
  }
}

function fetchError(code: string): Error {
  return new TypeError('fetch failed', { cause: Object.assign(new Error(code), { code }) })
}
