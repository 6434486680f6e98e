/** Schedules the round-trip probes on each transport to a peer. */

import type { Transport } from './scenario.ts'

/** Probe intervals for a new path and for a known one. A path is measured within two seconds, and then costs little. */
const INITIAL_INTERVAL_MS = 250
const INTERVAL_MS = 1_000
/** Probes sent at the initial interval. */
const INITIAL_PROBES = 8
/** A path has failed if a probe goes unanswered this long. TCP has retransmitted three times by then. */
export const PROBE_TIMEOUT_MS = 3_000

interface Path {
  sent: number
  /** Monotonic ms. */
  at: number
  waiting: boolean
}

/** Each path has at most one probe in flight, so replies cannot be confused. */
export class ProbeScheduler {
  readonly #paths = new Map<Transport, Path>()

  /** Returns `send` if a probe is due, or `lost` if the last one has timed out. */
  due(transport: Transport, now: number): 'send' | 'lost' | undefined {
    const path = this.#paths.get(transport)
    if (path === undefined) return 'send'
    if (path.waiting) return now - path.at > PROBE_TIMEOUT_MS ? 'lost' : undefined
    return now - path.at >= (path.sent < INITIAL_PROBES ? INITIAL_INTERVAL_MS : INTERVAL_MS) ? 'send' : undefined
  }

  sent(transport: Transport, now: number): void {
    const sent = this.#paths.get(transport)?.sent ?? 0
    this.#paths.set(transport, { sent: sent + 1, at: now, waiting: true })
  }

  /** Ends the outstanding probe, whether answered or abandoned. */
  over(transport: Transport): void {
    const path = this.#paths.get(transport)
    if (path !== undefined) path.waiting = false
  }
}
