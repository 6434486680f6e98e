/** Go-back-N send buffer for at-least-once publications to one peer. */

/** A numbered batch, with the lowest number that the publisher still retains. */
export interface Numbered {
  /** Starts at 1 and is contiguous within a publisher, epoch and stream. */
  number: number
  lowest: number
  /** 0 if no acknowledgement is requested. */
  token: number
  /** Earlier batches cover the publisher's log up to this sequence number. This batch extends that to `last`. */
  before: number
  last: number
  numbers: Uint8Array
  interest: number
  batch: Uint8Array
}

/** The log sequence numbers of a batch. */
export type Span = Pick<Numbered, 'before' | 'last' | 'numbers'>

export interface RetentionLimits {
  /** Unconsumed bytes per receiver at which the publisher waits. */
  window: number
  /** Limits for an unreachable receiver. Beyond them the oldest batches are dropped. */
  history: { packets: number; bytes: number }
}

interface Retained {
  token: number
  span: Span
  interest: number
  batch: Uint8Array
  /** The causal sequence number of the first causally ordered message, or 0. */
  causalNumber: number
}

const NO_BYTES = new Uint8Array(0)
const EMPTY_SPAN: Span = { before: 0, last: 0, numbers: NO_BYTES }

/**
 * Retains batches until the receiver has consumed them. The receiver reports two cumulative numbers: `received`, and
 * `taken`, which it holds back while a subscription is slow.
 *
 * Invariants: `#batches` is contiguous from `#lowest`; `#lowest` ≤ `#next` ≤ `#lowest + #batches.length`; `#flight`
 * is the size of the batches in `[#lowest, #next)`.
 */
export class RetainedStream {
  readonly #limits: RetentionLimits
  readonly #batches: Retained[] = []
  #lowest = 1
  /** The next batch number to send. */
  #next = 1
  #received = 0
  #bytes = 0
  #flight = 0
  /** The latest batch that was forced past the window, or 0. */
  #overdraft = 0
  /** The receiver is unreachable. Nothing is sent, and publishers do not wait for it. */
  away = false
  /** Unconsumed bytes at which the publisher waits. It starts at `limits.window`. */
  window: number

  constructor(limits: RetentionLimits) {
    this.#limits = limits
    this.window = limits.window
  }

  /** The size of the unconsumed batches. */
  get bytes(): number {
    return this.#bytes
  }

  /** Whether publishers must wait. */
  get full(): boolean {
    return this.isFullWith(0)
  }

