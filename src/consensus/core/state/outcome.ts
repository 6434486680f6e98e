import { pack, unpack } from '../../../../protocols/envelope/messagepack.ts'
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

/** UTF-16 units of a message that are kept: what is in every replica's memory should not be as long as a command. */
const MAX_MESSAGE = 1_024

/** Never throws, whatever was thrown. */
export function failure(error: unknown): Outcome {
  const { code, message } = toRemoteShape(error)
  return { ok: false, code: code.toWellFormed(), message: message.slice(0, MAX_MESSAGE).toWellFormed() }
}

/**
 * An outcome as a session keeps it: of a value that has parts its bytes, so that nobody changes it, and a snapshot can hold
 * it however deep it nests.
 */
export type StoredOutcome = Outcome | Uint8Array

/** Throws `ERR_UNREPRESENTABLE` where no client could be told it. */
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

/** As data: bytes for bytes, a pair for a failure, and any other value is itself. */
export function outcomeToData(kept: StoredOutcome): unknown {
  if (kept instanceof Uint8Array) return kept
  return kept.ok ? kept.value : [kept.code, kept.message]
}

export function outcomeFromData(data: unknown): StoredOutcome {
  if (data instanceof Uint8Array) return data
  if (!Array.isArray(data)) return success(data)
  const [code, message] = data
  if (typeof code !== 'string' || typeof message !== 'string') throw malformed('no outcome')
  return { ok: false, code, message }
}
