import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { cases } from '../../scripts/bench/cases/index.ts'
import { nameOf, type Row } from '../../scripts/bench/harness/compare.ts'
import { PAGE, type Results, renderPage, tabledCases } from '../../scripts/bench/report/page.ts'
import { TABLES } from '../../scripts/bench/report/tables.ts'

describe('the generated tables of docs/speed.md', () => {
  const page = readFileSync(PAGE, 'utf8')
  const usage = { value: 1, baseline: 1 }
  const row: Row = {
    case: 'one-way/plain',
    unit: 'messages/s',
    value: 12_345.6,
    baseline: 2_000,
    ratio: 6.17,
    runs: 3,
    messages: 5_000,
    aim: '≥ 10',
    met: false,
    cpu: usage,
    peakMiB: usage
  }
  const results: Results = { command: 'a command', seconds: 9, rows: [row], missing: new Map([['durable', 'failed']]) }

  it('list exactly the comparisons that --write-docs measures', () => {
    const measured = tabledCases(cases).flatMap(({ name, against }) => against.map((it) => `${name}/${nameOf(it)}`))
    const listed = Object.values(TABLES).flatMap((table) => table.map(([id]) => id))
    assert.deepEqual(measured.filter((id) => !id.startsWith('formats-')).sort(), listed.sort())
  })

  it('show the command, the figures, missed goals and failed cases', () => {
    const text = renderPage(page, results)
    assert.match(text, /`a command` .* cores/)
    assert(text.includes('| 12,300 messages/s | Plain libp2p: 2,000 | 6.17 (goal ≥ 10) | 3 × 5,000 |'))
    assert(text.includes('| `durable` | Durable messages | failed |'))
  })

  it('keep the prose and no figure of an earlier run', () => {
    const text = renderPage(renderPage(page, results), { ...results, rows: [] })
    const prose = (markdown: string): string[] => markdown.split('\n').filter((line) => /^[^|]/.test(line))
    assert(!text.includes('12,300'))
    assert.deepEqual(prose(text), prose(page))
  })

  it('refuse a page without markers', () => {
    assert.throws(() => renderPage('# Speed', results), /lacks the marker/)
  })
})
