/** Carries the `details` of a handler's error to its caller, as JSON text with tagged forms. */

import { parse, toText } from './envelope/json/json.ts'
import { MeshError, RemoteError, type RemoteErrorShape, toRemoteShape } from './errors.ts'

/** With the error's other fields, this fits the smallest configurable frame. */
const MAX_DETAILS_BYTES = 32_768

/**
 * Like `toRemoteShape`, with the details that were meant for the caller: those of a `MeshError` of the class
 * `HandlerError`, and those of a `RemoteError`. Other errors may have local objects or credentials in theirs.
 */
export function toAnswerShape(error: unknown): RemoteErrorShape {
  const shape = toRemoteShape(error)
  const details = detailsOf(error)
  return details === undefined ? shape : { ...shape, detailsJson: encodeDetails(details) }
}

/** Never throws, although `instanceof` does for a revoked proxy. */
function detailsOf(error: unknown): unknown {
  try {
    const isAnswer = error instanceof RemoteError || (error instanceof MeshError && error.name === 'HandlerError')
    return isAnswer ? error.details : undefined
  } catch {
    return undefined
  }
}

export function fromAnswerShape(shape: RemoteErrorShape): RemoteError {
  return new RemoteError(shape, decodeDetails(shape.detailsJson))
}

export function isDetailsJson(value: unknown): value is string {
  return typeof value === 'string' && Buffer.byteLength(value) <= MAX_DETAILS_BYTES
}

/** Invalid details are ignored, so that the error itself still arrives. */
export function decodeDetails(json: string | undefined): Record<string, unknown> | undefined {
  if (!json?.startsWith('{')) return undefined
  try {
    return parse(Buffer.from(json)) as Record<string, unknown>
  } catch {
    return undefined
  }
}

/** Details that cannot be sent are replaced by the reason, because encoding an error must never fail. */
function encodeDetails(details: unknown): string {
  try {
    const json = toText(details)
    return isDetailsJson(json) ? json : toText({ omitted: `The details exceed ${MAX_DETAILS_BYTES} bytes.` })
  } catch {
    return toText({ omitted: 'The details contain a value that a message cannot carry.' })
  }
}
