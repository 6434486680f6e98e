/** Carries the protocol error with which a remote agent refused a message, so that a gateway can repeat it. */

import * as errors from '@a2a-js/sdk/errors'
import { propertyOf } from '../../../protocols/errors.ts'
import { isJsonObject } from '../json-values.ts'

export interface Refusal {
  /** The SDK's name of the error, such as `ContentTypeNotSupportedError`. */
  readonly name: string
  readonly message: string
  /** The JSON-RPC code and data. */
  readonly code?: number | undefined
  readonly data?: unknown
  /** The metadata of the error's `ErrorInfo`. */
  readonly metadata?: Record<string, string> | undefined
}

const CLASSES = new Map(
  Object.entries({
    ContentTypeNotSupportedError: errors.ContentTypeNotSupportedError,
    ExtensionSupportRequiredError: errors.ExtensionSupportRequiredError,
    InvalidAgentResponseError: errors.InvalidAgentResponseError,
    RequestMalformedError: errors.RequestMalformedError,
    TaskNotFoundError: errors.TaskNotFoundError,
    UnsupportedOperationError: errors.UnsupportedOperationError
  })
)

/** The SDK reports an error in an event stream as the cause of another. Undefined unless it is an A2A error. */
export function refusalOf(thrown: unknown): Refusal | undefined {
  const error = [thrown, propertyOf(thrown, 'cause')].find((each) => each instanceof errors.A2AError)
  if (error === undefined) return undefined
  const { name, message, metadata } = error
  if (!errors.isJsonRpcError(error)) return { name, message, ...(metadata && { metadata }) }
  return { name, message, code: error.envelopeCode, ...(error.data !== undefined && { data: error.data }) }
}

/** The refusal in the details of a mesh error. */
export function refusalIn(error: unknown): Refusal | undefined {
  const refusal = propertyOf(propertyOf(propertyOf(error, 'details'), 'a2a'), 'error')
  const isValid = isJsonObject(refusal) && typeof refusal.name === 'string' && typeof refusal.message === 'string'
  return isValid ? (refusal as unknown as Refusal) : undefined
}

/** Whether the refusal of an answer means that its task can take no other. */
export function endsTask({ name }: Refusal): boolean {
  return name === 'TaskNotFoundError' || name === 'UnsupportedOperationError'
}

export function errorOf({ name, message, data, metadata }: Refusal): Error {
  const info = Array.isArray(data)
    ? data.find((each) => propertyOf(each, '@type') === errors.ERROR_INFO_TYPE)
    : undefined
  return new (CLASSES.get(name) ?? errors.A2AError)({ message, metadata: metadata ?? info?.metadata })
}
