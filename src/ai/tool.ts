/** Runs each call of a tool as a step. */

import type { Tool, ToolExecutionOptions } from 'ai'
import { propertyOf, toRemoteShape } from '../../protocols/errors.ts'
import { MAX_STEP_BYTES } from '../../protocols/replicated-jobs/constants.ts'
import type { Value } from '../../protocols/replicated-jobs/messages.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { transientOf } from '../delivery/transient-error.ts'
import { decodeStepError, encodeStepError } from '../jobs/worker/step-error.ts'
import { encodeStepValue } from '../jobs/worker/step-value.ts'
import type { StepContext } from '../messaging/step.ts'
import { digest } from './digest.ts'
import type { PaidSteps } from './model.ts'
import { relay } from './relay.ts'

export interface ToolHost extends PaidSteps {
  /** Identifies the answer that has asked for the tool. Without a unit, an approved call of an earlier answer has none. */
  readonly origin: string | undefined
  /** The step has failed with an error that the model must not see. */
  fail(error: unknown): void
  /** Gets the id of the call for each value of a generator. */
  readonly yielded: string[]
  /** Gets the id of each call that has its outcome. */
  readonly finishedTools: string[]
  /** Undefined if the tool may begin now. */
  whenShown(toolCallId: string): Promise<void> | undefined
}

type ToolOptions = ToolExecutionOptions<unknown>

/**
 * An error that the model sees is part of the conversation, so it is the step's value. A retry would run a failed step
 * again, and another outcome would change all later requests. `error` is for the readers of the job's record.
 */
type Outcome = { readonly output: unknown } | { readonly error: string; readonly encoded: Value }

const SHOWN_ERROR_CHARS = 1_000

/**
 * An `undo` may read a variable that its tool sets later. If that is a declaration, the read throws and the replay starts
 * again. An assignment leaves no such sign, so a tool with one always runs to its end.
 */
const ASSIGNMENT = /(?:^|[;{})])\s*[\w$.[\]]+\s*=\s*await\b/m

const steps = new WeakMap<object, Required<StepContext>>()

/**
 * Returns the `idempotencyKey`, `signal` and `used()` of a tool's step. Pass the second argument of `execute`. Throws
 * `ERR_CONFIG` if the tool was not called through `durable()`.
 */
export function stepOf(options: { readonly toolCallId: string }): Required<StepContext> {
  const context = steps.get(options)
  if (context !== undefined) return context
  throw invalidOption('options', 'the second argument of the execute function of a tool that durable() runs')
}

/** `callbacks` replace those of the tool. */
export function durableTool(name: string, tool: Tool, host: ToolHost, callbacks: object): Tool {
  if (typeof tool?.execute !== 'function')
    return Object.keys(callbacks).length === 0 ? tool : withMembers(tool, callbacks)

  const attempt = async (input: unknown, options: ToolOptions, emit?: (output: unknown) => void): Promise<Outcome> => {
    try {
      options.abortSignal?.throwIfAborted()
      const result: unknown = tool.execute!(input, options)
      if (!isAsyncIterable(result)) return { output: ownFieldsOf(await result) }
      let output: unknown
      for await (output of result) {
        if (emit !== undefined) host.yielded.push(options.toolCallId)
        emit?.(output)
      }
      return { output: ownFieldsOf(output) }
    } catch (error) {
      options.abortSignal?.throwIfAborted()
      if (transientOf(error, Date.now()) !== undefined) throw error
      // As a stored value, this error would outlast a retry with a larger budget, and the child would never continue.
      if (propertyOf(error, 'code') === 'ERR_BUDGET_EXCEEDED') throw error
      return { error: toRemoteShape(error).message.slice(0, SHOWN_ERROR_CHARS), encoded: encodeStepError(error) }
    }
  }

  const call = async (input: unknown, given: ToolOptions, emit?: (output: unknown) => void): Promise<unknown> => {
    await host.whenShown(given.toolCallId)
    const work = (context: Required<StepContext>): Promise<Outcome> => {
      const { signal } = context
      const options = {
        ...given,
        abortSignal: given.abortSignal ? AbortSignal.any([signal, given.abortSignal]) : signal
      }
      steps.set(options, context)
      return attempt(input, options, emit)
    }
    let outcome: Outcome
    try {
      // The schema may have computed parts of the input, such as a default, so the input is no part of the name.
      const id = digest(host.origin ?? given.messages, given.toolCallId)
      outcome = await host.paidStep(`tool ${name} ${id}`, work, { endsAtUndo: !ASSIGNMENT.test(String(tool.execute)) })
    } catch (error) {
      host.fail(error)
      throw error
    }
    host.finishedTools.push(given.toolCallId)
    if ('encoded' in outcome) throw decodeStepError(outcome.encoded)
    return outcome.output
  }

  // The SDK takes the last value of a generator for its result, so that is the stored copy.
  const execute =
    Reflect.get(tool.execute, Symbol.toStringTag) === 'AsyncGeneratorFunction'
      ? (input: unknown, options: ToolOptions) => relay(async (emit) => emit(await call(input, options, emit)))
      : (input: unknown, options: ToolOptions) => call(input, options)
  return withMembers(tool, { ...callbacks, execute })
}

/** The SDK marks some tools with properties that are not enumerable. */
function withMembers(tool: Tool, members: object): Tool {
  return Object.create(tool, {
    ...Object.getOwnPropertyDescriptors(tool),
    ...Object.getOwnPropertyDescriptors(members)
  })
}

/** Leaves out what the SDK's JSON would not show to the model. A step would store getters, and refuse functions. */
function ownFieldsOf(value: unknown, outer: readonly unknown[] = []): unknown {
  if (outer.includes(value)) return value
  const inner = (field: unknown): unknown => ownFieldsOf(field, [...outer, value])
  if (isCode(value)) return null
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(inner)
  if (Object.prototype.toString.call(value) !== '[object Object]' || 'toJSON' in value) return storableFormOf(value)
  const fields = Object.entries(value).filter(([, field]) => !isCode(field))
  return Object.fromEntries(fields.map(([key, field]) => [key, inner(field)]))
}

/** What a step cannot store, such as an invalid date, becomes the JSON that the model would get. */
function storableFormOf(value: object): unknown {
  if (ArrayBuffer.isView(value)) return value
  try {
    encodeStepValue(value, 'result', MAX_STEP_BYTES)
    return value
  } catch {
    return JSON.parse(JSON.stringify(value) ?? 'null')
  }
}

function isCode(value: unknown): boolean {
  return typeof value === 'function' || typeof value === 'symbol'
}

function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value
}
