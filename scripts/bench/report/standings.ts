/** Reduces each side-by-side case to the mesh against its best peer, and against a like-for-like peer. */
import { isLevel, type Row } from '../harness/compare.ts'
import { LIKE_FOR_LIKE, SIDE_BY_SIDE } from './tables.ts'

export interface Standing {
  readonly name: string
  readonly measured: string
  readonly peer: string
  readonly row: Row
  /** Above 1 if the mesh is ahead, whether the unit is a rate or a cost. */
  readonly advantage: number
}

export const caseOf = (id: string): string => id.slice(0, id.indexOf('/'))

export function verdictOf({ advantage }: Standing): 'ahead' | 'level' | 'behind' {
  if (isLevel(advantage)) return 'level'
  return advantage > 1 ? 'ahead' : 'behind'
}

/** One standing for each case that has results, so that a case counts once however many slower peers it has. */
export function againstBest(rows: readonly Row[]): Standing[] {
  return Array.from(Map.groupBy(againstEach(rows), ({ name }) => name).values(), (peers) =>
    peers.reduce((best, standing) => (standing.advantage < best.advantage ? standing : best))
  )
}

/** The best and the like-for-like peers, from the largest lead to the worst loss. */
export function standings(rows: readonly Row[]): Standing[] {
  const best = new Set(againstBest(rows).map(({ row }) => row))
  return againstEach(rows)
    .filter(({ row, peer }) => best.has(row) || peer === LIKE_FOR_LIKE)
    .sort((a, b) => b.advantage - a.advantage)
}

function againstEach(rows: readonly Row[]): Standing[] {
  return Object.values(SIDE_BY_SIDE)
    .flat()
    .flatMap(([id, measured, peer]) => {
      const row = rows.find((each) => each.case === id)
      if (row === undefined || !(row.ratio > 0 && Number.isFinite(row.ratio))) return []
      return { name: caseOf(id), measured, peer, row, advantage: row.unit.endsWith('/s') ? row.ratio : 1 / row.ratio }
    })
}
