/** The handlers that run the workload's jobs. */

import { isDeepStrictEqual } from 'node:util'
import type { Agent, Context, Message, Node } from '../../../../src/index.ts'
import type { Environment } from './history.ts'
import { AGENT, dataOf, type JobData, type JobProgress, type JobResult, paddingOf } from './plan.ts'

const CONCURRENCY = 16

export class Worker {
  readonly #environment: Environment
  #agent!: Agent
  #runs = 0

  private constructor(environment: Environment) {
    this.#environment = environment
  }

  static async start(node: Node, environment: Environment): Promise<Worker> {
    const worker = new Worker(environment)
    const run = worker.#run.bind(worker)
    const options = { concurrency: CONCURRENCY }
    worker.#agent = await node.agent(AGENT, {
      coordinated: false,
      receive: {
        flaky: [run, options],
        rejected: [run, options],
        progress: [run, options],
        steady: [run, options],
        commit: [run, { ...options, delivery: 'exactly-once' }]
      },
      handle: { plain: run, generator: worker.#generate.bind(worker) }
    })
    return worker
  }

  /** Records the counters that this worker's commits have left in its state. */
  async count(): Promise<void> {
    for await (const [id, count] of this.#agent.state.entries()) {
      this.#environment.record(id, { kind: 'counted', count })
    }
  }

  async #run(message: Message<JobData>, ctx: Context): Promise<JobResult | undefined> {
    const { id, kind } = message.data.plan
    const run = this.#begin(message, ctx)
    for await (const progress of this.#work(message.data, run)) ctx.progress(progress)
    if (kind === 'flaky' && ctx.attempt === 1) throw new Error('the first attempt fails')
    if (kind === 'rejected' && ctx.attempt === 1) return void ctx.term('the first attempt is rejected')
    if (kind === 'commit') {
      await ctx.commit([{ type: 'put', key: id, value: ((await ctx.state.get(id)) ?? 0) + 1 }])
      this.#environment.record(id, { kind: 'committed', run })
      await this.#environment.sleep(message.data.plan.duration)
    }
    return this.#end(message.data, run)
  }

  async *#generate(message: Message<JobData>, ctx: Context): AsyncGenerator<JobProgress, JobResult> {
    const run = this.#begin(message, ctx)
    yield* this.#work(message.data, run)
    return this.#end(message.data, run)
  }

  #begin({ id, data }: Message<JobData>, { attempt }: Context): string {
    const run = `${this.#environment.name}/${++this.#runs}`
    const intact = data.plan.id === id && isDeepStrictEqual(data, dataOf(data.plan))
    this.#environment.record(id, { kind: 'started', run, attempt, intact })
    return run
  }

  /** Ignores `ctx.signal`, so that superseded runs go on and report. */
  async *#work({ plan }: JobData, run: string): AsyncGenerator<JobProgress> {
    for (let step = 1; step <= Math.max(1, plan.steps); step++) {
      await this.#environment.sleep(plan.duration / Math.max(1, plan.steps))
      if (plan.steps > 0) yield { run, step }
    }
  }

  #end({ plan }: JobData, run: string): JobResult {
    this.#environment.record(plan.id, { kind: 'returned', run })
    return { run, padding: paddingOf(plan, 'result') }
  }
}

/** Registers an instance that fails every job of the types that it shares with the healthy workers. */
export async function startBrokenWorker(node: Node): Promise<void> {
  const fail = (): never => {
    throw new Error('this worker is broken')
  }
  await node.agent(AGENT, { receive: { progress: fail }, handle: { plain: fail } })
}
