/** The `entries` frames on one link that the subscriber has yet to release to its subscriptions. */

interface Frame {
  readonly serial: number
  readonly bytes: number
  /** Its first causal sequence number, or 0. */
  readonly causalNumber: number
}

/** Frames are never sent again, so only their sizes and causal numbers are kept. */
export class FramesInFlight {
  #frames: Frame[] = []
  #serial = 0
  #received = 0
  #bytes = 0

  get nextSerial(): number {
    return this.#serial + 1
  }

  get isEmpty(): boolean {
    return this.#frames.length === 0
  }

  /** The size of the frames, if causal order holds some of them back at the subscriber. Otherwise 0. */
  get heldBytes(): number {
    return this.#frames.length > 0 && this.#frames[0]!.serial <= this.#received ? this.#bytes : 0
  }

  /** Whether a causally ordered publication is among them. */
  get hasStamps(): boolean {
    return this.#frames.some(({ causalNumber }) => causalNumber > 0)
  }

  /** The lowest causal sequence number that has not arrived, or Infinity. */
  get unreceived(): number {
    const frame = this.#frames.find(({ serial, causalNumber }) => serial > this.#received && causalNumber > 0)
    return frame?.causalNumber ?? Number.POSITIVE_INFINITY
  }

  sent(bytes: number, causalNumber: number): void {
    this.#frames.push({ serial: ++this.#serial, bytes, causalNumber })
    this.#bytes += bytes
  }

  acknowledged(received: number, released: number): void {
    this.#received = received
    while (this.#frames.length > 0 && this.#frames[0]!.serial <= released) this.#bytes -= this.#frames.shift()!.bytes
  }

  /** Their link has closed. */
  clear(): void {
    this.#frames = []
    this.#bytes = 0
  }
}
