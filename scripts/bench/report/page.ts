/** Renders benchmark results into the marked regions of docs/speed.md. */
import { availableParallelism, cpus, machine, totalmem, type } from 'node:os'
import type { Case } from '../cases/types.ts'
import { nameOf, type Row } from '../harness/compare.ts'
import { figure } from '../harness/table.ts'
import { FORMATS, TABLES, type TableRow } from './tables.ts'

export const PAGE = new URL('../../../docs/speed.md', import.meta.url)

export interface Results {
  readonly command: string
  readonly seconds: number
  readonly rows: readonly Row[]
  /** Why a case has no rows, by case name. */
  readonly missing: ReadonlyMap<string, string>
}

/** The cases that the page shows, each with only the baselines that it shows. */
export function tabledCases(cases: readonly Case[]): Case[] {
  const ids = new Set(Object.values(TABLES).flatMap((table) => table.map(([id]) => id)))
  return cases.flatMap((it) => {
    if (it.name.startsWith('formats-')) return [it]
    const against = it.against.filter((baseline) => ids.has(`${it.name}/${nameOf(baseline)}`))
    return against.length === 0 ? [] : [{ ...it, against }]
  })
}

/** Replaces every generated region of the page and keeps the text between them. Throws if a marker is missing. */
export function renderPage(page: string, results: Results): string {
  const regions: Record<string, string> = { run: runTable(results), formats: formatsTable(results.rows) }
  for (const [name, table] of Object.entries(TABLES)) regions[name] = comparisonTable(table, results)
  return Object.entries(regions).reduce((text, [name, content]) => {
    const marker = `<!-- table ${name} -->`
    const region = new RegExp(`${marker}.*?<!-- end -->`, 's')
    if (!region.test(text)) throw new Error(`docs/speed.md lacks the marker "${marker}" or its "<!-- end -->".`)
    return text.replace(region, () => `${marker}\n\n${content}\n\n<!-- end -->`)
  }, page)
}

function runTable({ command, seconds }: Results): string {
  const memory = `${Math.round(totalmem() / 2 ** 30)} GiB of memory`
  const hardware = `${cpus()[0]?.model ?? 'Unknown processor'}, ${availableParallelism()} cores, ${memory}`
  const software = `${type()} ${machine()}, Node.js ${process.versions.node}`
  return markdown(
    ['Command', 'Hardware', 'Software', 'Duration'],
    [[`\`${command}\``, hardware, software, `${Math.round(seconds)} s`]]
  )
}

function comparisonTable(table: readonly TableRow[], { rows, missing }: Results): string {
  const lines = table.map(([id, measured, baseline, extras = []]) => {
    const name = id.slice(0, id.indexOf('/'))
    const row = rows.find((each) => each.case === id)
    if (row === undefined) return [`\`${name}\``, measured, missing.get(name) ?? 'not measured', baseline, '', '']
    const details = extras.map((extra) => `; ${extra}: ${rounded(row.extra![extra]!)}`).join('')
    return [
      `\`${name}\``,
      measured,
      `${rounded(row.value)} ${row.unit}${details}`,
      `${baseline}: ${rounded(row.baseline)}`,
      `${figure(row.ratio)}${row.met === false ? ` (goal ${row.aim})` : ''}`,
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

/** Counts are exact. Measurements get three significant digits, since further digits are noise. */
function rounded(value: number): string {
  return value.toLocaleString('en', Number.isInteger(value) ? {} : { maximumSignificantDigits: 3 })
}

function markdown(head: readonly string[], lines: readonly (readonly string[])[]): string {
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}
