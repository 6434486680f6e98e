/** Runs a Standard Schema validator in bounded memory, however many issues the data has. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { propertyOf } from '../../protocols/errors.ts'
import { maxDecodedBytes } from '../base/decode-budget.ts'
import { isThenable } from '../messaging/trace-context.ts'
import { countValues, HeapWatch, type IsExcessive, sizeOf } from './heap-watch.ts'
import { isStepped, isZod, type Run, runZod } from './zod-runner.ts'

type Result = StandardSchemaV1.Result<unknown>

/** How far any validator may grow the heap: a quarter of it. */
const ALLOWANCE = maxDecodedBytes()
/** With a raised `limits.decodedBytes`, valid data needs more: this many copies, while the heap stays below 85%. */
const COPIES = 2
const MAX_HEAP_USE = 0.85 * 4 * ALLOWANCE
/** An empty object can cause an issue for each required field. This allows for ten. */
const ISSUE_BYTES_PER_VALUE = 4_096
/** Data with fewer values is validated as it is. */
const MAX_UNWATCHED_VALUES = Math.min(ALLOWANCE / ISSUE_BYTES_PER_VALUE, 65_536)

/** The only issue of a validation that was stopped. */
export const STOPPED: StandardSchemaV1.Issue = {
  message:
    `validation was stopped after it took more than ${ALLOWANCE} bytes of memory. The data probably has very many issues. ` +
    'If it is valid, send it in smaller parts or raise the heap of the receiver (--max-old-space-size)'
}

/** Large data is validated only up to its first issue if the validator can stop there. */
export function runValidator(schema: StandardSchemaV1, data: unknown): Result | Promise<Result> {
  if (!(countValues(data) > MAX_UNWATCHED_VALUES)) return schema['~standard'].validate(data)
  if (isValibot(schema)) return resultOf(schema['~run']({ value: data }, { abortEarly: true }))
  return runWatched(schema, data, !(isZod(schema) && isStepped(schema)))
}

function runWatched(schema: StandardSchemaV1, data: unknown, needsView: boolean): Result | Promise<Result> {
  const watch = new HeapWatch(limitFor(data))
  const settled = (result: Result): Result => {
    const value = watch.finish(result.issues ? undefined : result.value)
    if (watch.isExceeded) return { issues: [STOPPED] }
    return result.issues ? result : { value }
  }
  const failed = (error: unknown): Result | Promise<Result> => {
    watch.finish()
    if (watch.isExceeded) return { issues: [STOPPED] }
    // A transform may call `structuredClone`, which cannot copy a proxy.
    if (needsView && propertyOf(error, 'name') === 'DataCloneError') return runWatched(schema, data, false)
    throw error
  }
  try {
    const input = needsView ? watch.view(data) : data
    const result = isZod(schema) ? resultOf(runZod(schema, input, watch.step)) : schema['~standard'].validate(input)
    return isThenable(result) ? Promise.resolve(result).then(settled, failed) : settled(result)
  } catch (error) {
    return failed(error)
  }
}

/** Decides when the validation of `data` is stopped. */
export function limitFor(data: unknown): IsExcessive {
  let size: number | undefined
  return (growth, used) => growth > ALLOWANCE && (used > MAX_HEAP_USE || growth > COPIES * (size ??= sizeOf(data)))
}

interface ValibotSchema {
  '~run'(dataset: { value: unknown }, config: object): Run | Promise<Run>
}

function isValibot(schema: StandardSchemaV1): schema is StandardSchemaV1 & ValibotSchema {
  return schema['~standard'].vendor === 'valibot' && '~run' in schema
}

function resultOf(run: Run | Promise<Run>): Result | Promise<Result> {
  if (run instanceof Promise) return run.then(resultOf)
  return run.issues?.length ? { issues: run.issues } : { value: run.value }
}
