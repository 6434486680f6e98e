/** Runs the steps, children and waits of an HTTP worker's assignment, each of which spans several requests. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Steps } from '../../../agent/handlers/steps.ts'
import type { ChildOptions } from '../../../agent/types.ts'
import { ATTEMPT_OVER } from '../../../agent/work-item.ts'
import { handled } from '../../../base/deadline.ts'
import type { OpenWait } from '../../../messaging/call-interest.ts'
import type { JobOutput } from '../../../messaging/point-to-point/inbound.ts'
import { type HandlerAdapter, LOCAL_HANDLER, Step } from '../../../messaging/step.ts'

const MAX_OPEN_CALLS = 16_384

const PLAIN_WORKER: HandlerAdapter = { ...LOCAL_HANDLER, isInProcess: false, callsByName: true, mayChangeNode: true }

/** What a worker has stored. */
export type StepOutcome = { readonly value: unknown } | { readonly error: unknown }

type Amounts = Readonly<Record<string, number>>
type StepReport = StepOutcome & { readonly used: Amounts | undefined }

interface OpenCall {
  /** The step's idempotency key, once it is known that the step has to run. */
  readonly key: PromiseWithResolvers<string>
  readonly value: PromiseWithResolvers<StepReport>
  readonly done: Promise<unknown>
}

/** A name stands for one step. Repeating a request is therefore safe, also at a gateway that has taken over the job. */
export class LeasedSteps {
  readonly #newSteps: () => Steps
  readonly #job: JobOutput | undefined
  readonly #open = new Map<string, OpenCall>()
  readonly #waits = new Map<string, OpenWait>()
  /** The steps that the worker is running, oldest first. */
  readonly #running = new Map<string, Step>()

  /** Each call gets its own `Steps`, which would otherwise number a repeated name. */
  constructor(newSteps: () => Steps, job: JobOutput | undefined) {
    this.#job = job
    this.#newSteps = newSteps
    if (job?.isUndo === false) job.adapter = PLAIN_WORKER
  }

  /**
   * Resolves with the stored outcome, or with the key of a step that has to run. Without `errors`, a failed one has to.
   * The key comes only once the step's `uses` are granted.
   */
  begin(name: string, errors: boolean, uses?: Amounts): Promise<StepOutcome | string> {
    const { key, done } = this.#step(name, errors, uses)
    return Promise.race([key.promise, this.#outcomeOf(name, done, errors)])
  }

  /** Resolves once the voters have an outcome of the step. */
  async store(name: string, outcome: StepOutcome, used?: Amounts): Promise<void> {
    const { value, done } = this.#step(name, 'error' in outcome)
    value.resolve({ ...outcome, used })
    await this.#outcomeOf(name, done, 'error' in outcome)
  }

  /** A `MeshError` is this gateway's own failure, unless a handler on a node has stored it in an earlier attempt. */
  async #outcomeOf(name: string, done: Promise<unknown>, errors: boolean): Promise<StepOutcome> {
    try {
      return { value: await done }
    } catch (error) {
      if (!(error instanceof MeshError)) return { error }
      const stored = errors ? this.errorOf(name) : undefined
      if (stored === undefined) throw error
      return stored
    }
  }

  /** The stored error that the step or child has had in this attempt. */
  errorOf(name: string): StepOutcome | undefined {
    return this.#job?.steps?.errorOf(name)
  }

  child(name: string, agent: string, data: unknown, options: ChildOptions): Promise<unknown> {
    return this.#call(name, () => this.#newSteps().child(name, agent, data, options)).done
  }

  /**
   * Opens the sleep or wait unless it is open, and awaits it for as long as `hold` takes. Between a worker's requests
   * it therefore takes no notification, and does not let the job leave.
   */
  async wait<T>(
    name: string,
    open: (steps: Steps) => OpenWait,
    hold: (outcome: Promise<unknown>) => Promise<T>
  ): Promise<T> {
    let wait = this.#waits.get(name)
    if (wait === undefined) {
      this.#checkRoom()
      this.#waits.set(name, (wait = open(this.#newSteps())))
    }
    const { outcome, interest } = wait
    const release = interest.hold()
    let isOver = false
    try {
      return await hold(handled(outcome.finally(() => (isOver = true))))
    } finally {
      release()
      // An outcome is kept until a request has seen it, because outside a job a new sleep would start again.
      if (isOver && this.#waits.get(name) === wait) this.#waits.delete(name)
    }
  }

  /**
   * Calls `work` as a part of the running step with this name, if there is one. A worker without `errors` names none,
   * so its latest step is taken.
   */
  within<T>(name: string | undefined, work: () => T): T {
    const step =
      name === undefined
        ? [...this.#running.values()].findLast(({ forgetsErrors }) => forgetsErrors)
        : this.#running.get(name)
    return step === undefined ? work() : step.run(work)
  }

  /** The attempt would otherwise wait for the steps that the worker has begun and not stored. */
  close(): void {
    for (const { value } of this.#open.values()) value.reject(ATTEMPT_OVER)
  }

  #step(name: string, errors: boolean, uses?: Amounts): OpenCall {
    return this.#call(name, ({ key, value }) =>
      this.#newSteps().step(
        name,
        async ({ idempotencyKey, used }) => {
          this.#running.set(name, Step.current!)
          key.resolve(idempotencyKey)
          const outcome = await value.promise.finally(() => this.#running.delete(name))
          if (outcome.used !== undefined) used(outcome.used)
          if ('error' in outcome) throw outcome.error
          return outcome.value
        },
        uses && { uses },
        { forgetsErrors: !errors }
      )
    )
  }

  #checkRoom(): void {
    if (this.#open.size + this.#waits.size < MAX_OPEN_CALLS) return
    throw new MeshError('ERR_LIMIT', `A job may have ${MAX_OPEN_CALLS} unfinished steps, children and waits at a time.`)
  }

  #call(name: string, start: (call: Omit<OpenCall, 'done'>) => Promise<unknown>): OpenCall {
    const known = this.#open.get(name)
    if (known !== undefined) return known
    this.#checkRoom()
    const parts = { key: Promise.withResolvers<string>(), value: Promise.withResolvers<StepReport>() }
    const call = { ...parts, done: start(parts).finally(() => this.#open.delete(name)) }
    for (const promise of [call.done, call.value.promise]) promise.catch(() => {})
    this.#open.set(name, call)
    return call
  }
}
