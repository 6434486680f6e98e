/** Groups the members of a pool by distance. */

import { isNearer, LAN_MS, type Locality } from '../../base/core/locality.ts'

/** What the pools of one router share. */
export interface Topology {
  /** Changes whenever a distance has changed enough to regroup the members. */
  version: number
  /** Whether a node has been measured beyond the LAN. Otherwise unmeasured nodes are presumed to be on it. */
  isWide: boolean
}

export interface Bands<T> {
  /** Nearest first. The members of one band count as equally near. */
  readonly bands: readonly (readonly T[])[]
  /** The index of the band of unmeasured members, if it follows that of the LAN, or -1. */
  readonly unmeasured: number
}

/**
 * A band holds the members to which its nearest one is not clearly preferred. In a wide mesh, the unmeasured members form
 * a band between the LAN and the farther ones, because they may be either.
 */
export function bandsOf<T extends { target: { locality: Locality } }>(
  members: readonly T[],
  isWide: boolean
): Bands<T> {
  const distanceOf = ({ target }: T): number => target.locality.distance ?? LAN_MS
  const isApart = ({ target }: T): boolean => isWide && target.locality.distance === undefined
  const bands: T[][] = []
  for (const member of members.filter((one) => !isApart(one)).sort((a, b) => distanceOf(a) - distanceOf(b))) {
    const band = bands.at(-1)
    if (band === undefined || isNearer(distanceOf(band[0]!), distanceOf(member))) bands.push([member])
    else band.push(member)
  }
  const apart = members.filter(isApart)
  if (apart.length === 0) return { bands, unmeasured: -1 }
  const index = bands.findLastIndex(([first]) => !isNearer(LAN_MS, distanceOf(first!))) + 1
  const followsLan = index > 0 && distanceOf(bands[index - 1]![0]!) >= LAN_MS
  return { bands: bands.toSpliced(index, 0, apart), unmeasured: followsLan ? index : -1 }
}
