/** Holds the notifications, progress and children of a job against a contract. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Message } from '../../protocols/envelope/message/message.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import type { NotificationCheck } from '../messaging/step.ts'
import { type CompiledContract, compile } from './define.ts'
import { runValidator } from './run-validator.ts'
import type { AgentContract, JobValueEvent } from './types.ts'
import { validationError } from './validate.ts'

/**
 * Resolves with the validator's output, or reports the problem and resolves with undefined. A validator that throws has
 * rejected the value, because a transform such as `JSON.parse` would otherwise let bad input fail the job.
 */
export async function validOutput(
  schema: StandardSchemaV1,
  data: unknown,
  subject: string,
  report: (message: string) => void
): Promise<{ readonly value: unknown } | undefined> {
  try {
    const result = await runValidator(schema, data)
    if (!result.issues) return result
    report(validationError(subject, result.issues).message)
  } catch {
    // The error's message may quote the data.
    report(`Invalid data for "${subject}": its validator threw.`)
  }
  return undefined
}

/** A name that the operation does not declare is not checked, so that a library can wait for its own notifications. */
export function notificationCheck(
  { description, jobs }: CompiledContract,
  { type, id }: Message,
  emit: (event: JobValueEvent) => void
): NotificationCheck | undefined {
  const schemas = jobs.get(type)?.notifications
  if (schemas === undefined) return undefined
  return async (name, data) => {
    if (!Object.hasOwn(schemas, name)) return { value: data }
    const report = (message: string): void =>
      emit({ kind: 'invalid-notification', agent: description.name, id, name, message })
    return validOutput(schemas[name]!, data, name, report)
  }
}

/** The agent and message type of a call of `ctx.child()`. Throws `ERR_CONFIG`. */
export function childTarget(
  target: string | AgentContract,
  given: string | undefined
): { agent: string; type: string | undefined } {
  if (typeof target === 'string') return { agent: target, type: given }
  if (!(target?.requests ?? target?.streams ?? target?.messages))
    throw invalidOption('agent', "a name or a contract, as in ctx.child('read-1', 'reader', data)")
  const { name, operations } = compile(target).description
  const types = operations.map(({ type }) => type)
  const type = given ?? (types.length === 1 ? types[0] : undefined)
  if (type === undefined || !types.includes(type))
    throw invalidOption('type', `an operation of the contract "${name}": ${oneOf(types)}`)
  return { agent: name, type }
}

export function oneOf(names: readonly string[]): string {
  return `one of ${names.map((name) => `"${name}"`).join(', ')}`
}
