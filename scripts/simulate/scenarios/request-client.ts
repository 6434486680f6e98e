/** The client of the request-response scenario. It records each call's outcome. */

import type { Latency } from '../../../protocols/envelope/message/message.ts'
import type { Agent } from '../../../src/agent/agent.ts'
import type { RequestOptions } from '../../../src/messaging/types.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'

/** Allowed timeout lateness in ms: the granularity of the timer that calls share. */
const SLACK = 60

interface Call {
  number: number
  watched: TrackedPromise<{ data: unknown }>
  /** The virtual time by which the call must settle, in ms. */
  due: number
}

interface Stream {
  asked: number
  parts: number[]
  watched: TrackedPromise<void>
}

export class RequestClient {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #agent: Agent
  readonly #latency: Latency | undefined
  readonly #calls: Call[] = []
  readonly #streams: Stream[] = []

  constructor(sim: SimulationRun, mesh: Mesh, agent: Agent, latency?: Latency) {
    this.#sim = sim
    this.#mesh = mesh
    this.#agent = agent
    this.#latency = latency
  }

  /** Starts a random request or stream with a random timeout. Hanging calls are eventually cancelled. */
  askAnything(): void {
    const { chance } = this.#sim
    const type = chance.pick(['echo', 'echo', 'slow', 'fail', 'hang', 'count'])
    if (type === 'count') {
      this.#stream(chance.pick([0, 1, 10, 200]))
      return
    }
    const abort = new AbortController()
    const patience = type === 'hang' ? Math.ceil(chance.between(1, 10_000)) : Number.POSITIVE_INFINITY
    if (type === 'hang') void this.#mesh.sleep(patience).then(() => abort.abort())
    const timeout = Math.ceil(chance.between(1, 8_000))
    const options = { type, timeout, idempotent: chance.happens(0.3), signal: abort.signal }
    this.ask(type === 'hang' ? options : { ...options, signal: undefined }, Math.min(timeout, patience))
  }

  ask(options: RequestOptions & { type: string; timeout: number }, life = options.timeout, target: object = {}): Call {
    const number = this.#calls.length
    const { type, timeout, idempotent } = options
    const told = this.#latency === undefined ? options : { ...options, latency: this.#latency }
    const asking = this.#agent.request({ name: 'server', ...target }, { number, idempotent }, told)
    const watched = this.#sim.watch(this.#mesh, `${type} ${number}, ${timeout} ms`, asking)
    const call = { number, watched, due: this.#mesh.now + life }
    this.#calls.push(call)
    return call
  }

  #stream(asked: number): void {
    const parts: number[] = []
    const read = async (): Promise<void> => {
      for await (const { data } of this.#agent.stream('server', asked, { type: 'count' })) parts.push(data)
    }
    const watched = this.#sim.watch(this.#mesh, `stream ${this.#streams.length} of ${asked}`, read())
    this.#streams.push({ asked, parts, watched })
  }

  async ended(): Promise<void> {
    const all = [...this.#calls, ...this.#streams].map(({ watched }) => watched)
    await this.#sim.ended(this.#mesh, all, 'every call settles')
    for (const call of this.#calls) this.#checkCall(call)
    for (const stream of this.#streams) this.#checkStream(stream)
  }

  #checkCall({ number, watched, due }: Call): void {
    const { what, value, error, ended } = watched
    const end = { what, late: ended! - due, code: error?.code, data: value?.data }
    this.#sim.must(ended! <= due + SLACK, 'a call settles within its timeout', end)
    if (error === undefined) this.#sim.must(value!.data === number, 'a reply matches its request', end)
    else this.#sim.must(error.code !== undefined, 'a failed call has an expected error', { ...end, error })
  }

  #checkStream({ asked, parts, watched }: Stream): void {
    const { what, error } = watched
    const gap = parts.findIndex((part, i) => part !== i)
    const around = parts.slice(gap - 1, gap + 2)
    this.#sim.must(gap < 0, 'a stream has no gap and keeps its order', { what, around })
    const whole = parts.length === asked
    this.#sim.must(whole || error !== undefined, 'a stream is complete or ends with an error', { what, parts })
    this.#sim.must(error === undefined || error.code !== undefined, 'a failed call has an expected error', {
      what,
      error
    })
  }
}
