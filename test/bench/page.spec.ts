import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { agentCases } from '../../scripts/bench/cases/agents.ts'
import { cases } from '../../scripts/bench/cases/index.ts'
import { peerCases } from '../../scripts/bench/cases/peers.ts'
import { nameOf, type Row } from '../../scripts/bench/harness/compare.ts'
import { renderChart } from '../../scripts/bench/report/chart.ts'
import { writeDocuments } from '../../scripts/bench/report/documents.ts'
import { renderPage, renderReadme, tabledCases } from '../../scripts/bench/report/page.ts'
import { newResults, type Results } from '../../scripts/bench/report/results.ts'
import { SIDE_BY_SIDE, TABLES } from '../../scripts/bench/report/tables.ts'

describe('the generated tables of docs/speed.md', () => {
  const page = readFileSync('docs/speed.md', 'utf8')
  const readme = readFileSync('README.md', 'utf8')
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
  const results: Results = { ...newResults('a command'), rows: [row], missing: { durable: 'failed' } }
  const sideBySide: Row[] = [
    { ...row, case: 'peer-requests/nats', p99: { value: 2_000, baseline: 9_000 } },
    { ...row, case: 'peer-requests/grpc', baseline: 3_000, ratio: 4.12 },
    { ...row, case: 'peer-lone-warm/grpc', unit: 'µs p50', value: 200, baseline: 100, ratio: 2 }
  ]

  it('list exactly the comparisons that --write-docs measures', () => {
    const measured = tabledCases([...peerCases, ...agentCases, ...cases]).flatMap(({ name, against }) =>
      against.map((it) => `${name}/${nameOf(it)}`)
    )
    const listed = Object.values({ ...SIDE_BY_SIDE, ...TABLES }).flatMap((table) => table.map(([id]) => id))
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
    const prose = (markdown: string): string[] => markdown.split('\n').filter((line) => /^[^|!]/.test(line))
    assert(!text.includes('12,300'))
    assert.deepEqual(prose(text), prose(page))
  })

  it('show CPU time and p99 beside each peer', () => {
    const text = renderPage(page, { ...results, rows: sideBySide })
    assert(text.includes('| NATS over TLS: 2,000 | 6.17 (goal ≥ 10) | 10.0 : 10.0 | 2.00 : 9.00 |'))
  })

  it('chart each case against its best peer, and a longer time as a loss', () => {
    const bars = renderChart(sideBySide).matchAll(/<rect class="(ahead|behind)".*\n.*>([\d.]+)×/g)
    assert.deepEqual(
      Array.from(bars, ([, side, ratio]) => `${side} ${ratio}`),
      ['ahead 4.12', 'behind 0.50']
    )
  })

  it('give the README only figures that are on the page', () => {
    const figures = (text: string): string[] => {
      const [region] = /<!-- table headlines -->.*?<!-- end -->/s.exec(text)!
      return region.match(/^\| .*\d \|$/gm) ?? []
    }
    const fresh = { ...results, rows: sideBySide }
    assert.equal(figures(renderReadme(readme, fresh)).length, 2)
    for (const line of figures(renderReadme(readme, fresh))) assert(renderPage(page, fresh).includes(line), line)
    for (const line of figures(readme)) assert(page.includes(line), `docs/speed.md lacks ${line}`)
  })

  it('write the other documents when one fails', () => {
    const root = mkdtempSync(join(tmpdir(), 'phoenix-speed-'))
    try {
      cpSync('README.md', join(root, 'README.md'))
      cpSync('docs/speed.md', join(root, 'docs/speed.md'))
      writeFileSync(join(root, 'docs/speed.md'), '# Speed')
      const errors = writeDocuments({ ...results, rows: sideBySide }, pathToFileURL(`${root}/`))
      assert.deepEqual(
        errors.map(({ message }) => message),
        ['Cannot write docs/speed.md.']
      )
      for (const path of ['README.md', 'docs/speed.svg']) assert.match(readFileSync(join(root, path), 'utf8'), /12,300/)
    } finally {
      rmSync(root, { recursive: true })
    }
  })

  it('refuse a page without markers', () => {
    assert.throws(() => renderPage('# Speed', results), /lacks the marker/)
  })
})
