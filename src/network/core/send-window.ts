/** Bounds the bytes that a connection has in the kernel and the network, behind which all its streams wait. */

import { PACKET_BYTES, Uplink } from './uplink.ts'

const MIN_BYTES = 8_192
/** Twice TCP's initial congestion window. */
const INITIAL_BYTES = 32_768
/** A ping follows each step. The smallest takes 128 ms at 256 kbit/s. */
const STEPS_PER_WINDOW = 8
const MIN_STEP_BYTES = 4_096
/** The window for a nearby peer is mostly slack, and each answer costs two system calls. */
const NEARBY_STEPS = 3
/** Added to the round trip, so that a nearby peer stays busy through scheduling delays. */
const SLACK_MS = 20
/** A traffic shaper passes a smaller or shorter burst at more than its rate. */
const MIN_BURST_BYTES = 49_152
const MIN_BURST_MS = 1
/** The window shrinks only after this many round trips at a lower rate. */
const PERIOD_ROUNDS = 4
/** The least distance between two drains, in round trips and in ms. Each leaves the link idle for up to two round trips. */
const DRAIN_ROUNDS = 20
const MIN_DRAIN_INTERVAL_MS = 2_000
/** The window's own queue explains samples of up to this many round trips. */
const EXPLAINED_ROUNDS = 2.4
/** A sample of up to this many round trips shows no queue. */
const PROMPT_ROUNDS = 1.1
/** Measurements expire after this time, because the path may have changed. */
const EXPIRY_MS = 10_000

/** A position in the connection's data, and a time. */
interface Point {
  readonly position: number
  readonly at: number
}

interface Ping extends Point {
  readonly id: number
  /** The unconfirmed bytes when it was sent. */
  readonly inFlight: number
  /** Whether the uplink was full then. */
  readonly wasShared: boolean
  /** The start of its burst: a point before which none of the later bytes was sent. */
  readonly burst: Point
}

/**
 * A send window of twice the bytes that the peer confirms in one round trip. TCP needs that much to double its own
 * window and to recover from a loss, and anything more only waits in the kernel. Node.js cannot set
 * `TCP_NOTSENT_LOWAT`, so the answers to pings serve as confirmations. All times are in ms.
 *
 * The round trip is the minimum seen, because later samples include the window's own queue. Other traffic can fill a
 * router's queue too, and would starve a window that ignored it. So a window whose samples are late drains to measure
 * afresh, like BBR's ProbeRTT.
 *
 * While the node's own connections fill its uplink, that would only lengthen the queue that they share. Each then keeps to
 * its *share*, which has no initial size and uses the lowest round trip. A share never waits for another connection,
 * and a prompt answer lifts it.
 */
export class SendWindow {
  /** Unlimited until the peer has answered a ping. */
  size = Number.POSITIVE_INFINITY
  sent = 0
  confirmed = 0
  /** Undefined once the connection has closed. */
  #uplink: Uplink | undefined
  /** The bytes that this connection has added to the uplink's count. */
  #counted = 0
  /** Twice the bytes confirmed in the lowest round trip, or unlimited after a prompt answer. */
  #earned = Number.POSITIVE_INFINITY
  #step = Number.POSITIVE_INFINITY
  readonly #pings: Ping[] = []
  #pinged = 0
  /** The confirmations of the last round trip, and the one before them. */
  readonly #history: Point[] = []
  #roundTrip = Number.POSITIVE_INFINITY
  #periodStart = Number.NEGATIVE_INFINITY
  /** When the round trip was last measured without a queue, and the position at which the current drain began. */
  #measuredAt = 0
  #drainFrom: number | undefined
  /** The lowest sample ever, and in this period. */
  #lowest = Number.POSITIVE_INFINITY
  #periodLowest = Number.POSITIVE_INFINITY
  /** The most bytes confirmed in one round trip, in this period and the previous one. */
  #peak = 0
  #formerPeak = INITIAL_BYTES / 2
  /** Whether the window was full in this period. Otherwise the rate is the application's and not the link's. */
  #wasFull = false

  constructor(uplink: Uplink = new Uplink()) {
    this.#uplink = uplink
  }

  get isFull(): boolean {
    return this.sent - this.confirmed >= Math.min(this.size, this.#share)
  }

  get #share(): number {
    return this.#uplink?.isFull ? Math.max(this.#earned, this.#uplink.evenShare) : Number.POSITIVE_INFINITY
  }

  /** The largest frame, and the bytes between two pings. */
  get step(): number {
    return Math.min(this.#step, Math.max(PACKET_BYTES, Math.floor(this.#share / 2)))
  }

  close(): void {
    this.#count(0)
    this.#uplink = undefined
  }

  #count(inFlight: number): void {
    this.#uplink?.changed(this.#counted, inFlight)
    this.#counted = inFlight
  }

  get pingDue(): boolean {
    return this.sent - this.#pinged >= this.step
  }

  /** Records a ping whose answer confirms everything sent so far. The last `bytes` of that leave with the ping. */
  pinged(id: number, now: number, bytes = 0): void {
    this.expire(now)
    this.#pinged = this.sent
    this.#count(this.sent - this.confirmed)
    const burst = this.#pings.at(-1)?.burst ?? { position: this.sent - bytes, at: now }
    const wasShared = this.#uplink?.isFull === true
    this.#pings.push({ id, position: this.sent, at: now, inFlight: this.sent - this.confirmed, wasShared, burst })
  }

