/** Batches Yamux window updates and sizes the receive window from the round-trip time. */

import type { Stream } from '@libp2p/interface'

/** The receive state of an `@libp2p/yamux` stream. */
interface YamuxWindow {
  state: number
  recvWindow: number
  recvWindowCapacity: number
  maxStreamWindowSize: number
  getRTT(): number
  sendWindowUpdate(): void
}

const ESTABLISHED = 3
/** Reporting this round-trip time disables Yamux's own window growth. */
const UNMEASURED = -1

/**
 * Keeps a nearby receiver busy while its update is in flight. A full window delays a control message by 8 ms at 250
 * MB/s. Half this size slows small messages by 10%, and twice the size gains nothing.
 */
const MIN_WINDOW_BYTES = 2 ** 21
/** Window per ms of round-trip time, enough to fill 1 Gbit/s. */
const BYTES_PER_MS = 125_000

/**
 * Sends an update once half the window is used, like other Yamux implementations. `@libp2p/yamux` 8 sends one per
 * frame, which doubles the writes for small requests.
 *
 * The window follows the minimum of `roundTrip` (ms), because higher samples include queueing. Yamux's own coarse
 * sample from the handshake would grow the window to its maximum on a busy loopback.
 *
 * Returns false and changes nothing if the stream is not a Yamux stream.
 */
export function batchWindowUpdates(stream: Stream, roundTrip: () => number | undefined): boolean {
  if (!isYamux(stream)) return false
  const grant = stream.sendWindowUpdate.bind(stream)
  let minRtt = Number.POSITIVE_INFINITY
  stream.getRTT = () => UNMEASURED
  stream.sendWindowUpdate = () => {
    const used = stream.recvWindow - stream.recvWindowCapacity
    // The first update carries the opening flags, so it is never delayed.
    if (stream.state === ESTABLISHED && used < stream.recvWindow / 2) return
    minRtt = Math.min(minRtt, roundTrip() ?? Number.POSITIVE_INFINITY)
    const wanted =
      minRtt === Number.POSITIVE_INFINITY ? MIN_WINDOW_BYTES : Math.max(MIN_WINDOW_BYTES, minRtt * BYTES_PER_MS)
    stream.recvWindow = Math.max(stream.recvWindow, Math.min(Math.ceil(wanted), stream.maxStreamWindowSize))
    grant()
  }
  return true
}

function isYamux(stream: unknown): stream is YamuxWindow {
  const { state, recvWindow, recvWindowCapacity, maxStreamWindowSize, getRTT, sendWindowUpdate } =
    stream as Partial<YamuxWindow>
  const numbers = [state, recvWindow, recvWindowCapacity, maxStreamWindowSize]
  return numbers.every(Number.isFinite) && typeof getRTT === 'function' && typeof sendWindowUpdate === 'function'
}
