/** The distance between two nodes, from their location labels and their round-trip time. */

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
  /** See `distanceBetween`. It follows the measurements only in steps that may change a choice. */
  distance: number | undefined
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

/** The distance within a zone. It is below `LAN_MS`, because a round trip cannot tell one zone from the next. */
const ZONE_MS = 2
/** The distance within a region, and the least that a measurement gives. Differences below it are mostly noise. */
export const LAN_MS = 5
/** The least distance to a node that is labelled with another region. */
const OTHER_REGION_MS = 10
/** The least wait that justifies leaving the LAN or the region. Shorter queues come and go by themselves. */
export const MIN_SPILL_MS = 50
/** Distances within this factor count as equal. */
const SIMILAR = 1.5

/**
 * The distance in ms of round trip. Labels override the measurement wherever both nodes have them, but other regions are
 * still ranked by it. Undefined if neither labels nor `roundTrip` tell.
 */
export function distanceBetween(self: Location, other: Location, roundTrip: number | undefined): number | undefined {
  const tier = tierOf(self, other)
  if (tier !== 3) return tier === 0 ? 0 : tier === 1 ? ZONE_MS : LAN_MS
  if (self.region !== undefined && other.region !== undefined) return Math.max(OTHER_REGION_MS, roundTrip ?? 0)
  return roundTrip === undefined ? undefined : Math.max(LAN_MS, roundTrip)
}

/** Whether distance `a` is clearly less than `b`. If neither is nearer, the two count as equal. */
export function isNearer(a: number, b: number): boolean {
  return a * SIMILAR < b
}

/**
 * How long work waits for a worker at distance `near` before one at `far` may take it, in ms. Nobody knows when the near
 * worker will be free. Waiting for as long as the detour takes costs at most twice the better choice.
 */
export function spillDelay(near: number, far: number): number {
  if (!isNearer(near, far)) return 0
  return isNearer(LAN_MS, far) ? Math.max(MIN_SPILL_MS, far - near) : far - near
}
