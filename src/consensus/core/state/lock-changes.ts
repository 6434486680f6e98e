import { lockOf } from './delivery-log.ts'
import type { Outcome } from './types.ts'
import { type Fields, fieldsOf } from './validation.ts'

/** The lock that a question to `Locks` is about. Throws `ERR_MALFORMED`. */
export function lockAsked(question: unknown): unknown {
  const { granted, holder } = fieldsOf(question)
  return granted ?? holder
}

/** The lock that somebody else may hold after a command than before; undefined where that is none. */
export function lockChanged(command: { part: string; body: unknown; outcome: Outcome }): unknown {
  const { part, body, outcome } = command
  if (!outcome.ok) return undefined
  if (part === 'deliveries') return deliveryOf(body as Fields)
  if (part !== 'locks') return undefined
  const { acquire, release, leave, expire } = body as Fields
  // Whoever still waits has only said so.
  if (acquire !== undefined) return outcome.value === undefined ? undefined : acquire
  return release ?? leave ?? expire
}

/** A step lets go of the lock of its delivery. */
function deliveryOf({ step }: Fields): string | undefined {
  const { delivery } = step as { delivery?: string }
  return delivery === undefined ? undefined : lockOf(delivery)
}
