/** Reduces each side-by-side case to the mesh against its best peer, and against a like-for-like peer. */
import type { Row } from '../harness/compare.ts'
import { LIKE_FOR_LIKE, SIDE_BY_SIDE, type TableRow } from './tables.ts'

export interface Standing {
  readonly name: string
  readonly measured: string
  readonly peer: string
  readonly row: Row
  /** Above 1 if the mesh is ahead, whether the unit is a rate or a cost. */
  readonly advantage: number
}

export const caseOf = (id: string): string => id.slice(0, id.indexOf('/'))

/** Cases without results are left out. */
export function standings(
  rows: readonly Row[],
  table: readonly TableRow[] = Object.values(SIDE_BY_SIDE).flat()
): Standing[] {
  const best = new Map<string, Standing>()
  const alike: Standing[] = []
  for (const [id, measured, peer] of table) {
    const row = rows.find((each) => each.case === id)
    if (row === undefined || !(row.ratio > 0 && Number.isFinite(row.ratio))) continue
    const name = caseOf(id)
    const advantage = row.unit.endsWith('/s') ? row.ratio : 1 / row.ratio
    const standing = { name, measured, peer, row, advantage }
    if (advantage < (best.get(name)?.advantage ?? Infinity)) best.set(name, standing)
    if (peer === LIKE_FOR_LIKE) alike.push(standing)
  }
  return [...new Set([...best.values(), ...alike])]
}
