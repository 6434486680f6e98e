/** Implements `ctx.step()`, `ctx.child()`, `ctx.sleep()` and `ctx.waitFor()` for one call of a handler. */

import type { Message, Payload } from '../../../protocols/envelope/message/message.ts'
import { MeshError, propertyOf, RemoteError, toRemoteShape } from '../../../protocols/errors.ts'
import type { ExistingJob } from '../../../protocols/replicated-jobs/messages.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { NO_JITTER } from '../../base/core/retry.ts'
import { handled } from '../../base/deadline.ts'
import { type Clock, MAX_TIMER_MS } from '../../base/ports.ts'
import { childTarget } from '../../contracts/job-values.ts'
import type { AgentContract } from '../../contracts/types.ts'
import { hexDigestOf } from '../../delivery/sender/ids/digest.ts'
import { markPaid } from '../../delivery/transient-error.ts'
import { CallInterest, type OpenWait } from '../../messaging/call-interest.ts'
import { checkWait } from '../../messaging/options/options.ts'
import { PARENT, RERUN_FAILED_BY, type TurnOptions } from '../../messaging/options/replicated-options.ts'
import { amountsOf, usedAmounts } from '../../messaging/options/terms.ts'
import {
  AI_FACTS,
  type AiFacts,
  type ChildCall,
  EXISTING,
  failedAtOf,
  type NotificationCheck,
  Step,
  type StepContext,
  type StepOptions,
  type StepRunner,
  type UnitHost,
  type UsedAmounts,
  type WaitCall,
  withFailedAt
} from '../../messaging/step.ts'
import type { Receipt, SendOptions, WaitOptions } from '../../messaging/types.ts'
import {
  checkWaitOptions,
  checkWaitTime,
  deadlineOf,
  notificationNames,
  type SleepOptions,
  timeoutOf,
  type WaitForOptions
} from '../../messaging/wait-options.ts'
import { checkArguments, markAndRethrow } from '../../messaging/wrong-argument.ts'
import type { AgentEvent } from '../events.ts'
import type { ChildOptions, Context } from '../types.ts'
import { isCall, isReplay, type WorkItem } from '../work-item.ts'
import { callWithin, checkStepOptions, pause, stepDelay } from './step-options.ts'

export interface StepHost {
  readonly clock: Clock
  /** Sends as the handler's agent. */
  send(agent: string, data: unknown, options: TurnOptions): Promise<Receipt>
  jobResult(agent: string, id: string, options: WaitOptions): Promise<unknown>
  /** Called when a step runs for a direct message that is not a job. */
  stepNotStored(message: Message, step: string): void
  /** Undefined unless a contract declares notifications for the message's type. */
  notificationCheck?(message: Message): NotificationCheck | undefined
}

const FIXED_OPTIONS = ['id', 'durable', 'rerun', 'to']
const NO_LEADER: readonly unknown[] = ['ERR_NO_QUORUM', 'ERR_NO_CONSENSUS']
const NO_NOTIFICATIONS =
  "ctx.waitFor() works only in a replicated job, or in the task of an idempotent operation. Send the message with durable: 'replicated'."

/** What the adapter of a handler knows about a call, beside its arguments. */
export type CallFacts = Partial<Pick<Step, 'cancellable' | 'forgetsErrors' | 'inputs' | 'interest' | 'timing'>>

export class Steps {
  readonly #item: WorkItem
  readonly #host: StepHost
  readonly #runner: StepRunner
  readonly #root = new Step()
  /** Measures the timeouts of steps. A handler outside this node measures its own. */
  timeouts: Pick<Clock, 'after'>

  constructor(item: WorkItem, { signal }: Pick<Context, 'signal'>, host: StepHost) {
    this.#item = item
    this.#host = host
    this.timeouts = host.clock
    this.#runner = item.job?.stepRunner(signal) ?? unstored(item, signal, host.clock)
  }

