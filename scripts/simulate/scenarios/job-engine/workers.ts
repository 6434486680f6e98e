/** The workers of the job-engine scenario. They use only the public API and record their runs in the history. */

import type { Agent, Context, HandlerOptions, Message, Receiver } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { WORKER_NODES } from './cluster.ts'
import type { History } from './history.ts'
import {
  AGENT,
  type Family,
  type Handler,
  hasEnded,
  type Job,
  QUEUE,
  type Run,
  runsThat,
  typeOf,
  type Worker
} from './model.ts'
import { checkStart } from './run-checker.ts'

/** How long a member whose loop threw waits before it subscribes again. */
const RESUBSCRIBE_MS = 1_000
/** How long a poison job runs before it kills its worker. */
const POISON_MS = 100

type HandlersByType = Record<string, [Receiver, HandlerOptions]>

interface WorkerOptions {
  readonly release: number
  readonly broken?: boolean
  /** How many ms after its first handler the worker registers the others. */
  readonly lateBy?: number
}

export class Workers {
  /** Errors of the workers' background tasks. */
  readonly errors: unknown[] = []
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #history: History
  readonly #families: readonly Family[]

  constructor(sim: SimulationRun, mesh: Mesh, history: History, families: readonly Family[]) {
    this.#sim = sim
    this.#mesh = mesh
    this.#history = history
    this.#families = families
  }

  get up(): Worker[] {
    return this.#history.workers.filter(({ state }) => state === 'up')
  }

  /** Advances the clock, so only the scenario's main loop may call it. */
  async start({ release, broken = false, lateBy = 0 }: WorkerOptions): Promise<Worker> {
    const history = this.#history
    const node = WORKER_NODES[history.workers.length]!
    const { peerId } = await this.#mesh.restart(node)
    const worker: Worker = {
      node,
      peer: String(peerId),
      release,
      broken,
      handlers: [],
      state: 'up',
      endedAt: Infinity,
      reachableSince: Infinity,
      lastContactAt: history.now,
      lastListedAt: -Infinity,
      lastLeftAt: -Infinity,
      overdueAt: -Infinity,
      lost: false
    }
    history.workers.push(worker)
    history.note(
      `node-${node} starts release ${release}${broken ? ', broken' : ''}${lateBy ? `, ${lateBy} ms late` : ''}`
    )
    this.#background(worker, this.#register(worker, lateBy))
    return worker
  }

  stop(worker: Worker, timeout: number): void {
    if (worker.state !== 'up') return
    this.#sim.faults++
    this.#history.note(`node-${worker.node} drains for up to ${timeout} ms`)
    worker.state = 'draining'
    this.#drain(worker, timeout).catch((error: unknown) => this.errors.push(error))
  }

  crash(worker: Worker): void {
    if (hasEnded(worker)) return
    this.#sim.faults++
    this.#history.workerEnded(worker, 'crashed')
    this.#mesh.crash(worker.node, { silent: this.#sim.chance.happens(0.4) })
  }

