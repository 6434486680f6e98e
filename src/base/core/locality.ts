/** Classifies nodes by locality: same node, zone, region or elsewhere. */

/** An index into `TIER_NAMES`, nearest first. */
export type Tier = 0 | 1 | 2 | 3

export const TIER_NAMES = ['same node', 'same zone', 'same region', 'elsewhere'] as const

/** A node's self-reported location. */
export interface Location {
  peer: string
  region: string | undefined
  zone: string | undefined
  /** An external host behind a gateway, which other nodes may not know. */
  foreign?: boolean | undefined
}

/** The router's record of a node. All instances on the node share it, so a new measurement is one write. */
export interface Locality extends Location {
  readonly tier: Tier
  /** Measured round trip in ms; undefined until there is one. */
  rtt: number | undefined
  /** Self-reported load, from 0 (idle) to 1 (saturated). */
  load: number
  /** The node has announced that it has no data folder. */
  ephemeral?: boolean
}

/** An unset zone or region matches nothing, not even another unset one. */
export function tierOf(self: Location, other: Location): Tier {
  if (self.peer === other.peer) return 0
  if (self.zone !== undefined && self.zone === other.zone && self.region === other.region) return 1
  if (self.region !== undefined && self.region === other.region) return 2
  return 3
}
