/** The measure of a link's progress, on which the timeouts of all protocols are based. */

import { Kind, PROGRESS_BYTES, PROGRESS_INTERVAL_MS } from '../../protocols/framing/constants.ts'
import { encodeProgress, type Hello, type ProgressReport } from '../../protocols/framing/messages.ts'
import { creditedUntil } from '../base/core/flow/least-rate.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { type Probe, type SendPosition, SendProgress, type Transfer } from './core/send-progress.ts'

export type { Transfer }

/** An overdue answer may wait behind this many frames of the largest size, so that other traffic cannot prolong a wait forever. */
const MAX_FRAMES_AHEAD = 16
/** An incomplete frame with fewer bytes is no sign of a slow link, because any write may be split. */
const MIN_HELD_BYTES = 1_024
/** How long a rate is remembered. A fast start is forgotten within the default `readTimeout`. */
const RATE_PERIOD_MS = 3_000
const PROMPT_MS = 60
/** A backlog advances within this time. A full Noise message takes 2 s at 256 kbit/s. */
const ADVANCE_MS = 3_000
/** The largest stream window drains within this time at 256 kbit/s. A peer that takes longer ignores echoes. */
const MAX_PROBE_MS = 600_000

export interface ProgressOwner {
  readonly clock: Clock
  readonly limits: { readonly maxFrame: number; readonly readTimeout: number }
  roundTripTo(peer: string): number | undefined
  movedAt(peer: string): number
  /** Whether transfers with several peers compete for this node's network link. */
  readonly isCrowded: boolean
}

export interface ProgressLink extends SendPosition {
  readonly peer: string
  readonly closed: boolean
  readonly isSuspended: boolean
  readonly isInterrupted: boolean
  readonly remote: Hello | undefined
  /** All bytes received, and those of them that belong to an incomplete frame. */
  readonly read: number
  readonly held: number
  readonly heardAt: number
  send(kind: number, body: Uint8Array, counted: boolean): boolean
  echo(): Promise<number>
}

/**
 * Exchanges `progress` frames with the peer, and tells how long a wait for an answer may last. All times are monotonic
 * ms. An idle link has no timer and sends nothing.
 */
export class LinkProgress {
  /** The time until which the incomplete frame has arrived at the least rate, and the time of its first byte. */
  steadyUntil = 0
  frameBeganAt = 0
  readonly #owner: ProgressOwner
  readonly #link: ProgressLink
  readonly #sent = new SendProgress()
  #timer: Timer | undefined
  #openedAt = Number.NEGATIVE_INFINITY
  /** When a wait was last prolonged by an outage. */
  #interruptedAt = Number.NEGATIVE_INFINITY
  #latest: Transfer | undefined
  /** The traffic in both directions when `#latest` was made. */
  #latestTraffic = 0
  /** The received position of the last report. */
  #reported = 0
  /** When a backlog from the peer last advanced. */
  #receivedAt = Number.NEGATIVE_INFINITY
  /** The received position at the peer's last report, and whether that announced a backlog. */
  #announcedAt = 0
  #isAnnounced = false
  /** The received bytes as of the last report, with an exponential decay, and the time of that report. */
  #recentBytes = 0
  #reportedAt = 0
  /** The most bytes that a recent report has confirmed, and its time. */
  #peakBytes = 0
  #peakAt = Number.NEGATIVE_INFINITY
  #wasHolding = false
  #probe: Probe | undefined

  constructor(owner: ProgressOwner, link: ProgressLink) {
    this.#owner = owner
    this.#link = link
  }

  // ---- for protocols -----------------------------------------------------------------------------------------------

