/** Formats benchmark results as a text table. */

import { isLevel, type Row } from './compare.ts'

const HEAD = [
  'case',
  'unit',
  'baseline',
  'mesh',
  'ratio',
  'goal',
  '',
  'CPU µs/op (mesh : baseline)',
  'p99 µs',
  'peak MiB',
  'runs',
  'details'
]
/** From seconds per 100,000 operations to µs per operation. */
export const TO_MICROSECONDS = 10

export function figure(value: number): string {
  const digits = Math.abs(value) >= 100 ? 0 : Math.abs(value) >= 10 ? 1 : 2
  return value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits })
}

/** Follows the ratio of a row that is level with a measured baseline. */
export function levelNote({ ratio, samples }: Row): string {
  return samples.baseline.length > 0 && isLevel(ratio) ? ', level' : ''
}

function cells(row: Row): string[] {
  return [
    row.case,
    row.unit,
    Number.isNaN(row.baseline) ? '' : figure(row.baseline),
    figure(row.value),
    Number.isNaN(row.baseline) ? '' : `${figure(row.ratio)}${levelNote(row)}`,
    row.aim ?? '',
    row.met === undefined ? '' : row.met ? '✓' : '✗',
    `${figure(row.cpu.value * TO_MICROSECONDS)} : ${figure(row.cpu.baseline * TO_MICROSECONDS)}`,
    row.p99 === undefined ? '' : `${figure(row.p99.value)} : ${figure(row.p99.baseline)}`,
    `${figure(row.peakMiB.value)} : ${figure(row.peakMiB.baseline)}`,
    String(row.runs),
    Object.entries(row.extra ?? {})
      .map(([name, value]) => `${name} ${figure(value)}`)
      .join(', ')
  ]
}

export function table(rows: readonly Row[]): string {
  const lines = [HEAD, ...rows.map(cells)]
  const widths = HEAD.map((_, column) => Math.max(...lines.map((line) => line[column]!.length)))
  const left = new Set([0, 1, 5, 6, 11])
  const text = lines.map((line) =>
    line
      .map((cell, i) => (left.has(i) ? cell.padEnd(widths[i]!) : cell.padStart(widths[i]!)))
      .join('  ')
      .trimEnd()
  )
  text.splice(1, 0, widths.map((width) => '─'.repeat(width)).join('  '))
  return text.join('\n')
}
