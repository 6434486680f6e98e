import { PACKET_BYTES } from '../network/core/uplink.ts'
import type { Pipe } from './pipe.ts'

/** The size of a turn on a slow connection. */
const MIN_TURN_BYTES = 4_096
/** The duration of a turn on a faster one, which bounds the number of events per virtual second. */
const TURN_MS = 10
/** Behind a longer queue of the host's other connections, a turn is one packet, as on a real node's full `Uplink`. */
const FULL_UPLINK_MS = 500

/** A sender whose writes stay in order. */
export interface Stream {
  /** Called after each of the stream's turns. */
  transmitted?(): void
}

/** Receives each piece of a write at the far end, or `undefined` for a signal. */
export type Arrival = (piece: Uint8Array | undefined) => void

/** Runs `fn` at `time` or, if the sending host is then paused, when it resumes. */
type Schedule = (time: number, fn: () => void) => void

interface Backlog {
  readonly writes: { bytes: Uint8Array | undefined; readonly arrive: Arrival }[]
  bytes: number
}

/**
 * A round-robin scheduler for the streams that share a pipe. It gives the pipe one turn at a time, so a small write
 * waits for one turn of each busy stream. With unlimited bandwidth, writes pass through whole.
 */
export class Multiplexer {
  readonly #schedule: Schedule
  readonly #pipe: Pipe
  /** Streams with unsent writes, in the order of their next turns. */
  readonly #backlogs = new Map<Stream, Backlog>()
  #transmitting = false
  #onFlushed: (() => void) | undefined

  constructor(pipe: Pipe, schedule: Schedule) {
    this.#schedule = schedule
    this.#pipe = pipe
    pipe.onRecovered = () => this.#transmit()
  }

  send(stream: Stream, bytes: Uint8Array | undefined, arrive: Arrival): void {
    if (this.#backlogs.size === 0 && this.#pipe.rate === Number.POSITIVE_INFINITY) {
      this.#pipe.send(bytes?.length ?? 0, () => arrive(bytes))
      return
    }
    const backlog = this.#backlogs.get(stream) ?? { writes: [], bytes: 0 }
    this.#backlogs.set(stream, backlog)
    backlog.writes.push({ bytes, arrive })
    backlog.bytes += bytes?.length ?? 0
    this.#transmit()
  }

  unsent(stream: Stream): number {
    return this.#backlogs.get(stream)?.bytes ?? 0
  }

  /** Whether the stream has more unsent bytes than its next turn takes. */
  isBacklogged(stream: Stream): boolean {
    return this.unsent(stream) > this.#turnBytes()
  }

  /** Drops the stream's unsent writes. */
  discard(stream: Stream): void {
    this.#backlogs.delete(stream)
  }

  /** Calls `then` as soon as the pipe has every write. */
  flush(then: () => void): void {
    if (this.#backlogs.size === 0) then()
    else this.#onFlushed = then
  }

  #turnBytes(): number {
    return Math.max(MIN_TURN_BYTES, Math.floor((this.#pipe.rate * TURN_MS) / 1_000))
  }

  /** Serves streams until they fill a turn, so that small writes get a fair share of a link with other connections. */
  #transmit(): void {
    if (this.#transmitting || !this.#pipe.flowing) return
    const turnBytes = this.#pipe.uplinkDelay > FULL_UPLINK_MS ? PACKET_BYTES : this.#turnBytes()
    const served: Stream[] = []
    let sent = 0
    for (const [stream, backlog] of this.#backlogs) {
      served.push(stream)
      sent += this.#serve(backlog, turnBytes)
      if (backlog.writes.length === 0) this.#backlogs.delete(stream)
      if (sent >= turnBytes) break
    }
    if (this.#backlogs.size === 0) {
      this.#onFlushed?.()
      this.#onFlushed = undefined
    }
    if (served.length === 0) return
    this.#transmitting = true
    this.#schedule(this.#pipe.busyUntil, () => this.#endTurn(served))
  }

  /** Sends up to `limit` bytes, and returns their number. */
  #serve(backlog: Backlog, limit: number): number {
    let sent = 0
    while (sent < limit && backlog.writes.length > 0) {
      const write = backlog.writes[0]!
      const piece = write.bytes?.subarray(0, limit - sent)
      const length = piece?.length ?? 0
      write.bytes = write.bytes?.subarray(length)
      if (!write.bytes?.length) backlog.writes.shift()
      this.#pipe.send(length, () => write.arrive(piece))
      sent += length
    }
    backlog.bytes -= sent
    return sent
  }

  /** The served streams go behind those that began to wait during the turn. */
  #endTurn(served: readonly Stream[]): void {
    for (const stream of served) {
      const backlog = this.#backlogs.get(stream)
      if (this.#backlogs.delete(stream)) this.#backlogs.set(stream, backlog!)
    }
    this.#transmitting = false
    this.#transmit()
    for (const stream of served) stream.transmitted?.()
  }
}
