import type { Consistency } from '../../../protocols/envelope/message.ts'
import type { Distance } from './distance.ts'

/** What carries bytes between two nodes of the mesh, where both have it. */
export type Transport = 'tcp' | 'quic' | 'datagram'

/** A message, as far as its way depends on it. */
export interface Traffic {
  /** Bytes of data as written. */
  readonly size: number
  readonly latency: 'realtime' | 'interactive' | 'batch'
  readonly consistency: Consistency
}

/** A peer, as far as the way to it matters. */
export interface Path {
  readonly distance: Distance
  /** Packets are lost on the way, so that a stream stands still now and then. */
  readonly lossy: boolean
}

/** Bytes that fit a datagram on any path of the Internet beside its headers (RFC 9000, 14.1, has 1,200 for all of it). */
export const SMALL = 1_100
/** Bytes from which throughput counts and not the round trip: one batch of a link. */
export const LARGE = 65_536

/** A row of the matrix. Every criterion that it names has to hold. */
export interface Scenario {
  readonly name: 'real-time' | 'bulk' | 'edge' | 'distant' | 'cluster'
  /** Bytes: more than, and at most. */
  readonly above?: number
  readonly upTo?: number
  readonly latency?: Traffic['latency']
  readonly distances?: readonly Distance[]
  readonly lossy?: true
  /** The strongest consistency that may go this way. */
  readonly strongest?: Consistency
  /** The preferred first; what was measured overrules it. */
  readonly transports: readonly Transport[]
  /** What it is, and why the first is preferred. */
  readonly when: string
  readonly why: string
}

/**
 * The specification's selection matrix between two nodes; the first row that holds decides. Its "Distributed Erlang" and
 * "Partisan" are the links over TCP, under one overlay or another; its HTTP/2 joins meshes, not nodes of one (`ARCHITECTURE.md`
 * has the table).
 */
export const SCENARIOS: readonly Scenario[] = [
  {
    name: 'real-time',
    latency: 'realtime',
    upTo: SMALL,
    strongest: 'causal',
    transports: ['datagram', 'quic', 'tcp'],
    when: 'small and in real time',
    why: 'nothing that was lost before holds it up'
  },
  { name: 'bulk', above: LARGE, transports: ['tcp', 'quic'], when: 'large', why: 'what carries most bytes a second' },
  {
    name: 'edge',
    lossy: true,
    upTo: LARGE,
    transports: ['quic', 'tcp'],
    when: 'packets are lost on the way',
    why: 'a lost one holds up its own stream only'
  },
  {
    name: 'distant',
    distances: ['far'],
    transports: ['quic', 'tcp'],
    when: 'far away',
    why: 'a lost packet holds up its own stream only'
  },
  { name: 'cluster', transports: ['tcp', 'quic'], when: 'near by', why: 'TCP costs the processor least' }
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
