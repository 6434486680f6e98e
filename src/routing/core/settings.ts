/** Tuning parameters of the router. */

import { THROTTLE_DEFAULTS } from './throttle.ts'

export type RoutingSettings = typeof ROUTING_DEFAULTS

export const ROUTING_DEFAULTS = {
  /** The round-trip time in ms assumed for each tier until it is measured. */
  assumedRtt: [0, 1, 10, 100] as const,
  /** The assumed time per call in ms, so that calls in flight have a cost even at zero latency. */
  serviceTime: 1,
  /** A member is busy from this load on. At 0.8, an M/M/1 queue is four deep. */
  busyLoad: 0.8,
  /** A member is also busy with this many of this node's calls in flight, about what saturates an event loop. */
  busyInFlight: 256,
  /** Burdens within this fraction count as equal, so a small difference in load cannot starve a member. */
  tolerance: 0.25,
  /** The adaptive concurrency limit. */
  throttle: THROTTLE_DEFAULTS,
  /** Maximum circuit breakers kept. The least recently failed is evicted first. */
  maxCircuits: 10_000
}