  /** When a backlog last advanced in either direction. Traffic that the link carries promptly does not count. */
  get movedAt(): number {
    return Math.max(this.#sent.movedAt, this.#receivedAt)
  }

  /** Whether this node's frames wait for the network. */
  get isSending(): boolean {
    return this.#sent.backlogged && this.#isRecent(this.#sent.movedAt)
  }

  /** For a wait until the link has room: the time from which a lack of progress counts. It may lie ahead. */
  get stalledFrom(): number {
    if (this.isSending || this.#link.isSuspended) return this.#owner.clock.monotonic()
    return Math.max(this.#openedAt, this.#sent.movedAt) + this.#roundTrip
  }

  /** A rate that the link has recently achieved towards the peer, in bytes per ms. */
  get #sendRate(): number {
    return this.#owner.clock.monotonic() - this.#peakAt < RATE_PERIOD_MS ? this.#peakBytes / PROGRESS_INTERVAL_MS : 0
  }

  /** Whether the link has recently been fast enough for `bytes` not to delay the frames behind them noticeably. */
  carriesPromptly(bytes: number): boolean {
    return bytes <= this.#sendRate * PROMPT_MS
  }

  /** The bytes that probably wait in the link or the network: those unconfirmed, less what reports have yet to cover. */
  get backlog(): number {
    const { written, queued, remote } = this.#link
    const unreported = this.#sendRate * (this.#roundTrip + PROGRESS_INTERVAL_MS)
    return queued + (remote === undefined ? 0 : Math.max(0, written - this.#sent.delivered - unreported))
  }

  /** How long the frame that is being handled took to arrive. It is 0 for a small one. */
  frameTime(bytes: number): number {
    return this.#wasHolding && bytes > PROGRESS_BYTES ? Math.round(this.#link.heardAt - this.frameBeganAt) : 0
  }

  /** Stands for everything queued so far. Consecutive small frames share one object. */
  mark(): Transfer {
    const { written, queued, read } = this.#link
    const traffic = written + queued + read
    if (this.#latest !== undefined && traffic - this.#latestTraffic < PROGRESS_BYTES) return this.#latest
    this.#latestTraffic = traffic
    this.#latest = this.#sent.follow(written + queued)
    return this.#latest
  }

  /** The bytes of the transfer that the peer has not confirmed. */
  undelivered({ end, arrivedAt }: Transfer): number {
    return arrivedAt === undefined ? end - this.#sent.delivered : 0
  }

  /**
   * The time that is left of a wait for the answer to `transfer`. Ask again after it. The `timeout` counts from `since`,
   * or from the arrival of the last byte. The wait also lasts while a backlog arrives, which may hold the answer.
   */
  timeLeft(transfer: Transfer, since: number, timeout: number): number {
    const left = this.timeLeftToSend(transfer, since, timeout)
    if (left >= 1) return left
    const { read } = this.#link
    transfer.answerBy ??= read + MAX_FRAMES_AHEAD * this.#owner.limits.maxFrame
    return read <= transfer.answerBy && this.isReceiving
      ? PROGRESS_INTERVAL_MS
      : this.#timeBehindOthers(transfer, timeout)
  }

  /**
   * Frames can wait in the connection behind those of other links, as after a sudden fall of its rate, or in the network
   * behind those of other connections. One echo shows that. The wait lasts until its answer, and then as long again,
   * because the call itself may only just have arrived.
   */
  #timeBehindOthers(transfer: Transfer, timeout: number): number {
    const { peer, closed } = this.#link
    const now = this.#owner.clock.monotonic()
    const { sentAt = 0, answeredAt } = transfer.probe ?? {}
    if (answeredAt !== undefined) return Math.max(0, answeredAt + Math.min(timeout, answeredAt - sentAt) - now)
    const mayWait = this.#owner.isCrowded || this.#owner.movedAt(peer) > Math.max(this.movedAt, now - ADVANCE_MS)
    if (closed || !mayWait) return 0
    if (now - (this.#probe?.sentAt ?? now) > MAX_PROBE_MS) return 0
    if (this.#probe === undefined) {
      const probe: Probe = { end: this.#link.written + this.#link.queued, sentAt: now, answeredAt: undefined }
      const answered = (): void => {
        probe.answeredAt = this.#owner.clock.monotonic()
        this.#probe = undefined
      }
      this.#probe = probe
      this.#latestTraffic = Number.NEGATIVE_INFINITY
      this.#link.echo().then(answered, () => {})
    }
    if (transfer.end <= this.#probe.end) transfer.probe = this.#probe
    return PROGRESS_INTERVAL_MS
  }

  /** Like `timeLeft`, without regard to what arrives. */
  timeLeftToSend(transfer: Transfer, since: number, timeout: number): number {
    const left = Math.max(since, this.travelledUntil(transfer)) + timeout - this.#owner.clock.monotonic()
    if (left >= 1) return left
    const now = this.#owner.clock.monotonic()
    if (this.#link.isInterrupted) this.#interruptedAt = now
    // A link that has yet to open never resumes, so the timeout starts again here.
    const isReopening = this.#link.remote === undefined && now - this.#interruptedAt < timeout
    if (this.#link.isInterrupted || isReopening) return PROGRESS_INTERVAL_MS
    return transfer.arrivedAt === undefined && this.isSending ? PROGRESS_INTERVAL_MS : 0
  }

  /** The last time at which the transfer is known to have been on its way. */
  travelledUntil({ arrivedAt }: Transfer): number {
    return Math.max(this.#openedAt, arrivedAt ?? this.#sent.movedAt)
  }

  /** Whether a backlog from the peer is arriving. */
  get isReceiving(): boolean {
    if (this.#link.held >= MIN_HELD_BYTES) return this.#isRecent(this.steadyUntil)
    if (this.#isAnnounced) return this.#isRecent(this.#receivedAt)
    return this.#owner.clock.monotonic() - this.#receivedAt < this.#roundTrip + 2 * PROGRESS_INTERVAL_MS
  }

  /** Packet loss can halt a transfer for longer than a protocol's timeout. A dead peer is detected by membership. */
  #isRecent(movedAt: number): boolean {
    const { closed, isSuspended } = this.#link
    return !closed && !isSuspended && this.#owner.clock.monotonic() - movedAt < this.#owner.limits.readTimeout
  }

  get #roundTrip(): number {
    return this.#owner.roundTripTo(this.#link.peer) ?? 0
  }

  // ---- for the link ------------------------------------------------------------------------------------------------

  /** Call when the stream has opened, and again at the peer's hello. */
  opened(): void {
    this.#openedAt = this.#owner.clock.monotonic()
  }

  /** Call when the link continues on a new connection. The outage counts against no timeout. */
  resumed(): void {
    const now = this.#owner.clock.monotonic()
    this.#openedAt = this.steadyUntil = now
    this.#peakAt = Number.NEGATIVE_INFINITY
    if (this.#sent.backlogged) this.#sent.movedAt = now
    if (this.#isAnnounced) this.#receivedAt = now
  }

  /** Call after a chunk of `bytes` has been parsed. */
  received(bytes: number, now: number): void {
    const { held, read } = this.#link
    this.#wasHolding = held > 0
    if (held <= bytes) this.steadyUntil = this.frameBeganAt = now
    else this.steadyUntil = creditedUntil(this.steadyUntil, bytes, now)
    if (held >= MIN_HELD_BYTES || read - this.#reported >= PROGRESS_BYTES) this.#schedule()
  }

  reported({ received, backlogged }: ProgressReport): void {
    const now = this.#owner.clock.monotonic()
    const { read } = this.#link
    if (this.#isAnnounced) this.#receivedAt = creditedUntil(this.#receivedAt, read - this.#announcedAt, now)
    else if (backlogged && read - this.#announcedAt >= MIN_HELD_BYTES) this.#receivedAt = now
    this.#announcedAt = read
    this.#isAnnounced = backlogged
    const wasBacklogged = this.#sent.backlogged
    const advance = this.#sent.reported(received, this.#link, now, this.#roundTrip)
    if (advance === 0) return
    if (advance >= this.#sendRate * PROGRESS_INTERVAL_MS) {
      this.#peakBytes = advance
      this.#peakAt = now
    }
    if (wasBacklogged || this.#sent.backlogged) this.#schedule()
  }

  /** The recent rate from the peer, in bytes per ms. */
  receiveRate(now: number): number {
    return (this.#recentBytes * Math.exp((this.#reportedAt - now) / RATE_PERIOD_MS)) / RATE_PERIOD_MS
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #schedule(): void {
    if (this.#timer !== undefined || this.#link.closed) return
    this.#timer = this.#owner.clock.after(PROGRESS_INTERVAL_MS, () => {
      this.#timer = undefined
      this.#report()
    })
  }

  #report(): void {
    const link = this.#link
    if (link.held >= MIN_HELD_BYTES) this.#receivedAt = Math.max(this.#receivedAt, this.steadyUntil)
    const now = this.#owner.clock.monotonic()
    this.#recentBytes = this.receiveRate(now) * RATE_PERIOD_MS + link.read - this.#reported
    this.#reported = link.read
    this.#reportedAt = now
    link.send(Kind.progress, encodeProgress({ received: link.read, backlogged: this.#sent.backlogged }), false)
  }
}
