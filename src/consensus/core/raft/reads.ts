/** The leader's queue of ReadIndex requests and heartbeat rounds. */

/** A read that may be served from the state machine once `index` is applied (thesis 6.4). */
export interface ReadState {
  /** An ID chosen by the driver. */
  readonly context: number
  readonly index: number
}

interface Waiting extends ReadState {
  readonly round: number
}

/** Holds each read until a quorum confirms that no newer leader exists. */
export class ReadIndexQueue {
  /** The latest round of heartbeats. */
  round = 0
  /** The current round has been sent. A new read needs another, since replies to this one may predate it. */
  #roundSent = true
  readonly #waiting: Waiting[] = []
  /** Reads that arrived before the first commit of the term. */
  #early: number[] = []
  confirmed: ReadState[] = []
  abandoned: number[] = []

  /** Whether a new read needs a new heartbeat round. */
  get needsRound(): boolean {
    return this.#roundSent
  }

  begin(): void {
    this.round++
    this.#roundSent = false
  }

  /** Marks the current round as sent. */
  sealRound(): void {
    this.#roundSent = true
  }

  tooEarly(context: number): void {
    this.#early.push(context)
  }

  takeEarly(): number[] {
    const early = this.#early
    this.#early = []
    return early
  }

  wait(context: number, index: number): void {
    this.#waiting.push({ context, index, round: this.round })
  }

  /** Records that a quorum has answered `round`. */
  answered(round: number): void {
    while (this.#waiting.length > 0 && this.#waiting[0]!.round <= round) {
      const { context, index } = this.#waiting.shift()!
      this.confirmed.push({ context, index })
    }
  }

  /** Abandons all pending reads after a role change. */
  abandon(): void {
    for (const { context } of this.#waiting) this.abandoned.push(context)
    this.abandoned.push(...this.#early)
    this.#waiting.length = 0
    this.#early = []
    this.#roundSent = true
  }
}
