/** Feature negotiation and slot reservations of the jobs extension. */

import { MeshError } from '../errors.ts'
import type { Hello } from '../framing/messages.ts'

/** The entry of `Hello.features` that announces this extension. */
export const JOBS_FEATURE = 'jobs'

/** The `routing.instance` of a reservation. No agent has it, so a node without the extension runs no handler. */
export const RESERVATION_INSTANCE = '$reserve'

/** The most slots that one reservation asks for. */
export const MAX_SLOTS = 1_024

/** A sender's request for handler slots. */
export interface Reservation {
  /** How many jobs the sender has for this worker. */
  readonly jobs: number
  /** How long the oldest of them has waited, in ms. */
  readonly age: number
}

export function supportsJobs(hello: Hello | undefined): boolean {
  return Array.isArray(hello?.features) && hello.features.includes(JOBS_FEATURE)
}

/** Validates the data of a reservation. Throws `ERR_MALFORMED`. */
export function parseReservation(data: unknown): Reservation {
  const { jobs, age } = (data ?? {}) as Record<string, unknown>
  if (typeof age !== 'number' || !Number.isFinite(age) || age < 0) {
    throw new MeshError('ERR_MALFORMED', 'The age of a reservation must be a number that is not negative.')
  }
  return { jobs: parseSlots(jobs), age }
}

/** Validates a slot count. Throws `ERR_MALFORMED`. */
export function parseSlots(value: unknown): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= MAX_SLOTS) return value
  throw new MeshError('ERR_MALFORMED', `A slot count must be an integer from 1 to ${MAX_SLOTS}.`)
}
