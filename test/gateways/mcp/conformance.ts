/**
 * Runs the official conformance suite against the fixture server. As a program, it prints the checks that did not pass:
 *
 *   node test/gateways/mcp/conformance.ts 2026-07-28 [SCENARIO...] [--direct] [--upstream stdio|http]
 */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { defineAgent } from '../../../src/index.ts'
import { bundled } from '../../kit/bundled.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'
import { serveFixture } from './fixture-http.ts'
import { RICH_SCHEMA } from './fixture-server.ts'
import { FIXTURE, HTTP, officialProgram, Scope, urlOf } from './kit.ts'

const DEADLINES = bundled(new URL('./conformance-deadlines.ts', import.meta.url))
const SCENARIO_TIMEOUT_MS = 120_000

export interface Check {
  /** `scenario/check` */
  id: string
  status: 'SUCCESS' | 'FAILURE' | 'WARNING' | 'SKIPPED' | 'INFO'
  errorMessage: string
}

/**
 * Hosts the fixture on one node and returns the URL of a gateway on another. The host speaks the 2025 revision with the
 * fixture over stdio, and the 2026 revision over HTTP.
 */
export async function fixtureThroughMesh(scope: Scope, upstream: 'stdio' | 'http'): Promise<string> {
  const test = upstream === 'stdio' ? FIXTURE : { url: scope.use(await serveFixture()).url }
  const gateway = await scope.node({ transports: HTTP, mcp: { expose: ['*'] } })
  await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { test } } })
  const contract = defineAgent({ name: 'json', requests: { schema_2020_12_tool: { input: RICH_SCHEMA } } })
  await gateway.agent(contract, { handle: { schema_2020_12_tool: () => 'done' } })
  await until('the fixture', () => gateway.agents('test').length > 0)
  return urlOf(gateway).href
}

/** Runs one scenario, or every scenario that the suite lists for the revision. */
export async function runSuite(url: string, revision: string, scenario?: string): Promise<Check[]> {
  await using folder = await temporaryFolder()
  const args = [
    ...['--import', DEADLINES.href, officialProgram('conformance'), 'server'],
    ...['--url', url, '--output-dir', folder.path, '--timeout', String(SCENARIO_TIMEOUT_MS)],
    ...(scenario ? ['--scenario', scenario, '--spec-version', revision, '--force'] : ['--requirements', revision])
  ]
  await once(spawn(process.execPath, args, { stdio: 'ignore' }), 'close')
  const all: Check[] = []
  for (const entry of await readdir(folder.path)) {
    const name = entry.replace(/^server-|-\d{4}-\d\d-\d\dT.*$/g, '')
    const checks: Check[] = JSON.parse(await readFile(join(folder.path, entry, 'checks.json'), 'utf8'))
    for (const { id, status, errorMessage = '' } of checks) all.push({ id: `${name}/${id}`, status, errorMessage })
  }
  return all
}

if (import.meta.main) {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: { direct: { type: 'boolean' }, upstream: { type: 'string' } }
  })
  const [revision = '2026-07-28', ...scenarios] = positionals
  const upstream = values.upstream ?? (revision < '2026' ? 'stdio' : 'http')
  await using scope = new Scope()
  const url = values.direct
    ? scope.use(await serveFixture('test_')).url
    : await fixtureThroughMesh(scope, upstream === 'stdio' ? 'stdio' : 'http')
  const checks: Check[] = []
  for (const name of scenarios.length > 0 ? scenarios : [undefined])
    checks.push(...(await runSuite(url, revision, name)))
  const outcomes = checks.filter(({ status }) => status !== 'INFO')
  for (const { id, status, errorMessage } of outcomes) if (status !== 'SUCCESS') console.log(status, id, errorMessage)
  for (const [status, { length }] of Map.groupBy(outcomes, ({ status }) => status)) console.log(length, status)
}