  /** Starts again from the initial size if nothing has been measured for a while. */
  expire(now: number): void {
    if (this.#pings.length > 0 || now - (this.#history.at(-1)?.at ?? now) < EXPIRY_MS) return
    this.#roundTrip = Number.POSITIVE_INFINITY
    this.#earned = 0
    this.#beginPeriod(now, INITIAL_BYTES / 2)
    this.#resize()
  }

  /**
   * Returns the ping's round trip, or undefined if it is unknown. `returnDelay` is the time for which answers wait
   * behind the peer's own data.
   */
  answered(id: number, now: number, returnDelay: number): number | undefined {
    const ping = this.#pings.splice(0, this.#pings.findIndex((each) => each.id === id) + 1).at(-1)
    if (ping === undefined) return undefined
    if (this.#history.length === 0) this.#beginPeriod(now, INITIAL_BYTES / 2)
    const sample = now - ping.at
    if (this.isFull && !this.#wasFull) {
      this.#wasFull = true
      this.#periodStart = now
    }
    this.#measure(ping, now, returnDelay)
    // The window is twice this span, so it covers the return delay once.
    const span = this.#roundTrip + SLACK_MS + returnDelay / 2
    this.#uplink?.confirmed(ping.position - this.confirmed, now)
    const recent = this.#confirm(ping, now, span)
    this.#count(this.#pinged - this.confirmed)
    // Data that has met no queue shows that the link has room.
    const wasPrompt = ping.wasShared && ping.position > 0 && sample < PROMPT_ROUNDS * this.#lowest + SLACK_MS
    this.#earned = wasPrompt ? Number.POSITIVE_INFINITY : (2 * recent * (span - this.#roundTrip + this.#lowest)) / span
    // Answers that have waited behind data arrive in bursts, so only the mean of a whole round trip shows the rate.
    this.#peak = Math.max(this.#peak, returnDelay > SLACK_MS ? (ping.inFlight * span) / Math.max(span, sample) : recent)
    this.#peak = Math.max(this.#peak, burstRate(ping, now) * SLACK_MS)
    const elapsed = now - this.#periodStart
    if (this.#wasFull && elapsed > PERIOD_ROUNDS * span) {
      const isDue = now - this.#measuredAt > Math.max(MIN_DRAIN_INTERVAL_MS, DRAIN_ROUNDS * span)
      if (isDue && this.#isInDoubt(span) && returnDelay <= SLACK_MS) this.#drainFrom ??= this.sent
      this.#beginPeriod(now, this.#peak)
    } else if (!this.#wasFull && elapsed > EXPIRY_MS) this.#beginPeriod(now, Math.max(this.#peak, INITIAL_BYTES / 2))
    this.#resize()
    return sample
  }

  /** The round trip may have risen if every sample is late, and may have fallen again if it is above its lowest. */
  #isInDoubt(span: number): boolean {
    return this.#periodLowest > EXPLAINED_ROUNDS * span || this.#roundTrip > this.#lowest + SLACK_MS
  }

  #measure({ position, at, inFlight }: Ping, now: number, returnDelay: number): void {
    const sample = now - at
    if (sample < this.#roundTrip + SLACK_MS) this.#measuredAt = now
    this.#lowest = Math.min(this.#lowest, sample)
    this.#periodLowest = Math.min(this.#periodLowest, sample)
    // The peer's queue reaches twice its mean, and is no part of the path.
    const own = Math.max(this.#lowest, sample - 2 * returnDelay)
    this.#roundTrip = Math.min(this.#roundTrip, own)
    // Small writes go on during a drain, so only a ping that left after the backlog had arrived ends it.
    const from = this.#drainFrom ?? Number.POSITIVE_INFINITY
    if (position <= from || position - inFlight < from - MIN_STEP_BYTES) return
    this.#roundTrip = own
    this.#measuredAt = now
    this.#drainFrom = undefined
  }

  /** Returns the bytes confirmed in the last `span`. It interpolates, because on a slow link one step takes longer. */
  #confirm(ping: Point, now: number, span: number): number {
    const history = this.#history
    if (ping.at > (history.at(-1)?.at ?? Number.NEGATIVE_INFINITY))
      history.push({ position: this.confirmed, at: ping.at })
    this.confirmed = ping.position
    history.push({ position: ping.position, at: now })
    const start = now - span
    while (history[1]!.at <= start) history.shift()
    const [before, after] = history as [Point, Point]
    const share = before.at < start ? (start - before.at) / (after.at - before.at) : 0
    return this.confirmed - before.position - share * (after.position - before.position)
  }

  #beginPeriod(now: number, formerPeak: number): void {
    this.#periodStart = now
    this.#formerPeak = formerPeak
    this.#peak = 0
    this.#periodLowest = Number.POSITIVE_INFINITY
    this.#wasFull = false
  }

  #resize(): void {
    this.size = Math.max(MIN_BYTES, Math.ceil(2 * Math.max(this.#peak, this.#formerPeak)))
    const steps = this.#roundTrip < SLACK_MS ? NEARBY_STEPS : STEPS_PER_WINDOW
    this.#step = Math.max(MIN_STEP_BYTES, Math.floor(this.size / steps))
    if (this.#drainFrom !== undefined) this.size = this.#step = MIN_STEP_BYTES
  }
}

/**
 * The rate that a short burst proves, in bytes per ms. A sender with pauses shows the link's rate in no other way, and a
 * window for its mean rate would cost many pings.
 */
function burstRate({ position, burst }: Ping, now: number): number {
  const [bytes, ms] = [position - burst.position, now - burst.at]
  return bytes >= MIN_BURST_BYTES && ms < SLACK_MS ? bytes / Math.max(ms, MIN_BURST_MS) : 0
}
