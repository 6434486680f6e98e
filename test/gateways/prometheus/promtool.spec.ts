import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse } from 'yaml'
import { createNode } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { needs } from '../../kit/programs.ts'
import { ROOT } from '../../kit/project.ts'

const RULES = join(ROOT, 'examples/deploy/prometheus-alerts.yaml')
const GRAFANA = join(ROOT, 'examples/deploy/grafana-dashboard.json')

/** Series that trigger each alert and no other, one sample a minute. */
const INCIDENTS: Record<string, Record<string, string>> = {
  PhoenixNodeDown: { up: '1 0x44', phoenix_node_info: '1 stale' },
  PhoenixNodeIsolated: { 'phoenix_members{state="alive"}': '0x45', 'phoenix_node_info{name="second"}': '1x45' },
  PhoenixNodeOverloaded: { phoenix_overload_level: '2x45' },
  PhoenixAgentFailing: { phoenix_agent_failures_total: '0+5x45' },
  PhoenixAgentStalled: { phoenix_agent_handled_total: '7x45', phoenix_agent_failures_total: '0x45' },
  PhoenixJobsWithoutWorker: {
    'phoenix_jobs_waiting{reason="no-worker",instance="former"}': '3x38 stale',
    'phoenix_jobs_waiting{reason="no-worker",instance="leader"}': '_x40 3x5'
  },
  PhoenixOutboxGrowing: { phoenix_outbox_messages: '2000+10x45' },
  PhoenixDeadLetters: { phoenix_dead_letters: '1x45' },
  PhoenixJobsFailing: { 'phoenix_replicated_jobs{state="failed"}': '2x40 3x4' },
  PhoenixMessagesDropped: { phoenix_dropped_total: '0+1x45' },
  PhoenixCircuitOpen: { 'phoenix_circuits{state="open"}': '1x45' },
  PhoenixSubscriberLagging: { phoenix_subscription_lag_messages: '5000x45' },
  PhoenixPositionLagging: {
    'phoenix_position_lag_messages{instance="former"}': '30000x38 stale',
    'phoenix_position_lag_messages{instance="leader"}': '_x40 30000x5'
  },
  PhoenixPositionStalled: { phoenix_position_oldest_unread_seconds: '0+60x45' },
  PhoenixGroupWithoutLeader: { phoenix_consensus_has_leader: '0x45' },
  PhoenixFollowerLagging: { phoenix_consensus_lag_entries: '5000x45' },
  PhoenixVoterDisksFilling: { phoenix_consensus_disk_usage_ratio: '0.8x45' },
  PhoenixSnapshotsFailing: { 'phoenix_events_total{kind="snapshot-failed"}': '0+1x45' },
  PhoenixCertificateExpiring: { phoenix_certificate_expiry_timestamp_seconds: '86400x45' }
}

const HEALTHY = {
  up: '1x45',
  phoenix_node_info: '1x45',
  'phoenix_members{state="alive"}': '2x45',
  phoenix_overload_level: '0x45',
  phoenix_agent_pending: '3x45',
  phoenix_agent_handled_total: '0+20x45',
  phoenix_agent_failures_total: '0+1x45',
  'phoenix_jobs_waiting{reason="busy"}': '50x45',
  phoenix_outbox_messages: '2000x45',
  phoenix_dead_letters: '0x45',
  'phoenix_replicated_jobs{state="failed"}': '2x45',
  phoenix_dropped_total: '4x45',
  phoenix_position_oldest_unread_seconds: '2x45',
  phoenix_consensus_has_leader: '1x45',
  phoenix_certificate_expiry_timestamp_seconds: '2592000x45'
}

/** Rejects with the output of `promtool` if it fails. */
function promtool(args: string[], input = ''): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = execFile('promtool', args, (error, stdout, stderr) =>
      error ? reject(new Error(stdout + stderr)) : resolve(stdout + stderr)
    )
    child.stdin!.end(input)
  })
}

async function alerts(): Promise<{ alert: string; expr: string }[]> {
  return parse(await readFile(RULES, 'utf8')).groups[0].rules
}

async function grafanaQueries(): Promise<string[]> {
  const { panels } = JSON.parse(await readFile(GRAFANA, 'utf8')) as { panels: { targets?: { expr: string }[] }[] }
  return panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr.replaceAll('$__rate_interval', '1m')))
}

needs('promtool').describe('promtool', () => {
  let page: string
  let openMetrics: string

  before(async () => {
    await using node = await createNode({ observability: { listen: '127.0.0.1:0' } })
    await using peer = await createNode({ bootstrap: node.multiaddrs })
    await peer.agent('echo', { handle: { echo: ({ data }) => data } })
    await node.ready()
    await (await node.agent('caller')).request('echo', 1, { type: 'echo' })
    page = await (await fetch(node.endpoints[0]!)).text()
    const headers = { accept: 'application/openmetrics-text' }
    openMetrics = await (await fetch(node.endpoints[0]!, { headers })).text()
  })

  it('accepts /metrics, in which gauges with reserved names keep their series', async () => {
    assert.equal(await promtool(['check', 'metrics'], page), '')
    for (const name of ['handles', 'requests', 'resources']) {
      assert.match(page, new RegExp(`^nodejs_active_${name}_total \\d+$`, 'm'))
      assert.match(openMetrics, new RegExp(`^# TYPE nodejs_active_${name}_total unknown$`, 'm'))
    }
    assert.match(page, /^# TYPE phoenix_round_trip_seconds untyped$/m)
  })

  it('accepts the alert rules and the Grafana queries, which use only existing metrics', async () => {
    await using folder = await temporaryFolder()
    const queries = await grafanaQueries()
    const rules = queries.map((expr, index) => ({ record: `panel:${index}`, expr }))
    await writeFile(join(folder.path, 'panels.yaml'), JSON.stringify({ groups: [{ name: 'panels', rules }] }))
    const output = await promtool(['check', 'rules', RULES, join(folder.path, 'panels.yaml')])
    assert.equal(output.match(/SUCCESS: [1-9]\d+ rules found/g)?.length, 2, output)
    const used = [...queries, ...(await alerts()).map(({ expr }) => expr)].join().match(/\b(phoenix|process)_\w+/g)!
    const missing = used.filter((name) => !page.includes(`# TYPE ${name.replace(/_bucket$/, '')} `))
    assert.deepEqual(missing, [])
  })

  it('fires each alert for its incident, and none for a healthy node [slow]', async () => {
    assert.deepEqual(
      Object.keys(INCIDENTS),
      (await alerts()).map(({ alert }) => alert)
    )
    const tests = [...Object.entries(INCIDENTS), ['', {}] as const].map(([alert, series]) => ({
      interval: '1m',
      input_series: Object.entries({ ...HEALTHY, ...series }).map(([series, values]) => ({ series, values })),
      promql_expr_test: [
        {
          expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
          eval_time: '45m',
          exp_samples: alert === '' ? [] : [{ labels: `{alertname="${alert}"}`, value: 1 }]
        }
      ]
    }))
    await using folder = await temporaryFolder()
    await writeFile(join(folder.path, 'tests.yaml'), JSON.stringify({ rule_files: [RULES], tests }))
    assert.match(await promtool(['test', 'rules', join(folder.path, 'tests.yaml')]), /SUCCESS/)
  })
})
