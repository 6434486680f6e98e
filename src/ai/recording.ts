/** Turns a model's stream into a value that a step can store. */

import { AISDKError } from 'ai'
import { fieldAt } from '../../protocols/error-fields.ts'
import { propertyOf } from '../../protocols/errors.ts'
import { appendPart } from './deltas.ts'
import type { StreamPart } from './sdk-types.ts'

type Finish = Extract<StreamPart, { type: 'finish' }>

/** The SDK gives an event with exactly such a message this status. */
const STATUS_BY_MESSAGE: ReadonlyMap<string, number> = new Map([
  ['internal server error', 500],
  ...['overloaded', 'overloaded error', 'model overloaded', 'service unavailable'].map((text) => [text, 503] as const)
])

/**
 * Collects the parts of a stream, and joins its deltas. The SDK may have the first parts while they arrive. It gets
 * those that make it act, from the first tool call or the finish on, only once they are stored.
 */
export class Recording {
  readonly parts: StreamPart[] = []
  /** How many of `parts` the SDK has had. */
  passed = 0
  /** The SDK has had content, which a retry within this attempt would repeat. */
  hasOutput = false
  /** The provider has sent an error event. */
  isRejected = false
  #finish: Finish | undefined

  /** Returns whether the SDK may have the part now. Throws the error of an error part. */
  add(part: StreamPart): boolean {
    this.isRejected = part.type === 'error'
    if (part.type === 'error') throw errorOf(part.error)
    if (part.type === 'finish') this.#finish = part
    if (part.type === 'finish') return false
    const isLive = this.passed === this.parts.length && (part.type !== 'tool-call' || part.providerExecuted === true)
    if (part.type !== 'ping') appendPart(this.parts, part)
    if (isLive) this.passed = this.parts.length
    this.hasOutput ||= isLive && !['stream-start', 'response-metadata', 'ping', 'raw'].includes(part.type)
    return isLive
  }

  /** Call at the end of the stream. If it was cut off, older providers send no finish, or one without reason and usage. */
  finish(): Finish {
    if (this.#finish === undefined) throw cutOff()
    const { finishReason, usage } = this.#finish
    if (finishReason.unified === 'other' && !finishReason.raw && !usage.outputTokens.total) throw cutOff()
    return this.#finish
  }

  /** Whether the model has produced something, for which its provider charges. */
  get isServed(): boolean {
    return this.parts.some((part) => ('delta' in part ? part.delta !== '' : /^(tool-|file)/.test(part.type)))
  }

  get text(): string {
    return this.parts.map((part) => (part.type === 'text-delta' ? part.delta : '')).join('')
  }
}

/** It is transient, like a broken connection. */
export function cutOff(): Error {
  return streamError("The model's response ended before its answer was complete.", { retryable: true })
}

/**
 * Providers report most errors within a stream as plain objects. The SDK judges those only behind the step, and does not
 * export that function, so this comes to the same verdict. A test compares the two.
 */
function errorOf(reported: unknown): unknown {
  if (reported instanceof Error) return reported
  const source = [fieldAt(reported, 'response.error'), fieldAt(reported, 'error'), reported].find(
    (one) => typeof one === 'object' && one !== null
  )
  const fields = (...keys: string[]): unknown[] =>
    keys.flatMap((key) => [propertyOf(source, key), propertyOf(reported, key)]).filter((field) => field !== undefined)
  const [message] = fields('message')
  const text = typeof message === 'string' ? message : String(JSON.stringify(reported))
  const known = STATUS_BY_MESSAGE.get(text.trim().toLowerCase())
  const status = fields('statusCode', 'status_code', 'status', 'code').find(
    (field) => typeof field !== 'object' && /^[45]\d\d$/.test(String(field))
  )
  const statusCode = status === undefined ? known : Number(status)
  const isRetryable =
    fields('isRetryable', 'is_retryable').find((field) => typeof field === 'boolean') ??
    (known !== undefined || [408, 409, 429].includes(statusCode!) || statusCode! >= 500)
  const [[type], [code], [data = reported]] = [fields('type'), fields('code'), fields('data')]
  return streamError(text, { type, code, statusCode, isRetryable, data })
}

/** Passes for the SDK's `StreamProviderError`, which its first releases do not export. */
function streamError(message: string, fields: object): Error {
  const name = 'AI_StreamProviderError'
  return Object.assign(new AISDKError({ name, message }), fields, { [Symbol.for(`vercel.ai.error.${name}`)]: true })
}