  /** Like `full`, with bytes that are about to be pushed. */
  isFullWith(bytes: number): boolean {
    return !this.away && (this.#bytes + bytes >= this.window || this.#lowest <= this.#overdraft)
  }

  /** Whether a few more batches would displace older ones while the receiver is away. */
  get isNearlyDropping(): boolean {
    const { packets, bytes } = this.#limits.history
    return this.#batches.length >= 0.75 * packets || this.#bytes >= 0.75 * bytes
  }

  /** Whether even forced batches must wait, because the receiver has not confirmed a window of earlier ones. */
  get congested(): boolean {
    if (this.away || this.#bytes < 2 * this.window) return false
    return this.unconfirmedBatches().reduce((sum, { batch }) => sum + batch.length, 0) >= this.window
  }

  /**
   * Lets the latest batch through a full window: the earlier ones count as taken once they are received. The stream
   * stays full for other publications until the receiver has really taken it.
   */
  overdraw(): void {
    if (!this.full) return
    this.#overdraft = this.#lowest + this.#batches.length - 1
    this.acknowledge(this.#received, 0)
  }

  /** The number of batches that a reachable receiver has yet to confirm. */
  get unconfirmed(): number {
    return this.away ? 0 : Math.min(this.#batches.length, this.#lowest + this.#batches.length - 1 - this.#received)
  }

  /** Whether any batch is unconsumed. */
  get pending(): boolean {
    return this.#batches.length > 0
  }

  /** `causalNumber` is the batch's first causal sequence number, or 0. Non-zero values never decrease. */
  push(batch: Uint8Array, token: number, causalNumber = 0, span: Span = EMPTY_SPAN, interest = 0): void {
    this.#batches.push({ token, batch, causalNumber, span, interest })
    this.#bytes += batch.length
    if (this.away) this.#bound()
  }

  /** The lowest causal sequence number not yet received, or Infinity. */
  get unreceived(): number {
    for (let i = Math.max(0, this.#received + 1 - this.#lowest); i < this.#batches.length; i++) {
      const { causalNumber } = this.#batches[i]!
      if (causalNumber > 0) return causalNumber
    }
    return Number.POSITIVE_INFINITY
  }

  /** The batches that the receiver has not confirmed. */
  unconfirmedBatches(): (Span & { batch: Uint8Array })[] {
    const first = Math.max(0, this.#received + 1 - this.#lowest)
    return this.#batches.slice(first).map(({ span, batch }) => ({ ...span, batch }))
  }

  /** Whether the receiver has yet to confirm the batch with that token. */
  isSending(token: number): boolean {
    return this.#batches.some((batch, i) => batch.token === token && this.#lowest + i > this.#received)
  }

  /** The last batch that was sent and that the receiver has not confirmed, or 0. */
  get lastInFlight(): number {
    return this.#next > Math.max(this.#lowest, this.#received + 1) ? this.#next - 1 : 0
  }

  /** Drops every batch. The receiver sees a gap, and fills it from the log. */
  clear(): void {
    while (this.pending) this.#drop()
  }

  #bound(): void {
    const { packets, bytes } = this.#limits.history
    while (this.#batches.length > packets || (this.#bytes > bytes && this.#batches.length > 1)) this.#drop()
  }

  #drop(): void {
    const { length } = this.#batches.shift()!.batch
    this.#bytes -= length
    if (this.#next > this.#lowest) this.#flight -= length
    else this.#next++
    this.#lowest++
  }

  /** Returns the next batch if the window allows it. Call `sent` to advance. */
  peek(): Numbered | undefined {
    const retained = this.#batches[this.#next - this.#lowest]
    if (retained === undefined || this.away || this.#flight >= this.window) return undefined
    const { token, span, interest, batch } = retained
    const { before, last, numbers } = span
    return { number: this.#next, lowest: this.#lowest, token, before, last, numbers, interest, batch }
  }

  sent(): void {
    this.#flight += this.#batches[this.#next - this.#lowest]!.batch.length
    this.#next++
  }

  /** Returns whether the receiver made progress. */
  acknowledge(received: number, taken: number): boolean {
    const end = this.#lowest + this.#batches.length
    const before = this.#received + this.#lowest
    // The value may decrease, because the receiver may have evicted the stream.
    this.#received = Math.min(received, end - 1)
    const done = Math.max(taken, Math.min(this.#received, this.#overdraft - 1))
    while (this.#lowest <= done && this.#batches.length > 0) this.#drop()
    return this.#received + this.#lowest > before
  }

  /** Schedules unreceived batches for retransmission after their link has closed or the receiver has dropped them. */
  rewind(): void {
    while (this.#next > this.#lowest && this.#next > this.#received + 1) {
      this.#next--
      this.#flight -= this.#batches[this.#next - this.#lowest]!.batch.length
    }
  }

  /**
   * Builds an empty batch with an already consumed number. The receiver learns of any gap and replies with its
   * position. `end` is the last log sequence number pushed, and `known` the peer's latest announcement number.
   */
  probe(end = 0, known = 0): Numbered {
    const { span, interest } = this.#batches[0] ?? { span: { before: end }, interest: known }
    const { before } = span
    const position = { before, last: before, numbers: NO_BYTES, interest }
    return { number: this.#lowest - 1, lowest: this.#lowest, token: 0, ...position, batch: NO_BYTES }
  }
}
