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
  /** The send times of the unconfirmed rounds, starting with `#firstRound`. */
  readonly #sentAt: number[] = []
  #firstRound = 1
  /** The send time of the latest confirmed round, in monotonic ms. */
  #answered = Number.NEGATIVE_INFINITY
  readonly #waiting: Waiting[] = []
  /** Reads that arrived before the first commit of the term. */
  #early: number[] = []
  confirmed: ReadState[] = []
  abandoned: number[] = []

  /** Whether a new read needs a new heartbeat round. */
  get needsRound(): boolean {
    return this.#roundSent
  }

  begin(now: number): void {
    this.round++
    this.#sentAt.push(now)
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

  confirm(context: number, index: number): void {
    this.confirmed.push({ context, index })
  }

  /** Records that a quorum has answered `round`. */
  answered(round: number): void {
    while (this.#firstRound <= round && this.#sentAt.length > 0) {
      this.#answered = this.#sentAt.shift()!
      this.#firstRound++
    }
    while (this.#waiting.length > 0 && this.#waiting[0]!.round <= round) {
      const { context, index } = this.#waiting.shift()!
      this.confirm(context, index)
    }
  }

  /** Whether the read lease is still valid (thesis 6.4.1). */
  holdsLease(now: number, lease: number): boolean {
    return now < this.#answered + lease
  }

  /** Abandons all pending reads after a role change. */
  abandon(): void {
    for (const { context } of this.#waiting) this.abandoned.push(context)
    this.abandoned.push(...this.#early)
    this.#waiting.length = 0
    this.#early = []
    this.#sentAt.length = 0
    this.#firstRound = this.round + 1
    this.#answered = Number.NEGATIVE_INFINITY
    this.#roundSent = true
  }
}
