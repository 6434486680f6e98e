/** Summarizes reported departures: which node reported which, and why. */

const MAX_GROUPS = 20
const MAX_NAMES = 5

/** One node's report that another is gone. All nodes are given by name. */
export interface DepartureReport {
  /** Wall-clock ms. */
  at: number
  reporter: string
  subject: string
  /** The cause in membership's `Verdict`, or the reason if the node was not declared dead. */
  cause: string
  accusers: string[]
}

/**
 * One line per reporter and cause, earliest first. Reports that only repeat another node's verdict follow, with one
 * line per subject. `start` is the wall-clock time from which seconds are counted.
 */
export function describeDepartures(reports: readonly DepartureReport[], start: number): string[] {
  const { own = [], repeated = [] } = Object.groupBy(
    reports.toSorted((a, b) => a.at - b.at),
    ({ cause }) => (cause === 'reported' ? 'repeated' : 'own')
  )
  const describe = (group: DepartureReport[]): string =>
    `${((group[0]!.at - start) / 1e3).toFixed(1)} s: ${list(group.map(({ reporter }) => reporter))} dropped ` +
    `${list(group.map(({ subject }) => subject))} (${group[0]!.cause}; ` +
    `accusers: ${list(group.flatMap(({ accusers }) => accusers))})`
  return [
    Map.groupBy(own, ({ reporter, cause }) => `${reporter} ${cause}`),
    Map.groupBy(repeated, ({ subject }) => subject)
  ].flatMap((groups) => truncate([...groups.values()].map(describe), MAX_GROUPS))
}

function list(names: string[]): string {
  return truncate([...new Set(names)], MAX_NAMES).join(', ') || 'none'
}

function truncate(items: string[], max: number): string[] {
  return items.length > max ? [...items.slice(0, max), `and ${items.length - max} more`] : items
}
