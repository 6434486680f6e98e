/** Runs each call of a tool as a step. */

import type { Tool, ToolExecutionOptions } from 'ai'
import { propertyOf, toRemoteShape } from '../../protocols/errors.ts'
import type { Value } from '../../protocols/replicated-jobs/messages.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { transientOf } from '../delivery/transient-error.ts'
import { decodeStepError, encodeStepError } from '../jobs/worker/step-error.ts'
import type { StepContext } from '../messaging/step.ts'
import { digest } from './digest.ts'
import { relay } from './relay.ts'
import type { DurableContext } from './types.ts'

export interface ToolHost {
  readonly ctx: DurableContext
  /** Identifies the answer that has asked for the tool. Undefined for an approved call of an earlier conversation. */
  readonly origin: string | undefined
  /** The step has failed with an error that the model must not see. */
  fail(error: unknown): void
  throwIfFailed(): void
}

type ToolOptions = ToolExecutionOptions<unknown>

/**
 * An error that the model sees is part of the conversation, so it is the step's value. A retry would run a failed step
 * again, and another outcome would change all later requests. `error` is for the readers of the job's record.
 */
type Outcome = { readonly output: unknown } | { readonly error: string; readonly encoded: Value }

const SHOWN_ERROR_CHARS = 1_000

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

export function durableTool(name: string, tool: Tool, host: ToolHost): Tool {
  if (typeof tool?.execute !== 'function') return tool

  const attempt = async (input: unknown, options: ToolOptions, emit?: (output: unknown) => void): Promise<Outcome> => {
    try {
      options.abortSignal?.throwIfAborted()
      const result: unknown = tool.execute!(input, options)
      if (!isAsyncIterable(result)) return { output: ownFieldsOf(await result) }
      let output: unknown
      for await (output of result) emit?.(output)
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
    host.throwIfFailed()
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
      outcome = (await host.ctx.step(`tool ${name} ${id}`, work)) as Outcome
    } catch (error) {
      host.fail(error)
      throw error
    }
    if ('encoded' in outcome) throw decodeStepError(outcome.encoded)
    return outcome.output
  }

  // The SDK takes the last value of a generator for its result, so that is the stored copy.
  const execute =
    Reflect.get(tool.execute, Symbol.toStringTag) === 'AsyncGeneratorFunction'
      ? (input: unknown, options: ToolOptions) => relay(async (emit) => emit(await call(input, options, emit)))
      : (input: unknown, options: ToolOptions) => call(input, options)
  // The SDK marks some tools with properties that are not enumerable.
  const properties = { ...Object.getOwnPropertyDescriptors(tool), ...Object.getOwnPropertyDescriptors({ execute }) }
  return Object.create(tool, properties)
}

/** Leaves out what the SDK's JSON would not show to the model. A step would store getters, and refuse functions. */
function ownFieldsOf(value: unknown, outer: readonly unknown[] = []): unknown {
  if (outer.includes(value)) return value
  const inner = (field: unknown): unknown => ownFieldsOf(field, [...outer, value])
  if (Array.isArray(value)) return value.map(inner)
  if (Object.prototype.toString.call(value) !== '[object Object]' || 'toJSON' in (value as object)) return value
  const fields = Object.entries(value as object).filter(([, field]) => typeof field !== 'function')
  return Object.fromEntries(fields.map(([key, field]) => [key, inner(field)]))
}

function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value
}
