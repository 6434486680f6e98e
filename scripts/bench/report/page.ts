/** Renders benchmark results into the marked regions of docs/speed.md and the README. */
import { type Case, latestRelease } from '../cases/types.ts'
import { nameOf, type Row } from '../harness/compare.ts'
import { figure, TO_MICROSECONDS } from '../harness/table.ts'
import { markdown, rounded, withRegions } from './markdown.ts'
import type { Results } from './results.ts'
import { caseOf, standings } from './standings.ts'
import { ALL_ROWS, BOUNDS, COSTS, FIGURES, RELEASE, SIDE_BY_SIDE, type TableRow } from './tables.ts'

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
const RELEASE_LAYOUT: Layout = { head: ['Ratio'], cells: (row) => [ratioOf(row)] }
const FIGURE_LAYOUT: Layout = { head: ['Result'], cells: (row) => [resultOf(row)] }

/** The cases that the page shows, each with only the baselines that it shows. */
export function tabledCases(cases: readonly Case[]): Case[] {
  const ids = new Set(ALL_ROWS.map(([id]) => id))
  return cases.flatMap((it) => {
    const release = it.against.some((baseline) => nameOf(baseline) === 'release') ? [] : [latestRelease(it)]
    const against = [...it.against, ...release].filter((baseline) => ids.has(`${it.name}/${nameOf(baseline)}`))
    return against.length === 0 ? [] : [{ ...it, against }]
  })
}

/** Replaces every generated region of docs/speed.md. Throws if a marker is missing. */
export function renderPage(page: string, results: Results): string {
  const regions: Record<string, string> = {
    run: runTable(results),
    chart: '![The ratio of the mesh to the best peer in each case. The tables below have the figures.](speed.svg)'
  }
  for (const [tables, layout] of [
    [SIDE_BY_SIDE, SIDE_BY_SIDE_LAYOUT],
    [BOUNDS, BOUND_LAYOUT],
    [COSTS, COST_LAYOUT],
    [RELEASE, RELEASE_LAYOUT],
    [FIGURES, FIGURE_LAYOUT]
  ] as const) {
    for (const [name, table] of Object.entries(tables)) regions[name] = renderTable(table, layout, results)
  }
  return withRegions(page, regions)
}

/** Shows every comparison with another system, from the largest lead to the worst loss. */
export function renderReadme(readme: string, { rows }: Results): string {
  const lines = standings(rows)
    .sort((a, b) => b.advantage - a.advantage)
    .map(({ measured, peer, row, advantage }) => [
      measured,
      `${rounded(row.value)} ${row.unit}`,
      `${peer}: ${rounded(row.baseline)}`,
      advantage.toFixed(2)
    ])
  return withRegions(readme, {
    headlines: markdown(['Workload', 'phoenix-mesh', 'Best peer measured', 'Factor'], lines)
  })
}

function runTable({ command, runs, hardware, software, seconds }: Results): string {
  return markdown(
    ['Command', 'Runs of each row', 'Hardware', 'Software', 'Duration'],
    [[`\`${command}\``, String(runs), hardware, software, `${Math.round(seconds / 60)} minutes`]]
  )
}

/** A case with several baselines shows its own cells once, in its first row. */
function renderTable(table: readonly TableRow[], layout: Layout, { rows, missing }: Results): string {
  const lines = table.map(([id, measured, baseline], i) => {
    const name = caseOf(id)
    const row = rows.find((each) => each.case === id)
    const cells = row === undefined ? [missing[name] ?? 'not measured'] : layout.cells(row, baseline)
    const line = [`\`${name}\``, measured, ...layout.head.map((_, column) => cells[column] ?? '')]
    const continues = row !== undefined && i > 0 && caseOf(table[i - 1]![0]) === name
    return continues ? line.fill('', 0, 3) : line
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
function ratioOf({ ratio, samples }: Row): string {
  const ratios = samples.value.map((value, run) => value / samples.baseline[run]!)
  return `${figure(ratio)} ${range(ratios, figure)}`
}

function both(pair: Row['p99'], scale: number): string {
  return pair === undefined ? '' : `${figure(pair.value * scale)} : ${figure(pair.baseline * scale)}`
}
