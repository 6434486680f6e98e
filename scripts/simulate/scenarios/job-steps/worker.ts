/** The handler that interprets the plans. Its steps ignore their signal, like a call that is paid for already. */

import type { Context, Message, Node } from '../../../../src/index.ts'
import type { Call, Ledger, Process, Run } from './ledger.ts'
import { type Action, AGENT, type JobPlan, optionsOf, type PaidStep } from './plan.ts'

/** The errors of the workload, which a parent also gets from its children. */
const EXPECTED = /the model is down|was cancelled|processes died/

export interface WorkerEnvironment {
  readonly ledger: Ledger
  readonly process: Process
  /** Every paid call of a broken worker fails. */
  readonly isBroken: boolean
  /** Low enough that parents take every slot, and that jobs wait in the worker's queue. */
  readonly concurrency: number
  note(text: string): void
  sleep(ms: number): Promise<void>
}

export async function startWorker(node: Node, environment: WorkerEnvironment): Promise<void> {
  const handler = (message: Message<JobPlan>, ctx: Context) => new Attempt(message, ctx, environment).run()
  const options = { concurrency: environment.concurrency }
  await node.agent(AGENT, { receive: { received: [handler, options] }, handle: { handled: [handler, options] } })
}

class Attempt {
  readonly #message: Message<JobPlan>
  readonly #ctx: Context
  readonly #environment: WorkerEnvironment
  readonly #run: Run
  readonly #childErrors = new Set<unknown>()
  #isPostponed = false

  constructor(message: Message<JobPlan>, ctx: Context, environment: WorkerEnvironment) {
    this.#message = message
    this.#ctx = ctx
    this.#environment = environment
    this.#run = environment.ledger.started(message.id, message.data, ctx.attempt, environment.process)
  }

  async run(): Promise<string> {
    const { ledger, note } = this.#environment
    const { id, data } = this.#message
    note(`${data.path} attempt ${this.#ctx.attempt} of ${id}`)
    try {
      return `${data.path} [${await this.#perform(data.actions)}]`
    } catch (error) {
      note(`${data.path} throws ${error}`)
      if (!this.#isPostponed && !this.#ctx.signal.aborted && EXPECTED.test(String(error)))
        ledger.jobs.get(id)!.failures += this.#childErrors.has(error) ? data.maxRetries + 1 : 1
      throw error
    }
  }

  async #perform(actions: readonly Action[]): Promise<unknown[]> {
    const values: unknown[] = []
    for (const action of actions) {
      if (action.kind === 'parallel') values.push(await Promise.all(action.branches.map((one) => this.#perform(one))))
      else {
        values.push(await this.#start(action))
        this.#environment.note(`${action.path} resolves`)
        const path = action.kind === 'child' ? action.job.path : action.path
        this.#environment.ledger.resolved(this.#run, path, values.at(-1))
      }
    }
    return values
  }

  #start(action: Exclude<Action, { kind: 'parallel' }>): Promise<unknown> {
    if (action.kind === 'child')
      return this.#ctx.child(action.name, AGENT, action.job, optionsOf(action.job)).catch((error: unknown) => {
        this.#childErrors.add(error)
        throw error
      })
    return this.#ctx.step(action.name, async ({ idempotencyKey }) => {
      const call = this.#environment.ledger.called(this.#run, action.path, idempotencyKey)
      this.#environment.note(call.value)
      try {
        await (action.kind === 'paid' ? this.#pay(action, call) : this.#nest(action.actions, call))
      } catch (error) {
        call.mayRepeat = true
        throw error
      }
      return call.value
    })
  }

  /** After a handover the nested calls never settle. */
  async #nest(actions: readonly Action[], call: Call): Promise<void> {
    call.mayRepeat = true
    await this.#perform(actions)
    call.mayRepeat = false
  }

  async #pay({ ms, first }: PaidStep, call: Call): Promise<void> {
    const { isBroken, sleep } = this.#environment
    if (ms > 0) await sleep(ms)
    if (isBroken || (call.isFirst && first === 'throws')) throw new Error('the model is down')
    if (!call.isFirst || first !== 'postpones') return
    this.#isPostponed = call.mayRepeat = true
    this.#ctx.postpone(100)
  }
}
