/** Formats the demo's progress and summary for the terminal. */

import type { Outcome, Percentiles, Results } from './outcome.ts'
import type { SupervisedHost } from './supervisor.ts'

const count = (value: number) => value.toLocaleString('en')
const ms = (value: number) => (value >= 100 ? value.toFixed(0) : value >= 10 ? value.toFixed(1) : value.toFixed(2))

export function progressLine(done: number, total: number): string {
  const filled = Math.round((done / total) * 30)
  return `${'█'.repeat(filled)}${'░'.repeat(30 - filled)} ${count(done)} of ${count(total)} records`
}

function columns(rows: readonly (readonly string[])[]): string[] {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)))
  return rows.map(
    (row) =>
      `  ${row
        .map((cell, i) => cell.padEnd(widths[i]!))
        .join('   ')
        .trimEnd()}`
  )
}

function section(title: string, rows: readonly (readonly string[])[]): string[] {
  return ['', title, ...columns(rows)]
}

const shortId = (peerId: string) => `…${peerId.slice(-8)}`

function places(mesh: readonly SupervisedHost[]): string[][] {
  return mesh.map(({ plan, starts, killed }) => [
    plan.name,
    `${plan.region}, ${plan.zone}`,
    shortId(starts[0]!.peerId),
    `process ${starts.map(({ pid }) => (killed.has(pid) ? `${pid} (killed)` : pid)).join(', ')}`,
    `${plan.agents.join(', ')}${plan.isVoter ? '; voter' : ''}`
  ])
}

function counts(outcome: Results): string[][] {
  const { entered, left, outOfOrder, enrichedBy, statistics, alerts, stream, airports, reports } = outcome
  const shares = (by: Record<string, number>) =>
    Object.entries(by)
      .map(([host, times]) => `${count(times)} by ${host}`)
      .join(', ')
  return [
    ['records in', count(entered)],
    ['enriched', shares(enrichedBy)],
    ['results out', `${count(left)}, ${outOfOrder === 0 ? 'in the order they entered' : `${outOfOrder} out of order`}`],
    [
      'counted',
      `${count(statistics.counted)}: ${count(statistics.quake.count)} earthquakes, ${count(statistics.flight.count)} flights, ${count(statistics.weather.count)} days of weather`
    ],
    [
      'alerts',
      `${count(alerts.all)}, including ${alerts.strongQuakes} earthquakes of magnitude 5.5 or more and ${alerts.longDelays} delays of 3 hours or more`
    ],
    ['streamed', `${stream.days} days of 2014, ${(stream.rain / 10).toFixed(1)} mm of rain, across a cut connection`],
    ['airport lookups', `${count(airports.asked)}, answered ${shares(airports.answeredBy)}`],
    ['replicated jobs', `${Object.keys(reports).length} results, read after their submitter and the leader were killed`]
  ]
}

function findings({ statistics: { quake, flight, weather }, reports }: Results): string[][] {
  const [month, { rain }] = Object.entries(reports).toSorted(([, a], [, b]) => b.rain - a.rain)[0]!
  const top = (sums: Record<string, number>) =>
    Object.entries(sums)
      .toSorted(([, a], [, b]) => b - a)
      .slice(0, 3)
      .map(([name, value]) => `${name} ${count(value)}`)
      .join(', ')
  return [
    ['earthquakes', `strongest ${quake.strongest}; most in ${top(quake.byArea)}`],
    [
      'flights',
      `${((flight.late / flight.count) * 100).toFixed(1)} % late, ${(flight.minutes / flight.count).toFixed(1)} min on average; most from ${top(flight.byState)}`
    ],
    [
      'weather',
      `${(weather.rain / 10).toFixed(1)} mm of rain, hottest day ${(weather.hottest / 10).toFixed(1)} °C; ${top(weather.bySky)} days`
    ],
    ['wettest month', `${month}, with ${(rain / 10).toFixed(1)} mm of rain`]
  ]
}

function latencies({ latency }: Outcome): string[][] {
  const row = (name: string, { count: times, p50, p99, max }: Percentiles) => [
    name,
    count(times),
    ms(p50),
    ms(p99),
    ms(max)
  ]
  return [
    ['', 'count', 'p50', 'p99', 'max'],
    row('pipeline, three stages', latency.pipeline),
    row('statistics request', latency.statistics),
    row('airport request', latency.airports),
    row('alert, publish to delivery', latency.alerts)
  ]
}

export function summary(outcome: Results, mesh: readonly SupervisedHost[], differences: readonly string[]): string {
  const calls = outcome.stages.reduce((sum, stage) => sum + stage.in + stage.out, 0)
  const perSecond = Math.round((calls + outcome.alerts.all) / outcome.seconds)
  const verdict =
    differences.length === 0
      ? ['', `All results match the source data. ${count(perSecond)} messages/s for ${outcome.seconds.toFixed(1)} s.`]
      : ['', 'These results do NOT match the source data:', ...differences.map((difference) => `  ${difference}`)]
  return [
    ...section('Hosts', places(mesh)),
    ...section('Counts', counts(outcome)),
    ...section('Findings', findings(outcome)),
    ...section('Stages', [
      ['', 'in', 'out', 'retries'],
      ...outcome.stages.map((it) => [it.name, count(it.in), count(it.out), count(it.retried)])
    ]),
    ...section('Latency in ms', latencies(outcome)),
    ...verdict
  ].join('\n')
}

/** The dashboard's link and example commands for the running mesh. */
export function exampleCommands(mesh: readonly SupervisedHost[], dashboard: string): string {
  const join = `--bootstrap ${mesh[0]!.starts[0]!.addresses[0]}`
  const lines = [
    `npm run phoenix -- peers ${join}`,
    `npm run phoenix -- agents ${join}`,
    `npm run phoenix -- request atlas '"SEA"' --type airport ${join}`,
    `npm run phoenix -- request aggregator --type statistics ${join}`
  ]
  return [
    '',
    'The mesh stays up, under a light load. Watch it in a browser:',
    `  ${dashboard}`,
    'Or from another terminal:',
    ...lines.map((line) => `  ${line}`),
    'Press Ctrl-C to stop it.'
  ].join('\n')
}
