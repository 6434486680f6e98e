/** The assumed limit of the difference between two clocks' rates. NTP slews each clock by at most half of this. */
const MAX_DRIFT = 0.001
/** Readings are whole ms. */
const ROUNDING_MS = 1

/**
 * Bounds on the local monotonic time of a moment that is given by a peer's clock. The peer reads its clock between a
 * query and the answer (Cristian, "Probabilistic Clock Synchronization", 1989).
 */
export class MomentBounds {
  readonly #moment: number
  earliest: number = Number.NEGATIVE_INFINITY
  latest: number = Number.POSITIVE_INFINITY
  samples = 0

  constructor(moment: number) {
    this.#moment = moment
  }

  add(askedAt: number, reading: number, answeredAt: number): void {
    const age = reading - this.#moment
    const error = Math.abs(age) * MAX_DRIFT + ROUNDING_MS
    this.earliest = Math.max(this.earliest, askedAt - age - error)
    this.latest = Math.min(this.latest, answeredAt - age + error)
    this.samples++
  }
}
