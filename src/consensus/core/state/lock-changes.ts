/** Works out which lock a query or command concerns, so that only its long polls are woken. */

import { lockOf } from './delivery-log.ts'
import type { Outcome } from './types.ts'
import { type Fields, fieldsOf } from './validation.ts'

/** The lock that a query names. Throws `ERR_MALFORMED`. */
export function lockOfQuery(question: unknown): unknown {
  const { granted, holder } = fieldsOf(question)
  return granted ?? holder
}

/** The lock whose holder the command may have changed, if any. */
export function lockChanged(command: { part: string; body: unknown; outcome: Outcome }): unknown {
  const { part, body, outcome } = command
  if (!outcome.ok) return undefined
  if (part === 'deliveries') return deliveryOf(body as Fields)
  if (part !== 'locks') return undefined
  const { acquire, release, leave, expire } = body as Fields
  // An acquire that is still waiting changes no holder.
  if (acquire !== undefined) return outcome.value === undefined ? undefined : acquire
  return release ?? leave ?? expire
}

/** A step releases its delivery's lock. */
function deliveryOf({ step }: Fields): string | undefined {
  const { delivery } = step as { delivery?: string }
  return delivery === undefined ? undefined : lockOf(delivery)
}
