/** Queue limits, and high and low watermarks for backpressure. */

export interface QueueLimits {
  /** The length at which the source should be slowed. Default 1,000. */
  highWatermark: number
  /** The length at which the source resumes. Default 250, low enough to avoid toggling on each message. */
  lowWatermark: number
  /** Default 2,000 messages and 2²⁴ bytes. */
  maxQueue: { messages: number; bytes: number }
}

export const DEFAULT_QUEUE_LIMITS: QueueLimits = {
  highWatermark: 1_000,
  lowWatermark: 250,
  maxQueue: { messages: 2_000, bytes: 2 ** 24 }
}

/**
 * Tracks a queue's size with hysteresis. `pressed` becomes true when messages or bytes reach the high watermark, and
 * false when both are at the low one. The byte watermarks are proportional to the message watermarks.
 */
export class Watermarks {
  readonly #limits: QueueLimits
  readonly #highBytes: number
  readonly #lowBytes: number
  messages = 0
  bytes = 0
  pressed = false

  constructor(limits: QueueLimits) {
    this.#limits = limits
    const { highWatermark, lowWatermark, maxQueue } = limits
    this.#highBytes = (maxQueue.bytes * highWatermark) / maxQueue.messages
    this.#lowBytes = (maxQueue.bytes * lowWatermark) / maxQueue.messages
  }

  /** Whether one more item fits. Any item fits an empty queue. */
  fits(bytes: number): boolean {
    const { maxQueue } = this.#limits
    return this.messages === 0 || (this.messages < maxQueue.messages && this.bytes + bytes <= maxQueue.bytes)
  }

  add(bytes: number, messages = 1): void {
    this.messages += messages
    this.bytes += bytes
    if (this.messages >= this.#limits.highWatermark || this.bytes >= this.#highBytes) this.pressed = true
  }

  remove(bytes: number): void {
    this.messages--
    this.bytes -= bytes
    if (this.pressed && this.messages <= this.#limits.lowWatermark && this.bytes <= this.#lowBytes) this.pressed = false
  }

  /** Resumes the source anywhere below the high watermark, for a queue that cannot reach the low one. */
  relax(): void {
    this.pressed &&= this.messages >= this.#limits.highWatermark || this.bytes >= this.#highBytes
  }

  clear(): void {
    this.messages = this.bytes = 0
    this.pressed = false
  }
}
