/** Names the steps of a handler, and defines what a replicated job needs to run them. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { MeshError, propertyOf, type RetryOptions } from '../../protocols/errors.ts'
import { SHOWN_CHARS } from '../../protocols/replicated-jobs/constants.ts'
import type { Amounts, Guess } from '../../protocols/replicated-jobs/limits.ts'
import type { Parent, RequestNote } from '../../protocols/replicated-jobs/messages.ts'
import type { CallInterest } from './call-interest.ts'

/** The argument of a step's function. */
export interface StepContext {
  /** Aborted when the value is no longer wanted, like `ctx.signal`. */
  readonly signal: AbortSignal
  /** A UUID that is the same in every attempt of this step. Pass it to a service that can ignore a repeated call. */
  readonly idempotencyKey: string
  /**
   * Reports what this call has really used, such as `{ tokens: 1_234 }`. Repeated reports add up. They replace the
   * estimate in `uses`, and count towards the job's `usage` and budget however the call ends. An amount that is
   * `undefined` or `null` counts as not reported.
   *
   * Only a test double may leave it out. A step's function gets a `Required<StepContext>`.
   */
  readonly used?: (amounts: UsedAmounts) => void
}

/** The argument of `used()`. */
export type UsedAmounts = Readonly<Record<string, number | null | undefined>>

/** Options of `ctx.step()`. `Value` is the type of its stored value. */
export interface StepOptions<Value = never> {
  /**
   * How long one call of the function may take, in ms. Its `signal` is then aborted, and the call fails with
   * `ERR_TIMEOUT`, which is transient.
   */
  readonly timeout?: number | undefined
  /**
   * How many times the function is called again after any error, before the handler sees that error. The delays double
   * from 1 s to 45 s, and last at least as long as `Retry-After`. Default 0.
   */
  readonly retries?: number | undefined
  /**
   * An estimate of what one call of the function uses, such as `{ tokens: 4_000 }`. In a replicated job the step waits
   * like a sleep until the limits of those resources have room for it.
   */
  readonly uses?: Readonly<Record<string, number>> | undefined
  /**
   * Reverses the step if its replicated job fails for good or is cancelled. It runs as a step of its own, on any worker,
   * after the `undo` of all later steps.
   */
  readonly undo?: ((value: Value, context: Required<StepContext>) => unknown) | undefined
}

/** The key of an `AiFacts` among the options of a step. `durable()` may come from another copy of this package. */
export const AI_FACTS: unique symbol = Symbol.for('phoenix-mesh.ai-facts')

/** What `durable()` knows about one of its steps. */
export type AiFacts = Partial<
  Pick<Step, 'model' | 'request' | 'unit' | 'stop' | 'endsAtUndo' | 'isFree' | 'followsTools'>
>

/** A step with these facts is named after its request, and may take the place of a stored one with another request. */
export interface RequestFacts {
  readonly tools: readonly string[]
  /** Never throws. */
  describe(): RequestNote
}

/**
 * A *unit* is a step around one call of the AI SDK. Its nested steps do all paid work, so its job may move or park at any
 * time. Its value only copies theirs, and a replay calls its function again if there was no room for that copy.
 */
export interface UnitFacts {
  /** Its caller has stopped it, so a retry keeps its error. */
  readonly isStopped: boolean
  /** Its error has gone only to code that may have swallowed it. */
  readonly isErrorSwallowed: boolean
  /** It is running a callback that is no step and that a replay leaves out, so its next nested step stores that progress. */
  readonly isInChunkCallback: boolean
  /** Called before anything else. */
  attach(host: UnitHost): void
  /** Its output so far, to be stored with its error. */
  partial(): unknown
  /** Takes its stored value, or the stored `partial()`, before its promise settles. It must not run the user's code. */
  preview(stored: unknown): void
}

export interface UnitHost {
  /** The unit's step. Undefined for a stored journal that 0.4.0 began. The function then runs without one. */
  readonly step: Pick<Step, 'ownName' | 'run' | 'hasThrown' | 'stop'> | undefined
  /** The run only seeks the `undo` functions of its job. */
  readonly isOnlyReplayed: boolean
  report(error: MeshError): void
}

