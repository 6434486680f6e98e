/** The selection matrix: candidate transports by kind of traffic and network path. */

import type { Consistency } from '../../../protocols/envelope/message/message.ts'
import type { Distance } from './distance.ts'

export type Transport = 'tcp' | 'quic' | 'datagram'

/** The properties of a message that affect the choice of transport. */
export interface Traffic {
  /** The encoded payload's size in bytes. */
  readonly size: number
  readonly latency: 'realtime' | 'interactive' | 'batch'
  readonly consistency: Consistency
}

/** The properties of the network path to a peer. */
export interface Path {
  readonly distance: Distance
  /** Packet loss occasionally stalls streams. */
  readonly lossy: boolean
}

/**
 * The largest payload that fits a datagram on any Internet path. RFC 9000, section 14.1, allows 1,200 bytes including
 * headers.
 */
export const SMALL = 1_100
/** Above this size, throughput matters more than latency. It equals one link batch. */
export const LARGE = 65_536

/** A row of the matrix. All the criteria that it sets must match. */
export interface Scenario {
  readonly name: 'real-time' | 'bulk' | 'edge' | 'distant' | 'cluster'
  /** Size range in bytes: `above` is exclusive and `upTo` inclusive. */
  readonly above?: number
  readonly upTo?: number
  readonly latency?: Traffic['latency']
  readonly distances?: readonly Distance[]
  readonly lossy?: true
  /** The strongest consistency that this row allows. */
  readonly strongest?: Consistency
  /** In order of preference. Measurements can override the order. */
  readonly transports: readonly Transport[]
  /** Texts for `explain`: when the row applies, and why its first transport is preferred. */
  readonly when: string
  readonly why: string
}

/**
 * The first matching row applies. HTTP/2 and Erlang distribution are absent because they connect external systems, not
 * nodes of one mesh.
 */
export const SCENARIOS: readonly Scenario[] = [
  {
    name: 'real-time',
    latency: 'realtime',
    upTo: SMALL,
    strongest: 'causal',
    transports: ['datagram', 'quic', 'tcp'],
    when: 'small real-time message',
    why: 'an earlier packet loss cannot delay it'
  },
  { name: 'bulk', above: LARGE, transports: ['tcp', 'quic'], when: 'large', why: 'highest throughput' },
  {
    name: 'edge',
    lossy: true,
    upTo: LARGE,
    transports: ['quic', 'tcp'],
    when: 'lossy path',
    why: 'a lost packet delays only its own stream'
  },
  {
    name: 'distant',
    distances: ['far'],
    transports: ['quic', 'tcp'],
    when: 'distant peer',
    why: 'a lost packet delays only its own stream'
  },
  { name: 'cluster', transports: ['tcp', 'quic'], when: 'nearby peer', why: 'TCP uses the least CPU' }
]

const STRENGTH: readonly Consistency[] = ['eventual', 'causal', 'strong']

export function scenarioOf(traffic: Traffic, path: Path): Scenario {
  return SCENARIOS.find((scenario) => holds(scenario, traffic, path))!
}

function holds(scenario: Scenario, { size, latency, consistency }: Traffic, { distance, lossy }: Path): boolean {
  const { above = -1, upTo = Number.POSITIVE_INFINITY, strongest = 'strong', distances } = scenario
  if (size <= above || size > upTo) return false
  if (scenario.latency !== undefined && scenario.latency !== latency) return false
  if (scenario.lossy && !lossy) return false
  if (distances !== undefined && !distances.includes(distance)) return false
  return STRENGTH.indexOf(consistency) <= STRENGTH.indexOf(strongest)
}
