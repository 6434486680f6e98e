/** Runs validators before handlers, and reports failures without quoting the data. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { currentRun, isThenable, within } from '../messaging/trace-context.ts'
import { runValidator, STOPPED } from './run-validator.ts'

const MAX_ISSUES = 5
const MAX_TEXT = 80

const rejections = new WeakMap<Message, MeshError>()

/** Wraps a handler so that it gets the validator's output. It stays synchronous if the validator is. */
export function validating<Context>(
  handler: (message: Message, context: Context) => unknown,
  schema: StandardSchemaV1 | undefined
): (message: Message, context: Context) => unknown {
  if (schema === undefined) return handler
  const proceed = (result: StandardSchemaV1.Result<unknown>, message: Message, context: Context): unknown => {
    if (result.issues) {
      const error = validationError(message.type, result.issues)
      rejections.set(message, error)
      throw error
    }
    replaceData(message, result.value)
    return handler(message, context)
  }
  const later = async (result: PromiseLike<unknown>, message: Message, context: Context): Promise<unknown> => {
    const outer = currentRun()
    const settled = (await result) as StandardSchemaV1.Result<unknown>
    return within({ message, outer }, () => proceed(settled, message, context))
  }
  return (message, context) => {
    const result = runValidator(schema, message.data)
    return isThenable(result) ? later(result, message, context) : proceed(result, message, context)
  }
}

/** Whether `error` rejects this message's data. An `ERR_VALIDATION` from a handler's own call does not. */
export function isRejection(error: unknown, message: Message): boolean {
  return error !== undefined && rejections.get(message) === error
}

export function replaceData(message: Message, data: unknown): void {
  if ('carry' in message) (message as WireMessage).carry(data)
  else message.data = data
}

/** The paths are in the message, because `details` does not cross the network. */
export function validationError(subject: string, issues: readonly StandardSchemaV1.Issue[]): MeshError {
  if (issues[0] === STOPPED)
    return new MeshError('ERR_VALIDATION', `Invalid data for "${subject}": ${STOPPED.message}.`)
  // Arktype's issue list is an Array subclass with its own constructor, so it cannot be sliced.
  const listed = Array.from(Iterator.from(issues).take(MAX_ISSUES), (issue) => `${pathOf(issue)} (${ruleOf(issue)})`)
  const more = issues.length > MAX_ISSUES ? ` and ${issues.length - MAX_ISSUES} more` : ''
  return new MeshError('ERR_VALIDATION', `Invalid data for "${subject}" at ${listed.join(', ')}${more}.`)
}

function pathOf({ path = [] }: StandardSchemaV1.Issue): string {
  const steps = Array.from(path, (segment) => {
    const key = typeof segment === 'object' ? segment?.key : segment
    if (typeof key !== 'string') return typeof key === 'number' ? `[${key}]` : '[?]'
    const name = key.slice(0, MAX_TEXT)
    return /^[A-Za-z_]\w*$/.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`
  })
  return `$${steps.join('')}`
}

/** Validators quote the data in `message`, so this reads only the fields that come from the schema. */
function ruleOf(issue: StandardSchemaV1.Issue): string {
  const { expected, code, type, minimum, maximum, format } = issue as unknown as Record<string, unknown>
  // Arktype's description of a union quotes the data as "(was ...)".
  if (typeof expected === 'string' && !expected.includes('(was')) {
    return `expected ${expected.replace(/\s+/g, ' ').slice(0, MAX_TEXT)}`
  }
  const rule = code ?? type
  const bound = minimum ?? maximum ?? format
  if (typeof rule !== 'string') return 'invalid'
  return bound === undefined ? rule : `${rule}: ${bound}`
}
