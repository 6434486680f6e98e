/** Feature negotiation and slot reservations of the jobs extension. */

import * as f from '../envelope/control/fields.ts'
import type { Hello } from '../framing/messages.ts'

/** The entry of `Hello.features` that announces this extension. */
export const JOBS_FEATURE = 'jobs'

/** The `routing.instance` of a reservation. No agent has it, so a node without the extension runs no handler. */
export const RESERVATION_INSTANCE = '$reserve'

/** The most slots that one reservation asks for. */
export const MAX_SLOTS = 1_024

const slots = f.integer(1, MAX_SLOTS)

const RESERVATION = f.map({
  /** How many jobs the sender has for this worker. */
  jobs: slots,
  /** How long the oldest of them has waited, in ms. */
  age: f.number(0)
})

/** A sender's request for handler slots. */
export type Reservation = Readonly<f.Infer<typeof RESERVATION>>

export function supportsJobs(hello: Hello | undefined): boolean {
  return Array.isArray(hello?.features) && hello.features.includes(JOBS_FEATURE)
}

/** Validates the data of a reservation. Throws `ERR_MALFORMED`. */
export function parseReservation(data: unknown): Reservation {
  return f.parse(RESERVATION, data, 'reservation')
}

/** Validates a slot count. Throws `ERR_MALFORMED`. */
export function parseSlots(value: unknown): number {
  return f.parse(slots, value, 'slot count')
}
