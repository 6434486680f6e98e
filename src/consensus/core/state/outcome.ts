/** Command outcomes, and how client sessions store them for deduplication. */

import { pack, unpack } from '../../../../protocols/envelope/messagepack/messagepack.ts'
import { toRemoteShape } from '../../../../protocols/errors.ts'
import type { Outcome } from './types.ts'
import { malformed } from './validation.ts'

const NOTHING: Outcome = { ok: true, value: undefined }
const TRUE: Outcome = { ok: true, value: true }
const FALSE: Outcome = { ok: true, value: false }

export function success(value: unknown): Outcome {
  if (value === undefined) return NOTHING
  if (value === true) return TRUE
  return value === false ? FALSE : { ok: true, value }
}

/** In UTF-16 code units. Every replica keeps the message in memory. */
const MAX_MESSAGE_LENGTH = 1_024

/** Accepts any thrown value and never throws. */
export function failure(error: unknown): Outcome {
  const { code, message } = toRemoteShape(error)
  return { ok: false, code: code.toWellFormed(), message: message.slice(0, MAX_MESSAGE_LENGTH).toWellFormed() }
}

/** Structured values are stored encoded, so they are immutable and fit in a snapshot at any nesting depth. */
export type StoredOutcome = Outcome | Uint8Array

/** Throws `ERR_UNREPRESENTABLE` if the value cannot be encoded. */
export function storeOutcome(outcome: Outcome): StoredOutcome {
  if (!outcome.ok) return outcome
  switch (typeof outcome.value) {
    case 'undefined':
    case 'boolean':
    case 'number':
      return outcome
    case 'string':
      return outcome.value.isWellFormed() ? outcome : packOwned(outcome.value)
    default:
      return packOwned(outcome.value)
  }
}

/** An idle session keeps its outcomes indefinitely, so they must not be views of the encoder's shared buffer. */
function packOwned(value: unknown): Uint8Array {
  return new Uint8Array(pack(value))
}

export function restoreOutcome(kept: StoredOutcome): Outcome {
  return kept instanceof Uint8Array ? { ok: true, value: unpack(kept) } : kept
}

/** Snapshot form: encoded bytes, a primitive value, or `[code, message]` for a failure. */
export function outcomeToData(kept: StoredOutcome): unknown {
  if (kept instanceof Uint8Array) return kept
  return kept.ok ? kept.value : [kept.code, kept.message]
}

export function outcomeFromData(data: unknown): StoredOutcome {
  if (data instanceof Uint8Array) return data
  if (!Array.isArray(data)) return success(data)
  const [code, message] = data
  if (typeof code !== 'string' || typeof message !== 'string') throw malformed('invalid stored outcome')
  return { ok: false, code, message }
}
