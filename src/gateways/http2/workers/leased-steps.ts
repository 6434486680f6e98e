/** Runs the steps and children of an HTTP worker's assignment, each of which spans several requests. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Steps } from '../../../agent/handlers/steps.ts'
import type { ChildOptions } from '../../../agent/types.ts'
import { ATTEMPT_OVER } from '../../../agent/work-item.ts'

const MAX_OPEN_CALLS = 16_384

interface OpenCall {
  /** The step's idempotency key, once it is known that the step has to run. */
  readonly key: PromiseWithResolvers<string>
  readonly value: PromiseWithResolvers<unknown>
  readonly done: Promise<unknown>
}

/** A name stands for one step. Repeating a request is therefore safe, also at a gateway that has taken over the job. */
export class LeasedSteps {
  readonly #newSteps: () => Steps
  readonly #open = new Map<string, OpenCall>()

  /** Each call gets its own `Steps`, which would otherwise number a repeated name. */
  constructor(newSteps: () => Steps) {
    this.#newSteps = newSteps
  }

  /** Resolves with the stored value, or with the key of a step that has to run. */
  begin(name: string): Promise<{ value: unknown } | string> {
    const { key, done } = this.#step(name)
    return Promise.race([key.promise, done.then((value) => ({ value }))])
  }

  store(name: string, data: unknown): Promise<unknown> {
    const { value, done } = this.#step(name)
    value.resolve(data)
    return done
  }

  child(name: string, agent: string, data: unknown, options: ChildOptions): Promise<unknown> {
    return this.#call(name, () => this.#newSteps().child(name, agent, data, options)).done
  }

  /** The attempt would otherwise wait for the steps that the worker has begun and not stored. */
  close(): void {
    for (const { value } of this.#open.values()) value.reject(ATTEMPT_OVER)
  }

  #step(name: string): OpenCall {
    return this.#call(name, ({ key, value }) =>
      this.#newSteps().step(name, ({ idempotencyKey }) => {
        key.resolve(idempotencyKey)
        return value.promise
      })
    )
  }

  #call(name: string, start: (call: Omit<OpenCall, 'done'>) => Promise<unknown>): OpenCall {
    const known = this.#open.get(name)
    if (known !== undefined) return known
    if (this.#open.size >= MAX_OPEN_CALLS)
      throw new MeshError('ERR_LIMIT', `A job may have ${MAX_OPEN_CALLS} unfinished steps and children at a time.`)
    const parts = { key: Promise.withResolvers<string>(), value: Promise.withResolvers<unknown>() }
    const call = { ...parts, done: start(parts).finally(() => this.#open.delete(name)) }
    for (const promise of [call.done, call.value.promise]) promise.catch(() => {})
    this.#open.set(name, call)
    return call
  }
}
