/** Tuning parameters of the router and its circuit breakers. */

import { THROTTLE_DEFAULTS, type ThrottleSettings } from './throttle.ts'

export interface CircuitSettings {
  /** Consecutive failures that open a circuit. The default follows Envoy's `consecutive_5xx`. */
  consecutiveFailures: number
  /** The number of recent calls in the failure rate. At most 32, because they are bits of one integer. */
  window: number
  /** The minimum number of calls before the failure rate applies. */
  minimumCalls: number
  /** The failure rate that opens a circuit. The default follows resilience4j. */
  failureRate: number
  /** The delay before the first probe, in ms. Jitter shortens it by up to half. */
  coolDown: number
  /** The cool-down doubles with each opening, up to this many ms. */
  maxCoolDown: number
  /** The calls allowed while half open, all of which must succeed to close the circuit. */
  probes: number
  /** An unreported probe frees its slot after this many ms, twice the default request timeout. */
  probeTimeout: number
}

export interface RoutingSettings {
  /** The cost in ms added for each tier, roughly that of the extra hop. */
  penalties: readonly [sameNode: number, sameZone: number, sameRegion: number, elsewhere: number]
  /** The round-trip time in ms assumed for each tier until it is measured. */
  assumedRtt: readonly [sameNode: number, sameZone: number, sameRegion: number, elsewhere: number]
  /** The assumed time per call in ms, so that calls in flight have a cost even at zero latency. */
  serviceTime: number
  /** A member is busy from this load on. At 0.8, an M/M/1 queue is four deep. */
  busyLoad: number
  /** A member is also busy with this many of this node's calls in flight, about what saturates an event loop. */
  busyInFlight: number
  /** Costs within this fraction count as equal, so round-trip jitter cannot starve a member. */
  tolerance: number
  circuit: CircuitSettings
  /** The adaptive concurrency limit. */
  throttle: ThrottleSettings
  /** Maximum circuit breakers kept. The least recently failed is evicted first. */
  maxCircuits: number
}

export const ROUTING_DEFAULTS: RoutingSettings = {
  penalties: [0, 1, 5, 50],
  assumedRtt: [0, 1, 10, 100],
  serviceTime: 1,
  busyLoad: 0.8,
  busyInFlight: 256,
  tolerance: 0.25,
  circuit: {
    consecutiveFailures: 5,
    window: 20,
    minimumCalls: 10,
    failureRate: 0.5,
    coolDown: 1_000,
    maxCoolDown: 30_000,
    probes: 1,
    probeTimeout: 10_000
  },
  throttle: THROTTLE_DEFAULTS,
  maxCircuits: 10_000
}
