/** The workers of the job-outcomes scenario. They use only the public API, and follow each job's steps. */

import type { Agent, Context, Message } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { type Job, LEASE_MS, type Path, type Pool, type Run } from './model.ts'

export const AGENT = 'worker'
/** Pipeline stages are requests, so they have an agent of their own. */
export const STAGE_AGENT = 'stage'
export const TYPE = 'work'

/** One process. Its successor has the same identity and disk. */
interface Process {
  readonly node: number
  readonly runs: Set<Run>
  state: 'up' | 'stopping' | 'ended'
  restartAt: number
  /** Resolves when the event loop runs again. */
  block?: Promise<void> | undefined
  agent?: Agent
}

export class Workers {
  /** Errors of the workers' background tasks. */
  readonly errors: unknown[] = []
  /** Every run throws while this is set, `delay` ms after its usual end. */
  outage: { readonly delay: number } | undefined
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #jobs: ReadonlyMap<string, Job>
  readonly #pool: Pool
  readonly #paths: readonly Path[]
  readonly #processes = new Map<number, Process>()

  constructor(sim: SimulationRun, mesh: Mesh, jobs: ReadonlyMap<string, Job>, pool: Pool, paths: readonly Path[]) {
    this.#sim = sim
    this.#mesh = mesh
    this.#jobs = jobs
    this.#pool = pool
    this.#paths = paths
  }

  /** Whether every worker is up, and has no handler running. */
  get areIdle(): boolean {
    return this.#processes.values().every(({ state, agent, runs }) => state === 'up' && agent && runs.size === 0)
  }

  start(node: number): void {
    const process: Process = { node, runs: new Set(), state: 'up', restartAt: Infinity }
    this.#processes.set(node, process)
    this.#background(process, this.#register(process))
  }

