/** Measures and tabulates the time that tests take. */

import { readFileSync } from 'node:fs'
import type { Cost, Report } from './report.ts'

/** Linux reports times in hundredths of a second on all the architectures that Node.js supports. */
const TICKS_PER_SECOND = 100
/** A test gets its own row in the table from this CPU time or wall time, in seconds. */
const NOTABLE: Cost = { cpu: 0.5, wall: 5 }

/** Returns a function that gives the cost since its previous call. */
export function stopwatch(): () => Cost {
  let last = spent()
  return () => {
    const before = last
    last = spent()
    return { wall: last.wall - before.wall, cpu: last.cpu - before.cpu }
  }
}

/** The cost of this process so far. */
export function spent(): Cost {
  const { user, system } = process.cpuUsage()
  return { wall: process.uptime(), cpu: (user + system) / 1e6 + cpuOfExitedChildren() }
}

function cpuOfExitedChildren(): number {
  if (process.platform !== 'linux') return 0
  // These are the fields `cutime` and `cstime` of proc(5). The process name before them may contain spaces.
  const stat = readFileSync('/proc/self/stat', 'latin1')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return (Number(fields[13]) + Number(fields[14])) / TICKS_PER_SECOND
}

/** A table of the files and their notable tests, with the highest CPU time last. */
export function costTable(reports: ReadonlyMap<string, Report>): string {
  const row = ({ cpu, wall }: Cost, name: string): string =>
    `${cpu.toFixed(1).padStart(7)} ${wall.toFixed(1).padStart(7)}  ${name}`
  const rows = [...reports]
    .sort(([, a], [, b]) => a.cpu - b.cpu)
    .flatMap(([file, report]) => [
      row(report, file),
      ...report.passed
        .filter(({ cpu, wall }) => cpu >= NOTABLE.cpu || wall >= NOTABLE.wall)
        .map((test) => row(test, `  ${test.title}`))
    ])
  return ['  CPU s  wall s', ...rows].join('\n')
}
