/** Renders benchmark results into the marked regions of docs/speed.md and the README. */
import { type Case, latestRelease } from '../cases/types.ts'
import { nameOf, type Row } from '../harness/compare.ts'
import { figure, levelNote, TO_MICROSECONDS } from '../harness/table.ts'
import { markdown, regionOf, rounded, withRegions } from './markdown.ts'
import type { Results } from './results.ts'
import { againstBest, caseOf, type Standing, standings, verdictOf } from './standings.ts'
import {
  ALL_ROWS,
  BOUNDS,
  COSTS,
  FIGURES,
  HEADLINES,
  MEASURED_LAST,
  PYTHON,
  RELEASE,
  SIDE_BY_SIDE,
  type TableRow
} from './tables.ts'

/** The columns of a kind of table, after the case's name and what it measures. */
interface Layout {
  readonly head: readonly string[]
  cells(row: Row, baseline: string): string[]
}

const SIDE_BY_SIDE_LAYOUT: Layout = {
  head: ['Mesh', 'Peer', 'Ratio', 'CPU µs each, mesh : peer', 'p99 ms, mesh : peer'],
  cells: (row, peer) => [...BOUND_LAYOUT.cells(row, peer), both(row.cpu, TO_MICROSECONDS), both(row.p99, 1 / 1_000)]
}
const BOUND_LAYOUT: Layout = {
  head: ['Mesh', 'Baseline', 'Ratio'],
  cells: (row, baseline) => [
    resultOf(row),
    `${baseline}: ${rounded(row.baseline)} ${range(row.samples.baseline, rounded)}`,
    ratioOf(row)
  ]
}
const COST_LAYOUT: Layout = { head: ['Compared with', 'Ratio'], cells: (row, baseline) => [baseline, ratioOf(row)] }
const FIGURE_LAYOUT: Layout = { head: ['Result'], cells: (row) => [resultOf(row)] }
const TABLES = { ...SIDE_BY_SIDE, ...PYTHON, ...BOUNDS, ...COSTS, ...RELEASE, ...FIGURES }
const SUMMARY_HEAD = ['Workload', 'phoenix-mesh', 'Peer', 'Factor']

/** The cases that the page shows, each with only the baselines that it shows, in the order of the run. */
export function tabledCases(cases: readonly Case[], rows: readonly TableRow[] = ALL_ROWS): Case[] {
  const ids = new Set(rows.map(([id]) => id))
  const rank = ({ name }: Case): number => MEASURED_LAST.findIndex((table) => table.some(([id]) => caseOf(id) === name))
  return cases
    .toSorted((a, b) => rank(a) - rank(b))
    .flatMap((it) => {
      const release = it.against.some((baseline) => nameOf(baseline) === 'release') ? [] : [latestRelease(it)]
      const against = [...it.against, ...release].filter((baseline) => ids.has(`${it.name}/${nameOf(baseline)}`))
      return against.length === 0 ? [] : [{ ...it, against }]
    })
}

/** Replaces the generated regions of docs/speed.md. Throws if a marker is missing. */
export function renderPage(page: string, results: Results): string {
  const behind = againstBest(results.rows).filter((standing) => verdictOf(standing) === 'behind')
  const regions: Record<string, string> = {
    run: runTable(results),
    summary: markdown(SUMMARY_HEAD, standings(results.rows).map(summaryCells)),
    behind: markdown(SUMMARY_HEAD, behind.sort((a, b) => a.advantage - b.advantage).map(summaryCells)),
    chart:
      '![The ratio of the mesh to the best peer in each case, and to three Restate nodes. The tables below have the figures.](speed.svg)'
  }
  for (const [name, table] of Object.entries(TABLES)) {
    if (!keepsOwnRun(regionOf(page, name), table, results)) regions[name] = renderTable(name, results)
  }
  return withRegions(page, regions)
}

/** The tables whose names start with `prefix` and that may have a run of their own, because no summary repeats them. */
export function separateTables(prefix: string): [name: string, table: readonly TableRow[]][] {
  return Object.entries({ ...PYTHON, ...BOUNDS, ...RELEASE, ...FIGURES }).filter(([name]) => name.startsWith(prefix))
}

/** Replaces only those tables. Each then names its own command and hardware. */
export function renderSeparateTables(page: string, prefix: string, results: Results): string {
  const regions = separateTables(prefix).map(([name]) => [
    name,
    `${renderTable(name, results)}\n\n${runTable(results)}`
  ])
  return withRegions(page, Object.fromEntries(regions))
}

/** Replaces only the README's rows that repeat one of those tables. */
export function renderSeparateHeadlines(readme: string, prefix: string, { rows }: Results): string {
  // The comparison with a release has the same cases as the README, but none of their peers.
  const tables = separateTables(prefix).filter(([name]) => !(name in RELEASE))
  const names = tables.flatMap(([, table]) => table.map(([id]) => caseOf(id)))
  const lines = HEADLINES.filter((name) => names.includes(name)).map((name) => cellsOutsideSummary(name, rows))
  const rewrite = (line: string): string => {
    const cells = lines.find(([measured]) => line.startsWith(`| ${measured} |`))
    return cells === undefined ? line : `| ${cells.join(' | ')} |`
  }
  return readme.split('\n').map(rewrite).join('\n')
}

