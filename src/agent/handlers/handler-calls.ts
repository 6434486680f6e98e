/** The members of `ctx` that make a job's calls. They adapt a handler on this node to `Steps`. */

import { invalidOption } from '../../base/core/option-errors.ts'
import { handled } from '../../base/deadline.ts'
import type { AgentContract } from '../../contracts/types.ts'
import { promiseOfCall, promiseOfWait, raceCalls } from '../../messaging/call-interest.ts'
import type { StepContext, StepOptions } from '../../messaging/step.ts'
import type { SleepOptions, WaitForOptions } from '../../messaging/wait-options.ts'
import { wrongArgument } from '../../messaging/wrong-argument.ts'
import type { ChildOptions } from '../types.ts'
import type { Steps } from './steps.ts'

/** It has no fields, because a context is created for every message. */
export abstract class HandlerCalls {
  protected abstract get steps(): Steps

  step<T>(name: string, fn: (context: StepContext) => T, options?: StepOptions): Promise<Awaited<T>> {
    return promiseOfCall((interest) => this.steps.step(name, fn, options, { interest }))
  }

  child<T>(name: string, agent: string | AgentContract, data: unknown, options?: ChildOptions): Promise<T> {
    return promiseOfCall((interest) => this.steps.child<T>(name, agent, data, options, { interest }))
  }

  sleep(name: string, time: number | Date, options?: SleepOptions): Promise<void> {
    return promiseOfWait(() => this.steps.sleep(name, time, options))
  }

  waitFor<T>(names: string | readonly string[], options?: WaitForOptions): Promise<T> {
    return promiseOfWait(() => this.steps.waitFor<T>(names, options))
  }

  race<const T extends readonly unknown[]>(contenders: T): Promise<Awaited<T[number]>> {
    if (Array.isArray(contenders) && contenders.length > 0 && contenders.every((one) => typeof one !== 'function'))
      return raceCalls(contenders) as Promise<Awaited<T[number]>>
    const expected = "a non-empty array of promises, as in ctx.race([ctx.waitFor('stop'), ctx.step('ask', ask)])"
    return handled(Promise.reject(wrongArgument(invalidOption('contenders', expected))))
  }
}