  async step<T>(
    name: string,
    work: (context: Required<StepContext>) => T,
    options?: StepOptions,
    facts?: CallFacts
  ): Promise<Awaited<T>> {
    const uses = checkArguments(() => {
      checkName(name)
      if (typeof work !== 'function') throw invalidOption('fn', "a function, as in ctx.step('plan', () => model())")
      if (options !== undefined) checkStepOptions(options)
      return options?.uses === undefined ? undefined : amountsOf('uses', options.uses)
    })
    const ai = (options as { [AI_FACTS]?: AiFacts } | undefined)?.[AI_FACTS]
    if (ai?.unit !== undefined && this.#runner.isFlat) {
      ai.unit.attach(this.#hostOf(undefined))
      return await (work as () => T)()
    }
    const step = this.#next(name, facts)
    const timeout = options?.timeout
    step.retries = options?.retries ?? 0
    step.uses = uses?.length ? uses : undefined
    if (ai !== undefined) {
      const stop = ai.stop && step.stop ? AbortSignal.any([ai.stop, step.stop]) : (ai.stop ?? step.stop)
      Object.assign(step, ai, { stop }).unit?.attach(this.#hostOf(step))
    }
    step.undo = options?.undo as Step['undo']
    if (isPlainSend(this.#item)) this.#host.stepNotStored(this.#item.message, name)
    // Every runner passes `used`.
    const fn = work as (context: StepContext) => T
    const call = (context: StepContext): unknown =>
      timeout === undefined ? step.run(() => fn(context)) : callWithin(step, fn, context, timeout, this.timeouts)
    return (await step.follow(this.#runner.step(step, call))) as Awaited<T>
  }

  #hostOf(step: Step | undefined): UnitHost {
    return {
      step,
      isOnlyReplayed: this.#item.job?.isOnlyReplayed === true,
      report: (error) => this.#runner.report?.(error)
    }
  }

  /** Throws `ERR_CONFIG`. */
  sleep(name: string, time: number | Date, options: SleepOptions = {}, facts?: CallFacts): OpenWait<void> {
    checkArguments(() => {
      checkName(name, "ctx.sleep('cool-off', 60_000)")
      checkWaitTime('time', time, this.#host.clock.now())
      checkWaitOptions('ctx.sleep()', options)
    })
    return this.#wait(this.#next(name, facts), [], time, options)
  }

  /** The step is named after the first notification alone, so a deployment can add others. Throws `ERR_CONFIG`. */
  waitFor<T>(
    given: string | readonly string[],
    options: WaitForOptions = {},
    facts?: CallFacts,
    name?: string
  ): OpenWait<T> {
    const names = checkArguments(() => notificationNames(given))
    const time = checkArguments(() => timeoutOf(options, this.#host.clock.now()))
    return this.#wait(this.#next(name ?? `wait for ${names[0]}`, facts), names, time, options)
  }

  #next(name: string, facts: CallFacts | undefined): Step {
    const step = this.#root.next(name, facts?.timing)
    step.interest = facts?.interest
    step.timing = facts?.timing
    step.cancellable = facts?.cancellable
    step.inputs = facts?.inputs
    step.forgetsErrors = facts?.forgetsErrors ?? false
    return step
  }

  #wait<T>(step: Step, names: readonly string[], time: WaitCall['time'], { signal }: SleepOptions): OpenWait<T> {
    const interest = (step.interest = new CallInterest())
    const check = this.#host.notificationCheck?.(this.#item.message)
    const outcome = step.follow(this.#runner.wait(step, { names, time, signal, check }))
    return { outcome: handled(outcome) as Promise<T>, interest }
  }

  async child<T = Payload>(
    name: string,
    target: string | AgentContract,
    data: unknown,
    options: ChildOptions = {},
    facts?: CallFacts
  ): Promise<T> {
    const host = this.#host
    const { message, job } = this.#item
    const { agent, type } = checkArguments(() => {
      checkName(name)
      checkChildOptions(options)
      return childTarget(target, options.type)
    })
    const { timeout, signal: given, ...rest } = options
    if (type !== undefined) rest.type = type
    const step = this.#next(name, facts)
    const priority = rest.priority ?? (job && message.routing?.priority)
    const submit: ChildCall['submit'] = async (copy, { idempotencyKey, signal: own }, parent, failedBy) => {
      const id = step.childId(message.id, idempotencyKey)
      const signal = given === undefined ? own : AbortSignal.any([own, given])
      // A job outlasts an outage of the voters, and a request does not.
      const bounds = { signal, timeout: parent && Number.POSITIVE_INFINITY }
      const family = { ...(priority && { priority }), [PARENT]: parent, [RERUN_FAILED_BY]: failedBy }
      const receipt = await host
        .send(agent, copy, { ...rest, ...bounds, ...family, id, durable: 'replicated' })
        .catch(markAndRethrow)
      const result = (): Promise<unknown> =>
        host.jobResult(agent, id, { signal, timeout: timeout ?? bounds.timeout }).catch((error: unknown) => {
          if (error instanceof RemoteError) throw childError(error, agent, id)
          // In a job only the timeout ends the wait, and an election must not change its error.
          if (parent === undefined || !NO_LEADER.includes(propertyOf(error, 'code'))) throw error
          const message = `Child "${id}" has no result after ${timeout} ms. It continues.`
          throw new MeshError('ERR_TIMEOUT', message, { details: { agent, id }, cause: error })
        })
      const [, finishedAt = 0, hasOtherData = false] = (propertyOf(receipt, EXISTING) as ExistingJob | undefined) ?? []
      return { result, hasOtherData, finishedAt }
    }
    const child = { agent, type: rest.type, tenant: rest.tenant, key: rest.key, data, submit }
    return (await step.follow(this.#runner.child(step, child))) as T
  }
}

/** Only the sender of such an item can have forgotten to make it a job. A request or publication has no such option. */
function isPlainSend(item: WorkItem): boolean {
  return item.job === undefined && !isCall(item) && item.message.routing?.topic === undefined
}

/** Emits `step-not-stored` only once, because an agent may use the same handler for messages and jobs on purpose. */
export function unstoredStepReporter(agent: string, emit: (event: AgentEvent) => void): StepHost['stepNotStored'] {
  let isReported = false
  return ({ type, id }, step) => {
    if (!isReported) emit({ kind: 'step-not-stored', agent, type, id, step })
    isReported = true
  }
}

/** The text of a child's own handler stays. Any other, such as that of an expired ttl, would read as the parent's. */
function childError(error: RemoteError, agent: string, id: string): RemoteError {
  const { thrown, code, details, child: grandchild } = error
  const isOwnText = thrown || code === 'ERR_TERMINATED' || grandchild !== undefined
  const message = isOwnText ? error.message : `Child "${id}" of agent "${agent}" failed. ${error.message}`
  const named = new RemoteError({ ...toRemoteShape(error), message, thrown, child: { agent, id } }, details)
  return withFailedAt(named, failedAtOf(error) ?? 0)
}

/** Outside a replicated job nothing is stored. The keys still repeat when the message is delivered again. */
function unstored(item: WorkItem, signal: AbortSignal, clock: Clock): StepRunner {
  const { source, id, time } = item.message
  const origin = JSON.stringify([(isCall(item) ? undefined : item.subscription) ?? item.target, source, id, time])
  // Any other repeat may follow a fallback, which a second run of the failed child would pay for again.
  const failedBy = isReplay(item) ? Number.POSITIVE_INFINITY : undefined
  const contextOf = (step: Step): StepContext => ({
    signal: (step.expiry ?? step.stop) ? AbortSignal.any([signal, step.expiry ?? signal, step.stop ?? signal]) : signal,
    idempotencyKey: keyOf(step.path, origin)
  })
  return {
    step: async (step, work) => {
      let isPaid = false
      const used = (amounts: UsedAmounts): void => {
        isPaid = usedAmounts(amounts).some(([, amount]) => amount > 0) || isPaid
      }
      const context = { ...contextOf(step), used }
      for (let failures = 1; ; failures++) {
        try {
          return await work(context)
        } catch (error) {
          if (isPaid) markPaid(error)
          const delay = stepDelay(step, failures, error, clock.now(), NO_JITTER)
          if (delay === undefined || context.signal.aborted) throw error
          step.restart()
          step.failedCalls = failures
          await pause(clock, delay, context.signal)
        }
      }
    },
    wait: async (step, { names, time, signal: given }) => {
      if (names.length > 0) throw new MeshError('ERR_UNSUPPORTED', NO_NOTIFICATIONS)
      const end = clock.monotonic() + deadlineOf(time!, clock.now()) - clock.now()
      const ended = given === undefined ? contextOf(step).signal : AbortSignal.any([contextOf(step).signal, given])
      do await pause(clock, Math.max(0, Math.min(end - clock.monotonic(), MAX_TIMER_MS)), ended)
      while (end - clock.monotonic() >= 1)
    },
    child: async (step, { data, submit }) => (await submit(data, contextOf(step), undefined, failedBy)).result()
  }
}

/** Filling a template gives a flat string. A concatenated one is slow to look up and to encode. */
const KEY = Buffer.from('xxxxxxxx-xxxx-8xxx-axxx-xxxxxxxxxxxx')
const KEY_DIGITS = Array.from(KEY.toString().matchAll(/x/g), ({ index }) => index)

/** A UUID of version 8. `origin` identifies the job or message. */
export function keyOf(path: string, origin: string): string {
  const hex = hexDigestOf(origin + path)
  for (let i = 0; i < KEY_DIGITS.length; i++) KEY[KEY_DIGITS[i]!] = hex.charCodeAt(i)
  return KEY.toString('latin1')
}

function checkChildOptions(options: ChildOptions): void {
  if (typeof options !== 'object' || options === null)
    throw invalidOption('options', "an object, such as { type: 'read' }")
  checkWait(options)
  const fixed = FIXED_OPTIONS.find((key) => Object.hasOwn(options, key))
  if (fixed !== undefined) throw invalidOption(fixed, 'omitted, because ctx.child() sets it')
  if ((options as SendOptions).onKey !== undefined)
    throw invalidOption('onKey', 'omitted, because a parent awaits its own child')
}

function checkName(name: unknown, example = "ctx.step('plan', fn) or ctx.child('read-1', 'reader', data)"): void {
  if (typeof name !== 'string' || name === '') throw invalidOption('name', `a non-empty string, as in ${example}`)
}
