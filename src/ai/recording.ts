/** Turns a model's stream into a value that a step can store. */

import { AISDKError } from 'ai'
import { propertyOf } from '../../protocols/errors.ts'
import type { StreamPart } from './sdk-types.ts'

type Finish = Extract<StreamPart, { type: 'finish' }>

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
  #finish: Finish | undefined

  /** Returns whether the SDK may have the part now. Throws the error of an error part. */
  add(part: StreamPart): boolean {
    if (part.type === 'error') throw errorOf(part.error)
    if (part.type === 'finish') this.#finish = part
    if (part.type === 'finish') return false
    const isLive = this.passed === this.parts.length && (part.type !== 'tool-call' || part.providerExecuted === true)
    const last = this.parts.at(-1)
    if (isPlainDelta(last) && isPlainDelta(part) && last.type === part.type && last.id === part.id)
      this.parts[this.parts.length - 1] = { ...last, delta: last.delta + part.delta }
    else if (part.type !== 'ping') this.parts.push(part)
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

  get text(): string {
    return this.parts.map((part) => (part.type === 'text-delta' ? part.delta : '')).join('')
  }
}

/** It is transient, like a broken connection. */
export function cutOff(): Error {
  return streamError("The model's response ended before its answer was complete.", { retryable: true })
}

function isPlainDelta(part: StreamPart | undefined): part is Extract<StreamPart, { delta: string }> {
  return part !== undefined && 'delta' in part && part.providerMetadata === undefined
}

/** Providers report most errors within a stream as plain objects, which have the fields that show if they are transient. */
function errorOf(reported: unknown): unknown {
  if (reported instanceof Error) return reported
  const source = propertyOf(reported, 'error') ?? reported
  const [message, type, code, statusCode, isRetryable, data = reported] = [
    'message',
    'type',
    'code',
    'statusCode',
    'isRetryable',
    'data'
  ].map((key) => propertyOf(source, key))
  const text = typeof message === 'string' ? message : String(JSON.stringify(reported))
  return streamError(text, { type, code, statusCode, isRetryable, data })
}

/** Passes for the SDK's `StreamProviderError`, which its first releases do not export. */
function streamError(message: string, fields: object): Error {
  const name = 'AI_StreamProviderError'
  return Object.assign(new AISDKError({ name, message }), fields, { [Symbol.for(`vercel.ai.error.${name}`)]: true })
}
