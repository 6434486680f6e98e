/** The handler that interprets the plans. It ignores its signal, like a call that is paid for already. */

import type { Agent, Context, Message, Node } from '../../../../src/index.ts'
import type { History, Run, Work } from './history.ts'
import { type Action, AGENT, type JobPlan, type PaidStep } from './plan.ts'

/** The `concurrency` of each handler. It exceeds every limit, so only the limits hold a job back. */
export const SLOTS = 8
/** How long a `long` step takes when it is repeated. */
const REPEAT_MS = 300

export interface WorkerEnvironment {
  readonly history: History
  readonly name: string
  now(): number
  note(text: string): void
  sleep(ms: number): Promise<void>
}

export interface JobData {
  readonly job: JobPlan
  readonly root: string
}

export function startWorker(node: Node, environment: WorkerEnvironment): Promise<Agent> {
  const handler = ({ data }: Message<JobData>, ctx: Context) => new Attempt(data, ctx, environment).run()
  const options = { concurrency: SLOTS }
  return node.agent(AGENT, { receive: { plain: [handler, options] }, handle: { rated: [handler, options] } })
}

class Attempt {
  readonly #ctx: Context
  readonly #environment: WorkerEnvironment
  readonly #run: Run
  #confirmedAt = Number.NEGATIVE_INFINITY
  /** When the function of the open step has ended. */
  #endedAt = Number.NEGATIVE_INFINITY

  constructor({ job, root }: JobData, ctx: Context, environment: WorkerEnvironment) {
    this.#ctx = ctx
    this.#environment = environment
    this.#run = { job, root, attempt: ctx.attempt, worker: environment.name, at: environment.now() }
  }

  async run(): Promise<void> {
    const { history, note } = this.#environment
    const { job, attempt } = this.#run
    history.runs.push(this.#run)
    note(`${job.path} of ${job.tenant} starts attempt ${attempt}`)
    for (const [i, action] of job.actions.entries()) {
      await this.#perform(`${action.kind}-${i}`, action)
      this.#confirmedAt = this.#endedAt
      note(`${job.path} has done ${action.kind}-${i}`)
    }
  }

  async #perform(name: string, action: Action): Promise<unknown> {
    const ctx = this.#ctx
    const { root } = this.#run
    switch (action.kind) {
      case 'work':
        return this.#finish(this.#begin(), action.ms)
      case 'step':
        return ctx.step(name, () => this.#finish(this.#begin(), action.ms, true))
      case 'long':
        return ctx.step(name, () => this.#finish(this.#begin(), this.#isFirstTime() ? action.ms : REPEAT_MS, true))
      case 'sleep':
        return ctx.sleep(name, Math.ceil(action.ms))
      case 'paid':
        return this.#pay(name, action)
      case 'children':
        // A parent that failed would cancel its other children.
        return Promise.all(
          action.jobs.map((job) =>
            ctx.child(job.path, AGENT, { job, root }, { type: job.type }).catch((error: unknown) => {
              if (!/budget/i.test(String(error))) throw error
            })
          )
        )
      case 'throw':
        if (this.#isFirstTime()) throw new Error('the model is down')
    }
  }

  #isFirstTime(): boolean {
    const { reached } = this.#environment.history
    return reached.size < reached.add(this.#run.job.path).size
  }

  async #pay(name: string, step: PaidStep): Promise<void> {
    const { history, now } = this.#environment
    const index = await this.#ctx.step(
      name,
      async ({ used }) => {
        const work = this.#begin()
        const index = history.calls.push({ step, work, storedAt: Number.POSITIVE_INFINITY }) - 1
        await this.#finish(work, step.ms, true)
        used({ [step.resource]: step.used })
        return index
      },
      { uses: { [step.resource]: step.estimate } }
    )
    const call = history.calls[index]!
    call.storedAt = Math.min(call.storedAt, now())
  }

  #begin(): Work {
    const { history, now, note } = this.#environment
    const work = { run: this.#run, from: now(), to: Number.POSITIVE_INFINITY, confirmedAt: this.#confirmedAt }
    history.work.push(work)
    note(`${this.#run.job.path} works`)
    return work
  }

  async #finish(work: Work, ms: number, isStep = false): Promise<void> {
    const { now, sleep } = this.#environment
    await sleep(ms)
    work.to = now()
    if (isStep) this.#endedAt = work.to
  }
}
