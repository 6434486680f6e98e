/** Slows down the timers of a node that has been overloaded for a while. */

/** The average covers about this many ticks, so that one burst of work or one pause hardly counts. */
const AVERAGED_TICKS = 40
/** The share of time that late ticks may take without effect, and the share from which the effect is greatest. */
const TOLERATED_SHARE = 0.2
const SATURATED_SHARE = 0.5
const MAX_SLOWDOWN = 0.75

/**
 * Local health, as in Lifeguard (Dadgar, Phillips and Currey, 2018). If this node is overloaded, its peers often are
 * too. In a sparse overlay every false suspicion reaches all nodes, which adds to the load and causes further ones.
 */
export class LocalHealth {
  readonly #tickInterval: number
  #lateShare = 0

  constructor(tickInterval: number) {
    this.#tickInterval = tickInterval
  }

  /** Records a tick that was `lag` ms late. Returns the share of the wait for it that timeouts should not count. */
  slowdown(lag: number, sparse: boolean): number {
    this.#lateShare += (lag / (lag + this.#tickInterval) - this.#lateShare) / AVERAGED_TICKS
    const strain = (this.#lateShare - TOLERATED_SHARE) / (SATURATED_SHARE - TOLERATED_SHARE)
    return sparse ? Math.min(1, Math.max(0, strain)) * MAX_SLOWDOWN : 0
  }
}