function layoutOf(name: string, results: Results): Layout {
  if (name in RELEASE) return releaseLayout(results)
  if (name in BOUNDS) return BOUND_LAYOUT
  if (name in COSTS) return COST_LAYOUT
  return name in FIGURES ? FIGURE_LAYOUT : SIDE_BY_SIDE_LAYOUT
}

/** The head names the measured versions, because the figures stay on the page after the next release. */
function releaseLayout({ versions }: Results): Layout {
  return { head: [versions === undefined ? 'Ratio' : `Ratio, ${versions}`], cells: (row) => [ratioOf(row)] }
}

/** A table that names its own command and hardware stays until a run has tried one of its cases. */
function keepsOwnRun(region: string, table: readonly TableRow[], { rows, missing }: Results): boolean {
  const wasTried = ([id]: TableRow): boolean => rows.some((row) => row.case === id) || missing[caseOf(id)] === 'failed'
  return region.includes('| Command |') && !table.some(wasTried)
}

/** Shows the headline cases, and counts all comparisons with other systems so that the selection hides no loss. */
export function renderReadme(readme: string, { rows }: Results): string {
  const all = againstBest(rows)
  const { ahead = [], level = [], behind = [] } = Object.groupBy(all, verdictOf)
  const lines = HEADLINES.map((name) => {
    const standing = all.find((each) => each.name === name)
    return standing === undefined ? cellsOutsideSummary(name, rows) : summaryCells(standing)
  })
  const count =
    `The full comparison has ${all.length} rows, each one workload against its best peer. The mesh is ahead in ` +
    `${ahead.length}, level in ${level.length} and\n[behind in ${behind.length}](docs/speed.md#where-the-mesh-is-behind).`
  return withRegions(readme, { headlines: `${markdown(SUMMARY_HEAD, lines)}\n\n${count}` })
}

function summaryCells(standing: Standing): string[] {
  const { measured, peer, row, advantage } = standing
  const factor = `${advantage.toFixed(2)}${verdictOf(standing) === 'behind' ? ', behind' : levelNote(row)}`
  return [measured, `${rounded(row.value)} ${row.unit}`, `${peer}: ${rounded(row.baseline)}`, factor]
}

function cellsOutsideSummary(name: string, rows: readonly Row[]): string[] {
  const [id, measured, peer] = ALL_ROWS.find(([each]) => caseOf(each) === name)!
  const row = rows.find((each) => each.case === id)
  if (row === undefined) return [measured, 'not measured', 'none measured', '']
  return [measured, `${rounded(row.value)} ${row.unit}`, `${peer}: ${rounded(row.baseline)}`, row.ratio.toFixed(2)]
}

function runTable({ command, runs, hardware, software, seconds }: Results): string {
  return markdown(
    ['Command', 'Runs of each row', 'Hardware', 'Software', 'Duration'],
    [[`\`${command}\``, String(runs), hardware, software, `${Math.round(seconds / 60)} minutes`]]
  )
}

/** A case with several baselines shows its own cells once, in its first measured row. */
function renderTable(tableName: string, results: Results): string {
  const { rows, missing } = results
  const layout = layoutOf(tableName, results)
  const shown = new Set<string>()
  const lines = TABLES[tableName]!.map(([id, measured, baseline]) => {
    const name = caseOf(id)
    const row = rows.find((each) => each.case === id)
    const cells =
      row === undefined
        ? [missing[id] ?? missing[name] ?? 'not measured', layout === SIDE_BY_SIDE_LAYOUT ? baseline : '']
        : layout.cells(row, baseline)
    const line = [`\`${name}\``, measured, ...layout.head.map((_, column) => cells[column] ?? '')]
    if (row === undefined) return line
    if (shown.has(name)) line.fill('', 0, 3)
    shown.add(name)
    return line
  })
  return markdown(['Case', 'Measures', ...layout.head], lines)
}

function range(samples: readonly number[], format: (value: number) => string): string {
  return `(${format(Math.min(...samples))}–${format(Math.max(...samples))})`
}

function resultOf(row: Row): string {
  return `${rounded(row.value)} ${row.unit} ${range(row.samples.value, rounded)}`
}

/** The row's ratio, and the range of the ratios within each run. */
function ratioOf(row: Row): string {
  const { ratio, samples } = row
  const ratios = samples.value.map((value, run) => value / samples.baseline[run]!)
  return `${figure(ratio)} ${range(ratios, figure)}${levelNote(row)}`
}

function both(pair: Row['p99'], scale: number): string {
  return pair === undefined ? '' : `${figure(pair.value * scale)} : ${figure(pair.baseline * scale)}`
}
