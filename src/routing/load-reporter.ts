import type { Clock, Timer } from '../base/ports.ts'
import type { Membership } from '../membership/types.ts'

/** ms between two looks at the load, and how far it must have moved to be told again. Guesses: load is for the long run. */
const INTERVAL = 2_000
const STEP = 0.1
/**
 * ms between two looks for each member. All hear what each tells, and nodes on one busy machine have news all at once: so a mesh hears ten
 * such things a second at most, however large it is.
 */
const EACH = 100

/** Tells the mesh which share of its time this node works, 0 to 1, so that work goes where there is room. */
export class LoadReporter {
  readonly #membership: Membership
  readonly #clock: Clock
  readonly #busy: () => number
  readonly #random: () => number
  #told = 0
  #timer: Timer | undefined

  constructor(membership: Membership, clock: Clock, busy: () => number, random: () => number) {
    this.#membership = membership
    this.#clock = clock
    this.#busy = busy
    this.#random = random
  }

  start(): void {
    const since = this.#clock.monotonic()
    const before = this.#busy()
    const members = [...this.#membership.members()].length
    const interval = Math.max(INTERVAL, EACH * members) * (0.75 + 0.5 * this.#random())
    this.#timer = this.#clock.after(interval, () => {
      const share = (this.#busy() - before) / (this.#clock.monotonic() - since)
      const load = Math.round(Math.min(1, share) * 100) / 100
      if (Math.abs(load - this.#told) >= STEP) {
        this.#told = load
        this.#membership.set('load', load)
      }
      this.start()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }
}
