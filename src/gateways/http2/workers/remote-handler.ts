/** Stands in for a handler that runs in an HTTP worker, and makes its calls as a handler on a node would. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { MeshError, toRemoteShape } from '../../../../protocols/errors.ts'
import {
  type Command,
  type CommandOf,
  HANDLER_FRAME,
  type LateUndo,
  type WorkerEvent
} from '../../../../protocols/http2/commands.ts'
import { PARAMETERS, parseQuery } from '../../../../protocols/http2/query.ts'
import type { Steps } from '../../../agent/handlers/steps.ts'
import type { Context } from '../../../agent/types.ts'
import { ATTEMPT_OVER } from '../../../agent/work-item.ts'
import { digestOf } from '../../../delivery/sender/ids/digest.ts'
import type { CallInterest, OpenWait } from '../../../messaging/call-interest.ts'
import type { JobOutput } from '../../../messaging/point-to-point/inbound.ts'
import { type CallTiming, type Cancellable, Step, type StepContext } from '../../../messaging/step.ts'
import { childOptionsOf, dataIn, dataMemberOf, describedError, membersOf } from './worker-values.ts'

type CallCommand = CommandOf<'step' | 'child' | 'sleep' | 'wait'>

const ENDS: ReadonlySet<Command['op']> = new Set(['throw', 'term', 'postpone', 'nak'])

export interface RemoteHandlerComponents {
  readonly context: Pick<Context, 'signal' | 'progress' | 'working' | 'postpone' | 'nak' | 'term'>
  /** Undefined for a message or request that is not a job. */
  readonly job: JobOutput | undefined
  readonly isRequest: boolean
  readonly steps: Steps
  emit(event: WorkerEvent): void
  /** The command no longer waits. */
  applied(command: Command): void
  /** A step's function has begun, or a call has ended. */
  advanced(): void
}

/** One call of a worker's function: the handler, a step's function or an undo. */
interface Frame {
  /** Those that have not taken effect, oldest first. */
  readonly commands: Set<Command>
  /** Set once this gateway has called the function. */
  entry?: {
    readonly call: Call | undefined
    readonly context: StepContext | undefined
    readonly end: PromiseWithResolvers<unknown>
    readonly expire: (() => void) | undefined
    /** Runs code as a part of the function. */
    readonly within: ReturnType<typeof AsyncLocalStorage.snapshot>
  }
  /** The call whose outcome the function has had last. */
  last?: number
}

interface Call extends Cancellable {
  readonly id: number
  readonly hasUndo: boolean
  readonly outer?: Call | undefined
  state: 'new' | 'entered' | 'ended'
  /** Its function has ended, so the voters may have its outcome already. */
  hasReturned?: boolean
  /** The error that it has ended with, and the last one that its own function has thrown. */
  error?: unknown
  thrown?: unknown
}

/**
 * Invariant: a command takes effect in its frame's order, and only after the outcome that it has followed in the
 * worker. A gateway that takes over a job can therefore rebuild this state from the commands and the stored steps, and
 * the worker's handler does not notice the move.
 */
export class RemoteHandler {
  readonly lateUndos: LateUndo[] = []
  readonly #components: RemoteHandlerComponents
  readonly #frames = new Map<string, Frame>()
  readonly #calls = new Map<number, Call>()
  /** The open waits, each with the function that gives up the handler's interest in it. */
  readonly #waits = new Map<number, { readonly interest: CallInterest; release(): void }>()
  /** The progress that has not taken effect, in the worker's order, and the frames of the steps that have not. */
  readonly #parts = new Set<Command>()
  readonly #callers = new Map<number, string>()
  readonly #dropped = new Set<number>()
  /** Ends the step that is about to be entered with a timeout. */
  #expire: (() => void) | undefined
  #isBusy = false
  #hasVerdict = false
  #isClosed = false