export interface ModelCallFacts {
  /** A 429 holds only the calls with the same provider. */
  readonly provider: string
  /** Called only if the step runs. Never throws. */
  guesses(): readonly Guess[]
}

/** A child's id ends with this many characters of its key. */
export const CHILD_KEY_CHARS = 12

/** The calls with one name within one step. */
interface Series {
  count: number
  open: number
  /** The numbers of the calls that threw while no other was open. */
  readonly thrown: number[]
}

/** One call of a step's function. */
interface Frame {
  readonly step: Step
  /** The `failures` of the step when the call began. */
  readonly failures: number
  /** Aborted when this call, or that of an outer step, has timed out. */
  readonly expiry: AbortSignal | undefined
}

const current = new AsyncLocalStorage<Frame>()

/**
 * One call of `ctx.step()`, `ctx.child()` or a wait, or the handler itself as their root. Each step numbers the calls
 * within it, because a retry that finds the step stored does not make them.
 */
export class Step {
  readonly outer: Step | undefined
  /** Such as `outer/inner#2`. */
  name: string
  /** Identifies the step within its job. */
  path: string
  /** An earlier call with this name was open when this one began. */
  readonly overlaps: boolean
  /**
   * It is the step of an HTTP worker that neither reports nor reads errors, so it may stay open after it has failed.
   */
  forgetsErrors = false
  /** A digest of its name and of what its function works on, from a worker whose language shows that. */
  inputs: Uint8Array | undefined
  /** Undefined for the step or child of a handler outside this node. */
  interest: CallInterest | undefined
  /** Takes the result of a call of its function that has timed out. */
  onTimeout: ((result: Promise<unknown>) => void) | undefined
  timing: CallTiming | undefined
  /** Set for the step or child of a handler outside this node. */
  cancellable: Cancellable | undefined
  retries = 0
  /** How often its function has failed before the current call, also in earlier attempts. */
  failedCalls = 0
  uses: Amounts | undefined
  model: ModelCallFacts | undefined
  request: RequestFacts | undefined
  unit: UnitFacts | undefined
  /** Aborted when the model call around it is stopped. That ends its waits, and no further call begins within it. */
  stop: AbortSignal | undefined
  /** Once it is finished, the replay for an undo runs its function only up to its last `undo`. False forbids that for its outer steps too. */
  endsAtUndo: boolean | undefined
  /** It uses no resource, so neither a quota nor a budget holds it. */
  isFree = false
  /** Within its unit, it comes after every tool that has begun so far. */
  followsTools = false
  undo: ((value: unknown, context: StepContext) => unknown) | undefined
  /** For an undo: the positions of its step, and of that step's outer steps. */
  undoes: readonly number[] | undefined
  /** Aborted when the call of an outer step's function that began this step has timed out. */
  expiry: AbortSignal | undefined
  /** The calls of its function in this attempt that have failed and are followed by another. */
  #failures = 0
  readonly #root: Step
  readonly #series: Series
  readonly #number: number
  #calls: Map<string, Series> | undefined
  /** For a unit: the errors of the calls within it. */
  #errors: Set<unknown> | undefined
  /** The series whose `thrown` has got a number from the latest outcome of its nested calls. */
  #justThrown: Series | undefined

