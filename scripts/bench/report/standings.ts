/** Reduces each side-by-side case to one comparison: the mesh against its best peer. */
import type { Row } from '../harness/compare.ts'
import { SIDE_BY_SIDE, type TableRow } from './tables.ts'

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
  for (const [id, measured, peer] of table) {
    const row = rows.find((each) => each.case === id)
    if (row === undefined || !(row.ratio > 0 && Number.isFinite(row.ratio))) continue
    const name = caseOf(id)
    const advantage = row.unit.endsWith('/s') ? row.ratio : 1 / row.ratio
    if (advantage < (best.get(name)?.advantage ?? Infinity)) best.set(name, { name, measured, peer, row, advantage })
  }
  return [...best.values()]
}
