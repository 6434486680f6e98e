/** Renders benchmark results into the marked regions of docs/speed.md and the README. */
import type { Case } from '../cases/types.ts'
import { nameOf, type Row } from '../harness/compare.ts'
import { figure, TO_MICROSECONDS } from '../harness/table.ts'
import { markdown, rounded, withRegions } from './markdown.ts'
import type { Results } from './results.ts'
import { caseOf, standings } from './standings.ts'
import { FORMATS, HEADLINES, SIDE_BY_SIDE, TABLES, type TableRow } from './tables.ts'

/** The cases that the page shows, each with only the baselines that it shows. */
export function tabledCases(cases: readonly Case[]): Case[] {
  const ids = new Set(Object.values({ ...SIDE_BY_SIDE, ...TABLES }).flatMap((table) => table.map(([id]) => id)))
  return cases.flatMap((it) => {
    if (it.name.startsWith('formats-')) return [it]
    const against = it.against.filter((baseline) => ids.has(`${it.name}/${nameOf(baseline)}`))
    return against.length === 0 ? [] : [{ ...it, against }]
  })
}

/** Replaces every generated region of docs/speed.md. Throws if a marker is missing. */
export function renderPage(page: string, results: Results): string {
  const regions: Record<string, string> = {
    run: runTable(results),
    chart: '![The ratio of the mesh to the best peer in each case. The tables below have the figures.](speed.svg)',
    formats: formatsTable(results.rows)
  }
  for (const [name, table] of Object.entries(SIDE_BY_SIDE)) regions[name] = peerTable(table, results)
  for (const [name, table] of Object.entries(TABLES)) regions[name] = comparisonTable(table, results)
  return withRegions(page, regions)
}

export function renderReadme(readme: string, { rows }: Results): string {
  const lines = standings(rows)
    .filter(({ name }) => HEADLINES.includes(name))
    .map(({ measured, peer, row }) => [
      measured,
      `${rounded(row.value)} ${row.unit}`,
      `${peer}: ${rounded(row.baseline)}`
    ])
  return withRegions(readme, { headlines: markdown(['Workload', 'phoenix-mesh', 'Best peer measured'], lines) })
}

function runTable({ command, hardware, software, seconds }: Results): string {
  return markdown(
    ['Command', 'Hardware', 'Software', 'Duration'],
    [[`\`${command}\``, hardware, software, `${Math.round(seconds)} s`]]
  )
}

const ratioOf = (row: Row): string => `${figure(row.ratio)}${row.met === false ? ` (goal ${row.aim})` : ''}`

function peerTable(table: readonly TableRow[], { rows, missing }: Results): string {
  const both = (pair: Row['p99'], scale: number): string =>
    pair === undefined ? '' : `${figure(pair.value * scale)} : ${figure(pair.baseline * scale)}`
  const lines = table.map(([id, measured, peer]) => {
    const name = caseOf(id)
    const row = rows.find((each) => each.case === id)
    if (row === undefined) return [`\`${name}\``, measured, missing[name] ?? 'not measured', peer, '', '', '']
    return [
      `\`${name}\``,
      measured,
      `${rounded(row.value)} ${row.unit}`,
      `${peer}: ${rounded(row.baseline)}`,
      ratioOf(row),
      both(row.cpu, TO_MICROSECONDS),
      both(row.p99, 1 / 1_000)
    ]
  })
  return markdown(
    ['Case', 'Measures', 'Mesh', 'Peer', 'Ratio', 'CPU µs each, mesh : peer', 'p99 ms, mesh : peer'],
    lines
  )
}

function comparisonTable(table: readonly TableRow[], { rows, missing }: Results): string {
  const lines = table.map(([id, measured, baseline, extras = []]) => {
    const name = caseOf(id)
    const row = rows.find((each) => each.case === id)
    if (row === undefined) return [`\`${name}\``, measured, missing[name] ?? 'not measured', baseline, '', '']
    const details = extras.map((extra) => `; ${extra}: ${rounded(row.extra?.[extra] ?? Number.NaN)}`).join('')
    return [
      `\`${name}\``,
      measured,
      `${rounded(row.value)} ${row.unit}${details}`,
      `${baseline}: ${rounded(row.baseline)}`,
      ratioOf(row),
      `${row.runs} × ${row.messages.toLocaleString('en')}`
    ]
  })
  return markdown(['Case', 'Measures', 'Result', 'Baseline', 'Ratio', 'Runs × operations'], lines)
}

/** In the format cases Protobuf is the measured side, and every other format is a baseline. */
function formatsTable(rows: readonly Row[]): string {
  const cell = (format: string, size: string): string => {
    const values = ['write', 'read', 'bytes'].map((what) => {
      const row = rows.find((it) => it.case === `formats-${size}-${what}/${format === 'protobuf' ? 'json' : format}`)
      return format === 'protobuf' ? row?.value : row?.baseline
    })
    return values.every((value) => value !== undefined) ? values.map(rounded).join(' / ') : ''
  }
  const lines = Object.entries(FORMATS).map(([format, label]) => [
    label,
    ...['small', 'medium', 'large'].map((size) => cell(format, size))
  ])
  return markdown(['Format', 'One flight', 'Ten earthquakes in GeoJSON', '1,000 films'], lines)
}