  constructor(components: RemoteHandlerComponents) {
    this.#components = components
    components.steps.timeouts = {
      after: (_, expire) => {
        let isCancelled = false
        this.#expire = () => isCancelled || expire()
        return { cancel: () => (isCancelled = true) }
      }
    }
  }

  /** Settles as the worker's handler does. */
  run(): Promise<unknown> {
    return this.#enter({ kind: 'run', frame: HANDLER_FRAME })
  }

  /** `isBusy` says that the handler also awaits something that is not stored. */
  take(commands: readonly Command[], isBusy: boolean): void {
    for (const command of commands) if (command.op === 'drop') this.#dropped.add(command.call)
    if (isBusy !== this.#isBusy) {
      this.#isBusy = isBusy
      for (const [call, { interest }] of this.#waits) this.#await(call, interest)
    }
    for (const command of commands) {
      const frame = this.#frameOf(command.frame)
      frame.commands.add(command)
      if (command.op === 'progress') this.#parts.add(command)
      if (command.op === 'step') this.#callers.set(command.call, command.frame)
      this.#advance(frame)
    }
  }

  /** Whether the worker may be running a function that this gateway is still to call. `steps` are the candidates. */
  isBehind(steps: readonly number[]): boolean {
    const hasQueued = this.#frames.values().some(({ entry, commands }) => entry !== undefined && commands.size > 0)
    return hasQueued || steps.some((id) => this.#calls.get(id)?.state === 'new')
  }

  /** Whether a call has outlived its outer step. Another gateway would find that step stored, and miss the call. */
  get hasOrphans(): boolean {
    const isOrphan = ({ outer }: Call): boolean =>
      outer !== undefined && (outer.state === 'ended' || outer.hasReturned || isOrphan(outer))
    return this.#calls.values().some((call) => call.state === 'entered' && isOrphan(call))
  }

  get hasUndo(): boolean {
    return this.#calls.values().some(({ hasUndo }) => hasUndo)
  }

  /** The worker will report nothing more. An aborted step with an undo counts as returned, because it still may. */
  close(): void {
    this.#isClosed = true
    for (const { entry } of this.#frames.values()) {
      if (entry?.call?.hasUndo && entry.context!.signal.aborted) entry.end.resolve(undefined)
      else entry?.end.reject(ATTEMPT_OVER)
    }
  }

  /** After a move, the end of the attempt would refuse the nested steps that the worker has begun already. */
  #hasCallsToRepeat(): boolean {
    return this.#frames.entries().some(([id, { entry, commands }]) => {
      const state = id === HANDLER_FRAME ? undefined : this.#calls.get(Number.parseInt(id, 10))?.state
      return state === (entry === undefined ? 'new' : 'entered') && commands.values().some(({ op }) => op === 'step')
    })
  }

  /** The next gateway skips as many parts as are stored, so they keep their order across frames. */
  #nextPart(): Command | undefined {
    for (const part of this.#parts) {
      if (this.#mayRun(part.frame)) return part
      this.#parts.delete(part)
    }
    return undefined
  }

  /** False for a frame that this gateway will not call, for example because its outer step is stored. */
  #mayRun(frame: string): boolean {
    if (frame === HANDLER_FRAME || this.#frames.get(frame)?.entry !== undefined) return true
    const id = Number.parseInt(frame, 10)
    const caller = this.#callers.get(id)
    if (caller === undefined) return this.#calls.get(id)?.state === 'new'
    return Number.parseInt(caller, 10) < id && this.#mayRun(caller)
  }

  #advanced(): void {
    for (let part = this.#nextPart(); part !== undefined; part = this.#nextPart()) {
      this.#advance(this.#frameOf(part.frame))
      if (this.#parts.has(part)) break
    }
    this.#advance(this.#frameOf(HANDLER_FRAME))
    this.#components.advanced()
  }

  #frameOf(id: string): Frame {
    return this.#frames.get(id) ?? this.#frames.set(id, { commands: new Set() }).get(id)!
  }

  #enter(event: WorkerEvent & { frame: string }, call?: Call, context?: StepContext): Promise<unknown> {
    const { emit } = this.#components
    if (this.#isClosed) return Promise.reject(ATTEMPT_OVER)
    const frame = this.#frameOf(event.frame)
    const end = Promise.withResolvers<unknown>()
    const abort = (): void => emit({ kind: 'abort', frame: event.frame })
    frame.entry = { call, context, end, expire: this.#expire, within: AsyncLocalStorage.snapshot() }
    this.#expire = undefined
    if (call?.state === 'new') call.state = 'entered'
    if (call !== undefined) call.hasReturned = false
    // A frame that has commands already began before the job moved here.
    if (frame.commands.size === 0) emit(event)
    context?.signal.addEventListener('abort', abort)
    this.#advance(frame)
    this.#advanced()
    return end.promise.finally(() => {
      if (call !== undefined) call.hasReturned = true
      context?.signal.removeEventListener('abort', abort)
    })
  }

  #advance(frame: Frame): void {
    const { commands, entry } = frame
    if (entry === undefined) return
    for (const command of commands) {
      if (command.after !== undefined && this.#calls.get(command.after)?.state !== 'ended') return
      if (entry.call === undefined && ENDS.has(command.op) && this.#hasCallsToRepeat()) return
      if (this.#parts.has(command) && this.#nextPart() !== command) return
      this.#parts.delete(command)
      commands.delete(command)
      try {
        entry.within(() => this.#apply(command, frame))
      } catch (error) {
        entry.end.reject(error)
      }
      this.#components.applied(command)
    }
  }

  #apply(command: Command, frame: Frame): void {
    const { context } = this.#components
    const { end, expire, context: step } = frame.entry!
    const { op } = command
    if ((op === 'return' || ENDS.has(op)) && command.after !== frame.last) this.#components.job?.steps?.crossed()
    if (op === 'drop') this.#drop(command, frame)
    else if (op === 'progress') context.progress(dataIn(command))
    else if (op === 'used') step?.used?.(command.amounts)
    else if (op === 'working') context.working()
    else if (op === 'expire') expire?.()
    else if (op === 'return') end.resolve(dataIn(command))
    else if (op === 'throw') this.#throw(command, frame)
    else if (op === 'term') context.term(command.reason)
    else if (op === 'postpone' || op === 'nak') context[op](command.ms!)
    else void this.#call(command, frame)
    this.#hasVerdict ||= op === 'term' || op === 'postpone' || op === 'nak'
  }

  #drop({ call, after }: CommandOf<'drop'>, frame: Frame): void {
    this.#waits.get(call)?.release()
    this.#calls.get(call)?.onCancelled?.(after !== frame.last)
  }

  #throw({ error: members, causes = [], final }: CommandOf<'throw'>, frame: Frame): void {
    const { context, job, isRequest } = this.#components
    const { end, call } = frame.entry!
    const errors = causes.flatMap((id) => this.#calls.get(id)?.error ?? [])
    const error = members === undefined ? (errors[0] ?? ATTEMPT_OVER) : describedError(members, errors)
    if (call !== undefined) {
      call.thrown = error
      if (final) job?.steps?.markFinal(error)
    } else if (final && !isRequest && !job?.isUndo) {
      context.term(toRemoteShape(error).message)
      this.#hasVerdict = true
    }
    if (call === undefined && this.#hasVerdict) end.resolve(undefined)
    else end.reject(error)
  }

  async #call(command: CallCommand, frame: Frame): Promise<void> {
    const id = command.call
    if (this.#calls.has(id)) return frame.entry!.end.reject(new MeshError('ERR_USAGE', `The call ${id} is repeated.`))
    const hasUndo = command.op === 'step' && command.undo === true
    const call: Call = { id, hasUndo, outer: frame.entry!.call, state: 'new' }
    let event: WorkerEvent
    this.#calls.set(id, call)
    this.#callers.delete(id)
    try {
      const timing = command.after !== frame.last ? 'crossed' : command.timed ? 'timed' : undefined
      const value = await this.#begin(command, call, timing)
      const taken = command.op === 'wait' ? (value as { name: string; data: unknown } | undefined) : undefined
      event = {
        kind: 'value',
        call: id,
        ...(taken && { name: taken.name }),
        ...dataMemberOf(taken ? taken.data : value)
      }
    } catch (error) {
      call.error = error
      const members = error !== ATTEMPT_OVER && { error: membersOf(error), own: error === call.thrown }
      event = { kind: 'error', call: id, ...members }
    }
    call.state = 'ended'
    // The worker has reacted to the previous outcome, so it can no longer cancel that call.
    const previous = this.#calls.get(frame.last ?? 0)
    if (previous !== undefined) previous.onCancelled = undefined
    frame.last = id
    this.#waits.delete(id)
    // A command that follows the outcome shows that the worker has had it from another gateway.
    if (frame.commands.values().next().value?.after !== id) this.#components.emit(event)
    this.#advance(frame)
    this.#advanced()
  }

  /** Makes the call before its first `await`. */
  async #begin(command: CallCommand, call: Call, timing: CallTiming | undefined): Promise<unknown> {
    const { steps } = this.#components
    if (command.op === 'step') {
      const { name, retries, timeout, uses } = command
      const undo = call.hasUndo ? (value: unknown, context: StepContext) => this.#undo(call, value, context) : undefined
      const work = (context: StepContext): Promise<unknown> => {
        const frame = `${call.id}.${Step.current!.failedCalls}`
        const result = this.#enter(
          { kind: 'run', frame, call: call.id, idempotencyKey: context.idempotencyKey },
          call,
          context
        )
        // A timeout delays a result by one microtask, and the results of one batch must keep their order.
        return timeout === undefined ? result.then() : result
      }
      const inputs = command.inputs === undefined ? undefined : digestOf(JSON.stringify([name, command.inputs]))
      return steps.step(name, work, { retries, timeout, uses, undo }, { inputs, timing, cancellable: call })
    }
    if (command.op === 'child') {
      const { name, agent, query = '', timeout, traceparent, tracestate } = command
      const trace = traceparent !== undefined && { trace: { traceparent, ...(tracestate && { tracestate }) } }
      // In JSON, unlike in a URL, characters outside ASCII are unambiguous and need no escapes.
      const escaped = query.toWellFormed().replace(/[\x80-\uffff]+/g, encodeURIComponent)
      const options = childOptionsOf(parseQuery(`?${escaped}`, PARAMETERS.child))
      return steps.child(name, agent, dataIn(command), { ...options, ...trace, timeout }, { timing, cancellable: call })
    }
    const time = command.until === undefined ? command.ms : new Date(command.until)
    const { outcome, interest }: OpenWait =
      command.op === 'sleep'
        ? steps.sleep(command.name, time!, {}, { timing })
        : steps.waitFor(command.names, { timeout: time }, { timing })
    this.#await(call.id, interest)
    return outcome
  }

  /** A listener takes notifications too, but keeps its job on the worker. */
  #await(call: number, interest: CallInterest): void {
    this.#waits.get(call)?.release()
    if (this.#dropped.has(call)) this.#waits.delete(call)
    else this.#waits.set(call, { interest, release: this.#isBusy ? listen(interest) : interest.hold() })
  }

  #undo(call: Call, value: unknown, context: StepContext): unknown {
    const { idempotencyKey } = context
    if (!this.#components.job!.isUndo) return void this.lateUndos.push({ call: call.id, idempotencyKey })
    const event = { kind: 'undo', frame: `${call.id}.undo`, call: call.id, idempotencyKey } as const
    return this.#enter({ ...event, ...dataMemberOf(value) }, { id: call.id, hasUndo: false, state: 'new' }, context)
  }
}

function listen(interest: CallInterest): () => void {
  let isListening = true
  interest.listen(1)
  return () => {
    if (isListening) interest.listen(-1)
    isListening = false
  }
}
