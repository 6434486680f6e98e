/** Runs a Standard Schema validator in bounded memory, however many issues the data has. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { defaultDecodedBytes } from '../base/decode-budget.ts'
import { isThenable } from '../messaging/trace-context.ts'
import { countValues, HeapWatch } from './heap-watch.ts'

type Result = StandardSchemaV1.Result<unknown>

/** How far a validator may grow the heap: a quarter of it, which is room for two copies of the largest input. */
const ALLOWANCE = 2 * defaultDecodedBytes()
/** An empty object can cause an issue for each required field. This allows for ten. */
const ISSUE_BYTES_PER_VALUE = 4_096
/** Data with fewer values is validated as it is. */
const MAX_UNWATCHED_VALUES = Math.min(ALLOWANCE / ISSUE_BYTES_PER_VALUE, 65_536)

/** The only issue of a validation that was stopped. */
export const STOPPED: StandardSchemaV1.Issue = {
  message: `validation was stopped after it took ${ALLOWANCE} bytes of memory. The data probably has very many issues`
}

/** Large data is validated only up to its first issue if the validator can stop there. */
export function runValidator(schema: StandardSchemaV1, data: unknown): Result | Promise<Result> {
  if (!(countValues(data) > MAX_UNWATCHED_VALUES)) return schema['~standard'].validate(data)
  const watch = new HeapWatch(data, ALLOWANCE)
  const settled = (result: Result): Result => {
    const value = watch.finish(result.issues ? undefined : result.value)
    if (watch.isExceeded) return { issues: [STOPPED] }
    return result.issues ? result : { value }
  }
  const failed = (error: unknown): Result | Promise<Result> => {
    watch.finish()
    if (watch.isExceeded) return { issues: [STOPPED] }
    // `structuredClone` cannot copy a proxy.
    if (error instanceof DOMException && error.name === 'DataCloneError') return validateToFirstIssue(schema, data)
    throw error
  }
  try {
    const result = validateToFirstIssue(schema, watch.input)
    return isThenable(result) ? Promise.resolve(result).then(settled, failed) : settled(result)
  } catch (error) {
    return failed(error)
  }
}

/** The entry points behind the Standard Schema of zod 4 and valibot, which take options. */
interface Runners {
  _zod?: { run(payload: { value: unknown; issues: [] }, context: object): Run | Promise<Run> }
  '~run'?(dataset: { value: unknown }, config: object): Run | Promise<Run>
}

interface Run {
  value: unknown
  issues?: StandardSchemaV1.Issue[]
}

function validateToFirstIssue(schema: StandardSchemaV1 & Runners, value: unknown): Result | Promise<Result> {
  const standard = schema['~standard']
  if (standard.vendor === 'valibot' && schema['~run']) return resultOf(schema['~run']({ value }, { abortEarly: true }))
  const zod = schema._zod
  if (standard.vendor !== 'zod' || zod === undefined) return standard.validate(value)
  // Zod does not say whether a schema is asynchronous. Its synchronous mode is faster, and throws if it is.
  try {
    return resultOf(zod.run({ value, issues: [] }, { async: false, abortEarly: true }))
  } catch {
    return resultOf(zod.run({ value, issues: [] }, { async: true, abortEarly: true }))
  }
}

function resultOf(run: Run | Promise<Run>): Result | Promise<Result> {
  if (run instanceof Promise) return run.then(resultOf)
  return run.issues?.length ? { issues: run.issues } : { value: run.value }
}
