/** Slot reservations, with which a sender asks a busy worker for capacity. */

import * as f from '../envelope/control/fields.ts'

/** The `routing.instance` of a reservation. No agent has it. */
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

/** Validates the data of a reservation. Throws `ERR_MALFORMED`. */
export function parseReservation(data: unknown): Reservation {
  return f.parse(RESERVATION, data, 'reservation')
}

/** Validates a slot count. Throws `ERR_MALFORMED`. */
export function parseSlots(value: unknown): number {
  return f.parse(slots, value, 'slot count')
}