  constructor(outer?: Step, name = '', series: Series = { count: 0, open: 0, thrown: [] }) {
    const number = (this.#number = ++series.count)
    this.#series = series
    this.overlaps = series.open++ > 0
    const own = number === 1 ? name : `${name}#${number}`
    this.outer = outer
    this.name = shown(outer?.name ? `${outer.name}/${own}` : own)
    this.#root = outer === undefined ? this : outer.#root
    this.path = outer === undefined ? '' : outer.path + JSON.stringify([name, number, ...series.thrown])
  }

  /** Whether another call has had its name so far. */
  get sharesName(): boolean {
    return this.#series.count > 1
  }

  /** Its `name` without those of its outer steps. */
  get ownName(): string {
    return this.outer?.name ? this.name.slice(this.outer.name.length + 1) : this.name
  }

  /** The step whose function is running this code. */
  static get current(): Step | undefined {
    return current.getStore()?.step
  }

  /** Runs code that belongs to no step. */
  static outside<T>(work: () => T): T {
    return current.exit(work)
  }

  /** Whether this code belongs to a call of a step's function that has timed out. */
  static get isExpired(): boolean {
    return current.getStore()?.expiry?.aborted === true
  }

  /** Call on the root. Throws in a function whose call has been given up, because another call may have its names. */
  next(name: string, timing?: CallTiming): Step {
    const running = current.getStore()
    const frame = running !== undefined && running.step.#root === this ? running : undefined
    const outer = frame?.step ?? this
    frame?.expiry?.throwIfAborted()
    outer.stop?.throwIfAborted()
    if (frame !== undefined && frame.failures !== outer.#failures)
      throw new MeshError('ERR_ABORTED', `This call of step "${outer.name}" has failed, so it cannot begin "${name}".`)
    const series = outer.#calls?.get(name)
    // For the handler, the failed call was still open. It will be in a replay too, which must give the same paths.
    if (timing === 'crossed' && series === outer.#justThrown && series?.thrown.at(-1) === series?.count)
      series?.thrown.pop()
    const step = new Step(outer, name, series)
    step.expiry = frame?.expiry
    step.stop = outer.stop
    outer.#calls = (outer.#calls ?? new Map()).set(name, step.#series)
    return step
  }

  /**
   * Follows the call to its end. A loop that catches its error may repeat the work or skip it. If a retry runs the call
   * again and it succeeds, the later calls therefore get other paths, and not each other's values.
   */
  async follow<T>(call: Promise<T>): Promise<T> {
    const series = this.#series
    let threwAlone = false
    try {
      return await call
    } catch (error) {
      for (let at = this.outer; at !== undefined; at = at.outer) if (at.unit) (at.#errors ??= new Set()).add(error)
      threwAlone = series.open === 1 && series.count === this.#number
      if (threwAlone) series.thrown.push(this.#number)
      throw error
    } finally {
      series.open--
      this.outer!.#justThrown = threwAlone ? series : undefined
    }
  }

  /** Whether a call within this unit has thrown the error. */
  hasThrown(error: unknown): boolean {
    return this.#errors?.has(error) === true
  }

  /** `timeout` is aborted when this call of the function has timed out. */
  run<T>(work: () => T, timeout?: AbortSignal): T {
    const expiry = timeout && this.expiry ? AbortSignal.any([timeout, this.expiry]) : (timeout ?? this.expiry)
    return current.run({ step: this, failures: this.#failures, expiry }, work)
  }

  /** Its function has failed, and will be called again. That call finds the nested steps of this one. */
  restart(): void {
    this.#failures++
    this.#calls = undefined
  }

  /** Whether it is an undo, or is nested in one. */
  get isUndoing(): boolean {
    return this.undoes !== undefined || this.outer?.isUndoing === true
  }

  /** The step that runs its `undo`. `key` is that of its stored value. */
  undoStep(key: string, undoes: readonly number[]): Step {
    return Object.assign(new Step(this.#root, `${this.name} (undo)`), { undoes, path: `undo ${key} ${undoes[0]}` })
  }

  childId(parentId: string, key: string): string {
    return `${shown(`${parentId}/${this.name}`)}@${key.slice(-CHILD_KEY_CHARS)}`
  }
}

function shown(text: string): string {
  return text.slice(0, SHOWN_CHARS).toWellFormed()
}

/** The key of the `ExistingJob` on the receipt of a child that an earlier attempt has submitted. */
export const EXISTING: unique symbol = Symbol('existing job')

const FAILED_AT = Symbol('failed at')

/** Notes on the error of a job when that job failed, by the leader's clock. */
export function withFailedAt<E extends Error>(error: E, time: number): E {
  return Object.defineProperty(error, FAILED_AT, { value: time })
}

export function failedAtOf(error: unknown): number | undefined {
  return propertyOf(error, FAILED_AT) as number | undefined
}

/**
 * What a handler outside this node says about a call. A `timed` call is no reaction to an outcome. A `crossed` one was
 * made before the handler had its latest outcome.
 */
export type CallTiming = 'timed' | 'crossed'

/** A call that its handler may stop waiting for. */
export interface Cancellable {
  /** Set by a runner that stores the cancellation. `isCrossed` says that it came before the handler's latest outcome. */
  onCancelled?: ((isCrossed: boolean) => void) | undefined
}

export interface ChildCall {
  readonly agent: string
  readonly type: string | undefined
  readonly tenant: string | undefined
  readonly key: string | undefined
  readonly data: unknown
  /** Resolves once the voters have the child. One that had failed by the time `failedBy` runs again. */
  submit(
    data: unknown,
    context: StepContext,
    parent: Parent | undefined,
    failedBy: number | undefined
  ): Promise<SubmittedChild>
}

export interface SubmittedChild {
  readonly hasOtherData: boolean
  /** By the leader's clock. It is 0 unless the child had ended before this attempt submitted it. */
  readonly finishedAt: number
  result(): Promise<unknown>
}

export interface WaitCall {
  /** The names of the notifications. A sleep has none. */
  readonly names: readonly string[]
  readonly time: number | Date | undefined
  readonly signal: AbortSignal | undefined
  readonly check?: NotificationCheck | undefined
}

/** Resolves with the data for the handler, or with undefined if no wait may take the notification. Never rejects. */
export type NotificationCheck = (name: string, data: unknown) => Promise<{ readonly value: unknown } | undefined>

/** How a run deals with its kind of handler: one on this node, one behind the command route, or a plain HTTP worker. */
export interface HandlerAdapter {
  /** Its promises, error classes and timers are in this process. */
  readonly isInProcess: boolean
  /** It makes each call in requests of its own, which it may repeat, so nothing is known about its control flow. */
  readonly callsByName: boolean
  /** Its attempt may go on at another gateway, and so outlasts the stop of this node. */
  readonly mayChangeNode: boolean
  /** It may take this long for each of its calls without doing any work. */
  readonly roundTripMs: number
  /** Its own process is stopping. */
  readonly isLeaving: boolean
  /** Calls back once it has reacted to all that it has been told. */
  whenCaughtUp(callback: () => void): void
  /** The run has given up its slot. */
  idle(): void
}

export const LOCAL_HANDLER: HandlerAdapter = {
  isInProcess: true,
  callsByName: false,
  mayChangeNode: false,
  roundTripMs: 0,
  isLeaving: false,
  whenCaughtUp: (callback) => callback(),
  idle() {}
}

export interface StepRunner {
  /** See `UnitHost`. */
  readonly isFlat?: boolean
  report?(error: MeshError): void
  wait(step: Step, wait: WaitCall): Promise<unknown>
  step(step: Step, work: (context: StepContext) => unknown): Promise<unknown>
  child(step: Step, child: ChildCall): Promise<unknown>
}

/** A member of the handler option `errors`. Its constructor is never called, and may be private. */
export interface ErrorClass {
  readonly prototype: object
}

/** The slot of a handler that runs a replicated job. */
export interface RunSlot {
  /** The handler's option `maxDuration`. */
  readonly maxDuration: number | undefined
  readonly retries: RetryOptions | undefined
  readonly errors: readonly ErrorClass[]
  readonly isReleased: boolean
  /** When the run last stored a step or took its slot back, in monotonic ms. */
  readonly advancedAt: number | undefined
  /** Lets another job use the slot, and suspends `maxDuration`. */
  release(): void
  /** Resolves once the run has its slot again. Undefined if it has it now. */
  reclaim(): Promise<void> | undefined
  /** Also frees the key, and stops counting the handler as running. */
  park(): void
  /** Reverses `park`, except that the slot stays released. Returns false if the handler cannot continue now. */
  unpark(): boolean
  /** Takes the slot back at once, even beyond the concurrency, and keeps it. */
  close(): void
  /** Restarts the default `maxDuration`, and after a child any other too. */
  advanced(isChild: boolean): void
  /** Ends the run at no charge, and aborts `ctx.signal`. */
  interrupt(reason: MeshError): void
  /** Frees the slot and the key for good, because the handler will never return. */
  abandon(): void
}