  /** Advances the clock, so only the scenario's main loop may call it. */
  async restartDue(): Promise<void> {
    for (const { node, restartAt } of [...this.#processes.values()]) {
      if (restartAt > this.#mesh.now) continue
      await this.#mesh.restart(node)
      this.start(node)
    }
  }

  /** The keys that the commits of all runs have left. They are the names of those runs. */
  async committedRuns(): Promise<Set<string>> {
    const names = new Set<string>()
    for (const { agent } of this.#processes.values()) for await (const [name] of agent!.state.entries()) names.add(name)
    return names
  }

  async #register(process: Process): Promise<void> {
    const node = this.#mesh.nodes[process.node]!
    const { kind, coordinated, concurrency } = this.#pool
    const run = (message: Message, ctx: Context): Promise<string> => this.#run(process, message, ctx)
    const receive = { message: [run, { concurrency }] } as const
    const agent = await node.agent(AGENT, { coordinated, [kind]: { [TYPE]: [run, { concurrency }] } })
    // A stage keeps its 256 slots, because a call that an overloaded worker sheds costs a retry.
    const stage = await node.agent(STAGE_AGENT, { receive, handle: { [TYPE]: run } })
    for (const path of this.#paths)
      if (path.endsWith('queue')) this.#background(process, this.#consume(process, stage, path))
    process.agent = agent
  }

  /** A throw ends a member's loop, so the member starts it again. */
  async #consume(process: Process, agent: Agent, path: Path): Promise<void> {
    const options = path === 'queue' ? ({ delivery: 'at-least-once' } as const) : ({ durable: 'replicated' } as const)
    const subscription = agent.subscribe(path, { queue: path, ...options })
    for (;;) {
      try {
        for await (const message of subscription) await this.#run(process, message)
        return
      } catch (error) {
        if (!(error instanceof JobError)) throw error
      }
    }
  }

  async #run(process: Process, { data }: Message, ctx?: Context): Promise<string> {
    await this.#resume(process)
    const job = this.#jobs.get(data as string)!
    const name = `${job.id}/${job.runs.length + 1}`
    const times = { startedAt: this.#mesh.now, endedAt: Infinity }
    const run: Run = { name, node: process.node, ...times, state: 'running', commit: 'none', wasBlocked: false }
    job.runs.push(run)
    process.runs.add(run)
    this.#sim.note(this.#mesh, `${name} starts on node-${process.node}`)
    try {
      await this.#work(process, job, run, ctx)
      await this.#resume(process)
      this.#end(process, run, 'returned')
      return `returned ${name}`
    } catch (error) {
      await this.#resume(process)
      this.#end(process, run, error instanceof JobError ? 'threw' : 'aborted')
      throw error
    }
  }

  async #work(process: Process, job: Job, run: Run, ctx: Context | undefined): Promise<void> {
    const { commits, ending, blocksFirst } = job.steps[job.runs.length - 1] ?? job.steps.at(-1)!
    await this.#sleep(process, job.duration)
    if (this.outage !== undefined) {
      await this.#sleep(process, this.outage.delay)
      throw new JobError('the provider is down')
    }
    if (blocksFirst) await this.#block(process)
    if (commits) {
      run.commit = 'called'
      const result = job.commitsResult ? `committed ${run.name}` : undefined
      await ctx!.commit([{ type: 'put', key: run.name, value: true }], { result })
      run.commit = 'resolved'
      this.#sim.note(this.#mesh, `${run.name} has committed`)
      await this.#sleep(process, this.#sim.chance.pick([0, 0, job.duration]))
    }
    if (ending === 'throw') throw new JobError(`${run.name} failed`)
    if (ending === 'block') await this.#block(process)
    if (ending === 'die') this.#crash(process)
    if (ending !== 'stop') return
    this.#stop(process)
    const { signal } = ctx!
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve))
    throw signal.reason
  }

  #end(process: Process, run: Run, state: Run['state']): void {
    process.runs.delete(run)
    run.state = state
    run.endedAt = this.#mesh.now
    this.#sim.note(this.#mesh, `${run.name} ends: ${state}`)
  }

  /**
   * Suspends the node's timers, its incoming data and the other handlers. The caller continues before any of these, as
   * it does after synchronous work.
   */
  async #block(process: Process): Promise<void> {
    while (process.block !== undefined) await this.#resume(process)
    const { promise, resolve } = Promise.withResolvers<void>()
    const ms = this.#sim.chance.between(1.1, 2.5) * LEASE_MS
    this.#sim.faults++
    this.#sim.note(this.#mesh, `node-${process.node} blocks for ${Math.round(ms)} ms`)
    for (const run of process.runs) run.wasBlocked = true
    process.block = promise
    this.#mesh.pause(process.node)
    await this.#mesh.sleep(ms)
    if (process.state === 'ended') return never()
    process.block = undefined
    this.#mesh.resume(process.node)
    void this.#mesh.sleep(0).then(resolve)
  }

  #crash(process: Process): void {
    this.#sim.faults++
    this.#mesh.crash(process.node, { silent: this.#sim.chance.happens(0.4) })
    this.#exited(process)
  }

  #stop(process: Process): void {
    if (process.state !== 'up') return
    this.#sim.faults++
    this.#sim.note(this.#mesh, `node-${process.node} stops`)
    process.state = 'stopping'
    this.#mesh.nodes[process.node]!.stop({ timeout: 200 }).then(
      () => this.#exited(process),
      (error: unknown) => this.errors.push(error)
    )
  }

  #exited(process: Process): void {
    if (process.state === 'ended') return
    process.state = 'ended'
    process.restartAt = this.#mesh.now + this.#sim.chance.pick([300, 2_000, 1.5 * LEASE_MS])
    for (const run of process.runs) this.#end(process, run, 'killed')
  }

  async #sleep(process: Process, ms: number): Promise<void> {
    if (ms > 0) await this.#mesh.sleep(ms)
    await this.#resume(process)
  }

  /** Resolves once the code of the process may continue. */
  async #resume(process: Process): Promise<void> {
    while (process.block !== undefined) await process.block
    if (process.state === 'ended') return never()
  }

  /** A call may reject because its node is stopping. */
  #background(process: Process, work: Promise<void>): void {
    work.catch((error: unknown) => process.state === 'up' && this.errors.push(error))
  }
}

class JobError extends Error {}

function never(): Promise<never> {
  return new Promise(() => {})
}
