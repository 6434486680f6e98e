/** The sender of the job-engine scenario. It draws jobs, submits them on their path and records their outcome. */

import type { Agent, Node, Pipeline, SendOptions } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { LARGE_BYTES, SENDER } from './cluster.ts'
import { checkFailure } from './failure-checker.ts'
import type { History } from './history.ts'
import { AGENT, FAMILY_OF, type Job, MAX_CRASHES, MAX_RETRIES, type Path, QUEUE, runsThat, typeOf } from './model.ts'

/** Retries and time limits keep their defaults. */
const SEND_OPTIONS: Partial<Record<Path, SendOptions>> = {
  'no-retries': { maxRetries: 0 },
  durable: { durable: true },
  'exactly-once': { durable: true, delivery: 'exactly-once' }
}
const MAY_POSTPONE: readonly Path[] = ['plain', 'causal', 'keyed', 'durable', 'exactly-once']
/** Above any backlog, so that only the workers limit a stage. */
const STAGE_CONCURRENCY = 256

/** The traits that an episode may prescribe. The others are drawn at random. */
export type JobTraits = Partial<Pick<Job, 'path' | 'bytes' | 'duration' | 'throws' | 'postponements' | 'poison'>>

export class Sender {
  /** Errors of the sender's background tasks. */
  readonly errors: unknown[] = []
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #history: History
  readonly #paths: readonly Path[]
  readonly #node: Node
  readonly #pipelines = new Map<string, Pipeline>()
  #agent!: Agent

  constructor(sim: SimulationRun, mesh: Mesh, history: History, paths: readonly Path[]) {
    this.#sim = sim
    this.#mesh = mesh
    this.#history = history
    this.#paths = paths
    this.#node = mesh.nodes[SENDER]!
  }

  async start(releases: number): Promise<void> {
    this.#background(this.#readEvents())
    this.#agent = await this.#node.agent('planner')
    if (!this.#paths.includes('pipeline')) return
    for (let release = 1; release <= releases; release++) {
      const name = typeOf('stage', release)
      const limits = { concurrency: STAGE_CONCURRENCY, retries: MAX_RETRIES, maxCrashes: MAX_CRASHES }
      // With the default `onError`, one failed item would fail all the others.
      const stages = [{ name, agent: AGENT, onError: 'dead-letter', ...limits } as const]
      this.#pipelines.set(name, await this.#node.pipeline(name, { stages }))
    }
  }

  /** Submits a job with a type of the given release. */
  submit(release: number, traits: JobTraits = {}): void {
    const job = this.#draw(release, traits)
    this.#history.jobs.push(job)
    const call = this.#call(job)
    this.#sim.watch(this.#mesh, `job ${job.number} (${job.path}, ${job.type})`, call)
    this.#background(
      call.then(
        // A publication is accepted long before it runs, and its publisher is not told of its success.
        () => (job.path === 'queue' ? undefined : this.#succeeded(job)),
        (error: unknown) => this.#failed(job, error as CodedError)
      )
    )
  }

  #draw(release: number, traits: JobTraits): Job {
    const { chance } = this.#sim
    const path = traits.path ?? chance.pick(this.#paths)
    const family = FAMILY_OF[path]
    const type = typeOf(family, release)
    const postponements = traits.postponements ?? (chance.happens(0.05) ? chance.pick([1, 5]) : 0)
    const ttl = path === 'durable' && chance.happens(0.1) ? 30_000 : undefined
    return {
      number: this.#history.jobs.length,
      type,
      key: path === 'keyed' ? `${type}/${chance.pick(['a', 'b', 'c'])}` : undefined,
      bytes: chance.happens(0.02) ? LARGE_BYTES : 0,
      duration: chance.happens(0.05) ? chance.between(5_500, 8_000) : 20 * 75 ** chance.between(0, 1),
      honoursSignal: chance.happens(0.5),
      throws: chance.happens(0.08) ? chance.pick([1, MAX_RETRIES, Infinity]) : 0,
      poison: false,
      ...traits,
      path,
      postponements: MAY_POSTPONE.includes(path) ? postponements : 0,
      postponeBy: chance.pick([100, 1_000, 3_000]),
      lifetime: family === 'call' ? chance.pick([5_000, 120_000, 120_000]) : ttl,
      submittedAt: this.#history.now,
      hadHost: this.#history.listed().length > 0,
      hadAbsentHost: this.#history.awaitsWorker(),
      shedBefore: this.#history.shed,
      runs: [],
      commits: 0,
      settledAt: Infinity
    }
  }

  async #call({ number, path, type, key, bytes, lifetime }: Job): Promise<unknown> {
    const data = { number, padding: new Uint8Array(bytes) }
    switch (path) {
      case 'request':
      case 'idempotent-request':
        return this.#agent.request(AGENT, data, { type, timeout: lifetime, idempotent: path !== 'request' })
      case 'pipeline':
        return this.#pipelines.get(type)!.send(data)
      case 'queue':
        return this.#agent.publish(QUEUE, data, { delivery: 'at-least-once', id: publicationId(number) })
      default: {
        const options = { ...SEND_OPTIONS[path], ...(path !== 'causal' && { type }), key, ttl: lifetime }
        return (await this.#agent.send(AGENT, data, { ...options, to: 'one' })).settled
      }
    }
  }

  #succeeded(job: Job): void {
    this.#history.settle(job, 'succeeded')
    const done = job.path === 'exactly-once' ? job.commits : runsThat(job, 'completed').length
    this.#history.must(done > 0, 'an acknowledged job has completed', job)
  }

  #failed(job: Job, error: CodedError): void {
    const code = (error.code === 'ERR_PIPELINE' ? error.cause?.code : error.code) ?? 'ERR_HANDLER'
    this.#history.settle(job, code)
    const cause = error.cause?.code === undefined ? '' : ` (from ${error.cause.code})`
    checkFailure(this.#history, job, code, `${error.code}${cause}: ${error.message}`)
  }

  async #readEvents(): Promise<void> {
    for await (const event of this.#node.events()) {
      this.#history.senderRaised(event)
      this.#history.must(event.kind !== 'queue-dropped', 'a queue group drops no publication', undefined, { event })
      if (event.kind !== 'queue-poisoned') continue
      const job = this.#history.jobs.find(({ number }) => publicationId(number) === event.id)!
      this.#failed(job, { code: 'ERR_POISON', message: event.message })
    }
  }

  #background(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.errors.push(error))
  }
}

interface CodedError {
  readonly code?: string
  readonly message: string
  readonly cause?: CodedError
}

function publicationId(number: number): string {
  return `job-${number}`
}