  async #drain(worker: Worker, timeout: number): Promise<void> {
    await this.#mesh.nodes[worker.node]!.stop({ timeout })
    if (hasEnded(worker)) return
    this.#history.workerEnded(worker, 'stopped')
    // This removes the node from the bootstrap list of later workers, after its last packets have arrived.
    await this.#mesh.sleep(1_000)
    this.#mesh.crash(worker.node)
  }

  /** `node.agent()` resolves only once the peers have answered, so a punctual worker passes its handlers to it. */
  async #register(worker: Worker, lateBy: number): Promise<void> {
    const node = this.#mesh.nodes[worker.node]!
    const handlers = lateBy > 0 ? { receive: { ping: () => {} } } : this.#createHandlers(worker)
    const agent = await node.agent(AGENT, { ...handlers, coordinated: false })
    if (lateBy > 0) {
      await this.#mesh.sleep(lateBy)
      if (worker.state !== 'up') return
      const { receive, handle } = this.#createHandlers(worker)
      for (const [type, [run, options]] of Object.entries(receive)) agent.receive(type, run, options)
      for (const [type, [run, options]] of Object.entries(handle)) agent.handle(type, run, options)
    }
    if (this.#families.includes('queue')) await this.#consume(agent, this.#addHandler(worker, QUEUE, 1))
  }

  #createHandlers(worker: Worker): Record<'receive' | 'handle', HandlersByType> {
    const concurrency = this.#sim.chance.pick([1, 1, 2])
    const receive: HandlersByType = {}
    const handle: HandlersByType = {}
    for (const family of this.#families.filter((one) => one !== 'queue')) {
      const table = family === 'call' || family === 'stage' ? handle : receive
      const options: HandlerOptions = { concurrency, ...(family === 'commit' && { delivery: 'exactly-once' }) }
      for (const type of new Set(Array.from({ length: worker.release }, (_, i) => typeOf(family, i + 1)))) {
        const handler = this.#addHandler(worker, type, concurrency)
        table[type] = [(message, ctx) => this.#run(message, handler, ctx), options]
      }
    }
    return { receive, handle }
  }

  #addHandler(worker: Worker, type: string, concurrency: number): Handler {
    const { now } = this.#history
    const state = { registeredAt: now, running: 0, freeSince: now, suspendedUntil: 0, circuitOpen: false }
    const handler: Handler = { worker, type, concurrency, ...state }
    worker.handlers.push(handler)
    return handler
  }

  async #consume(agent: Agent, handler: Handler): Promise<void> {
    while (handler.worker.state === 'up') {
      const subscription = agent.subscribe(QUEUE, { queue: QUEUE, delivery: 'at-least-once' })
      handler.registeredAt = this.#history.now
      try {
        for await (const message of subscription) await this.#run(message, handler)
      } catch (error) {
        if (!(error instanceof JobError)) throw error
      }
      handler.registeredAt = Infinity
      await this.#mesh.sleep(RESUBSCRIBE_MS)
    }
  }

  async #run({ data }: Message, handler: Handler, ctx?: Context): Promise<void> {
    const history = this.#history
    const { worker } = handler
    if (hasEnded(worker)) return never()
    const job = history.jobs[(data as { number: number }).number]!
    this.#sim.note(this.#mesh, `job ${job.number} starts on node-${worker.node}`)
    checkStart(history, job, handler)
    const run: Run = { handler, startedAt: history.now, endedAt: Infinity, state: 'running' }
    job.runs.push(run)
    handler.running++
    const state = await this.#work(job, worker, ctx)
    if (hasEnded(worker)) return never()
    this.#sim.note(this.#mesh, `job ${job.number} has ${state} on node-${worker.node}`)
    history.endRun(run, state)
    if (state === 'failed') throw new JobError(`job ${job.number} failed`)
    if (state === 'aborted') throw ctx!.signal.reason
    if (state === 'postponed') ctx!.postpone(job.postponeBy)
    else if (job.path === 'exactly-once') await this.#commit(job, run, ctx!)
    else if (job.path === 'queue') history.settle(job, 'succeeded')
  }

  async #work(job: Job, worker: Worker, ctx: Context | undefined): Promise<Run['state']> {
    if (worker.broken) return 'failed'
    if (runsThat(job, 'postponed').length < job.postponements) return 'postponed'
    if (job.poison) {
      await this.#mesh.sleep(POISON_MS)
      this.crash(worker)
      return 'killed'
    }
    const signal = job.honoursSignal ? ctx?.signal : undefined
    await new Promise<unknown>((resolve) => {
      if (signal?.aborted) resolve(undefined)
      signal?.addEventListener('abort', resolve, { once: true })
      void this.#mesh.sleep(job.duration).then(resolve)
    })
    if (signal?.aborted) return 'aborted'
    return runsThat(job, 'failed').length < job.throws ? 'failed' : 'completed'
  }

  async #commit(job: Job, run: Run, ctx: Context): Promise<void> {
    try {
      await ctx.commit([{ type: 'put', key: `job/${job.number}`, value: true }])
    } catch (error) {
      // The worker has already given the job up, so the run had no effect.
      run.state = 'aborted'
      throw error
    }
    this.#history.must(++job.commits === 1, 'an exactly-once job commits at most once', job)
  }

  /** A call may reject because its node is stopping. */
  #background(worker: Worker, work: Promise<void>): void {
    work.catch((error: unknown) => worker.state === 'up' && this.errors.push(error))
  }
}

class JobError extends Error {}

/** The code of a process that has ended does not continue. */
function never(): Promise<never> {
  return new Promise(() => {})
}
