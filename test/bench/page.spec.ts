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
import { regionOf, withRegions } from '../../scripts/bench/report/markdown.ts'
import {
  renderPage,
  renderReadme,
  renderSeparateHeadlines,
  renderSeparateTables,
  tabledCases
} from '../../scripts/bench/report/page.ts'
import { newResults, type Results } from '../../scripts/bench/report/results.ts'
import { caseOf } from '../../scripts/bench/report/standings.ts'
import { ALL_ROWS, LIKE_FOR_LIKE, SIDE_BY_SIDE } from '../../scripts/bench/report/tables.ts'
import { rows } from '../kit/markdown.ts'

describe('the generated tables of docs/speed.md', () => {
  const page = readFileSync('docs/speed.md', 'utf8')
  /** A run replaces all tables of this page, because none names a command of its own. */
  const ofOneRun = page.replaceAll('| Command |', '| Run |')
  const readme = readFileSync('README.md', 'utf8')
  const usage = { value: 1, baseline: 1 }
  const row: Row = {
    case: 'peer-acknowledged/tls',
    unit: 'messages/s',
    value: 12_345.6,
    baseline: 2_000,
    ratio: 6.17,
    runs: 3,
    samples: { value: [12_345.6, 9_000, 15_000], baseline: [2_000, 3_000, 1_500] },
    messages: 5_000,
    aim: '≥ 10',
    met: false,
    cpu: usage,
    peakMiB: usage
  }
  const results: Results = { ...newResults('a command', 3), rows: [row], missing: { 'durable-lone': 'failed' } }
  const sideBySide: Row[] = [
    { ...row, case: 'peer-requests/nats', p99: { value: 2_000, baseline: 9_000 } },
    { ...row, case: 'peer-requests/grpc', baseline: 3_000, ratio: 4.12 },
    { ...row, case: 'peer-lone-warm/grpc', unit: 'µs p50', value: 200, baseline: 100, ratio: 2 }
  ]

  it('list exactly the comparisons that --write-docs measures', () => {
    const measured = tabledCases([...peerCases, ...agentCases, ...cases]).flatMap(({ name, against }) =>
      against.map((it) => `${name}/${nameOf(it)}`)
    )
    assert.deepEqual(measured.sort(), ALL_ROWS.map(([id]) => id).sort())
  })

  it('show the command, each figure with its range, and failed cases, but no goals', () => {
    const text = renderPage(page, results)
    assert.match(text, /`a command` \| 3 \| .* cores/)
    assert(
      text.includes(
        '| 12,300 messages/s (9,000–15,000) | A batched loop over TLS: 2,000 (1,500–3,000) | 6.17 (3.00–10.0) |'
      )
    )
    assert(text.includes('| `durable-lone` | One durable message at a time | failed |'))
    assert.doesNotMatch(text, /goal/i)
  })

  it('show the rate of the mesh once, however many peers a case has', () => {
    assert.equal(
      regionOf(renderPage(page, { ...results, rows: sideBySide }), 'peers').match(/12,300 messages/g)!.length,
      1
    )
  })

  it('keep the prose and no figure of an earlier run', () => {
    const text = renderPage(renderPage(ofOneRun, results), { ...results, rows: [] })
    const prose = (markdown: string): string[] => markdown.split('\n').filter((line) => /^[^|!]/.test(line))
    assert(!text.includes('12,300'))
    assert.deepEqual(prose(text), prose(page))
  })

  it('show CPU time and p99 beside each peer', () => {
    const text = renderPage(page, { ...results, rows: sideBySide })
    assert(text.includes('| NATS over TLS: 2,000 (1,500–3,000) | 6.17 (3.00–10.0) | 10.0 : 10.0 | 2.00 : 9.00 |'))
  })

  it('chart each case against its best peer, and a longer time as a loss', () => {
    const bars = renderChart(sideBySide).matchAll(/<rect class="(ahead|behind)".*\n.*>([\d.]+)×/g)
    assert.deepEqual(
      Array.from(bars, ([, side, ratio]) => `${side} ${ratio}`),
      ['ahead 4.12', 'behind 0.50']
    )
  })

  const tableOf = (text: string, name: string): string[][] => rows(regionOf(text, name), /./).slice(2)
  const summary = (text: string): string[][] => tableOf(text, 'summary')

  it('give the summary the best peer of each case, and the losses', () => {
    assert.deepEqual(
      summary(renderPage(page, { ...results, rows: sideBySide })).map((cells) => cells.slice(2)),
      [
        ['gRPC stream: 3,000', '4.12'],
        ['gRPC stream: 100', '0.50, behind']
      ]
    )
  })

  it('show three Restate nodes beside the best peer, and once if they are the best', () => {
    const peers = (ratio: number): string[] => {
      const steps = [
        { ...row, case: 'replicated-steps/restate-3' },
        { ...row, case: 'replicated-steps/restate-1', ratio }
      ]
      assert.match(renderChart(steps), /Restate, three nodes/)
      return summary(renderPage(page, { ...results, rows: steps })).map((cells) => cells[2]!)
    }
    assert.deepEqual(peers(2), ['Restate, three nodes: 2,000', 'Restate, one node: 2,000'])
    assert.deepEqual(peers(9), ['Restate, three nodes: 2,000'])
  })

  it('mark a difference under 10 % as level', () => {
    const level = { ...results, rows: [{ ...row, case: 'agent-tokens/nats', ratio: 0.95 }] }
    assert.match(renderPage(page, level), /\| 0\.95 \(.*\), level \|/)
    assert.match(renderReadme(readme, level), /\| 0\.95, level \|/)
    assert.match(renderChart(level.rows), /<rect class="level"/)
  })

  it('keep the other peers of a case when its first peer is missing', () => {
    const text = renderPage(page, {
      ...results,
      rows: sideBySide.slice(1),
      missing: { 'peer-requests/nats': 'skipped: needs x' }
    })
    assert(text.includes('| Requests | skipped: needs x | NATS over TLS |'))
    assert(text.includes('| Requests | 12,300 messages/s (9,000–15,000) | gRPC stream: '))
  })

  it('are summarised for every measured comparison with another system', () => {
    const compared = new Set(Object.values(SIDE_BY_SIDE).flatMap((table) => table.map(([id]) => caseOf(id))))
    for (const [, name] of page.matchAll(/^\| `(.+?)` \|.*\| (?:not measured|skipped: .*?) \|/gm))
      compared.delete(name!)
    const workloads = (lines: string[][]): number => new Set(lines.map(([workload]) => workload)).size
    assert.equal(workloads(summary(page)), compared.size)
    const best = summary(page).filter(([, , peer]) => !peer!.startsWith(LIKE_FOR_LIKE))
    assert.equal(workloads(best), best.length)
    for (const [workload, mesh, peer] of summary(page)) {
      for (const text of [`| ${workload} | ${mesh} (`, `| ${peer} (`])
        assert(page.includes(text), `docs/speed.md lacks ${text}`)
    }
  })

  it("count each case once, against its best peer, including the cases outside the README's table", () => {
    const mixed = {
      ...results,
      rows: [
        ...sideBySide,
        row,
        { ...row, case: 'peer-bulk/zeromq', ratio: 0.95 },
        { ...row, case: 'replicated-steps/restate-3' },
        { ...row, case: 'replicated-steps/dbos', ratio: 0.8 },
        { ...row, case: 'python-jobs-async/celery', ratio: 0.5 }
      ]
    }
    const text = renderReadme(readme, mixed)
    assert.match(text, /has 4 rows.* ahead in 1, level in 1 and\s\[behind in 2\]/)
    assert.deepEqual(
      tableOf(text, 'headlines').flatMap(([, mesh, ...rest]) => (mesh === 'not measured' ? [] : [rest])),
      [
        ['gRPC stream: 3,000', '4.12'],
        ['DBOS on PostgreSQL: 2,000', '0.80, behind'],
        ['Celery on Redis: 2,000', '0.50']
      ]
    )
    assert.deepEqual(
      tableOf(renderPage(page, mixed), 'behind').map(([, , peer]) => peer),
      ['gRPC stream: 100', 'DBOS on PostgreSQL: 2,000']
    )
  })

  it('agree with the README, which has at most eight rows', () => {
    const headlines = tableOf(readme, 'headlines')
    assert(headlines.length <= 8)
    for (const cells of headlines) {
      const [measured, mesh, peer, factor] = cells
      const text = factor === '' ? `| ${measured} | ${mesh} (` : cells.join(' | ')
      const ownRow = page.split('\n').find((line) => line.startsWith('| `python-') && line.includes(`| ${measured} |`))
      if (factor !== '' && [mesh, peer, factor].every((cell) => ownRow?.includes(`| ${cell} (`))) continue
      assert(cells[1] === 'not measured' || page.includes(text), `docs/speed.md lacks ${text}`)
    }
    assert(readme.includes(`has ${new Set(summary(page).map(([workload]) => workload)).size} rows`))
    assert(readme.includes(`[behind in ${tableOf(page, 'behind').length}]`))
  })

  it('give the README the rows that the next run writes, in the same order', () => {
    const workloads = (text: string): string[] => tableOf(text, 'headlines').map(([workload]) => workload!)
    assert.deepEqual(workloads(readme), workloads(renderReadme(readme, results)))
  })

  it('name the versions that were measured', () => {
    const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
    const text = renderPage(ofOneRun, { ...results, versions: '2.0.0 : 1.0.0' })
    assert(regionOf(text, 'run').includes(`| phoenix-mesh ${version}, `))
    assert(regionOf(text, 'release').includes('| Ratio, 2.0.0 : 1.0.0 |'))
  })

  it('keep a table that names its own command until its case runs again', () => {
    const own = withRegions(page, { limits: '| Command |\n| --- |\n| another command |' })
    const isKept = (run: Partial<Results>): boolean =>
      renderPage(own, { ...results, ...run }).includes('| another command |')
    assert(isKept({}))
    assert(!isKept({ rows: [{ ...row, case: 'replicated-limits-tenants/ten' }] }))
    assert(!isKept({ missing: { 'replicated-limits-tenants': 'failed' } }))
  })

  it('rewrite a single table with its own command, and nothing else', () => {
    const text = renderSeparateTables(page, 'overhead', results)
    assert.match(regionOf(text, 'overhead'), /12,300 messages.*`a command`/s)
    assert.equal(withRegions(text, { overhead: '' }), withRegions(page, { overhead: '' }))
  })

  it("rewrite the README's row of a single table, and nothing else", () => {
    const rows = [{ ...row, case: 'python-jobs-async/celery' }]
    const changed = (prefix: string): string[] =>
      renderSeparateHeadlines(readme, prefix, { ...results, rows })
        .split('\n')
        .filter((line) => !readme.includes(line))
    assert.deepEqual(changed('python'), [
      '| Jobs through one worker on the Python package | 12,300 messages/s | Celery on Redis: 2,000 | 6.17 |'
    ])
    assert.deepEqual(changed('overhead'), [])
    assert.deepEqual(changed('release'), [])
  })

  it('write the other documents when one fails', () => {
    const root = mkdtempSync(join(tmpdir(), 'phoenix-speed-'))
    try {
      cpSync('README.md', join(root, 'README.md'))
      cpSync('docs/speed.md', join(root, 'docs/speed.md'))
      writeFileSync(join(root, 'docs/speed.md'), '# Speed')
      const errors = writeDocuments(
        { ...results, rows: [{ ...row, case: 'agent-tokens/nats' }] },
        pathToFileURL(`${root}/`)
      )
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
