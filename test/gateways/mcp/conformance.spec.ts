import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { defineAgent, type Node } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'
import { FIXTURE, HTTP, officialProgram, Scope, urlOf } from './kit.ts'

/** Matches `scenario/check` for the features that docs/mcp.md lists as not advertised. */
const NOT_ADVERTISED = [
  /^(logging-set-level|tools-call-with-logging)\//,
  /^resources-(un)?subscribe\//,
  /^(tools-call-sampling|tools-call-elicitation|elicitation-|input-required-result-)/,
  /^server-stateless\/.*-(undeclared|missing)-capability/,
  /^http-custom-header-/,
  /^server-stateless\/.*-no-independent-requests/,
  /^tasks-/
]

/** The suite checks that these keywords reach the client. */
const input = {
  $schema: 'https://json-schema.org/draft/2020-12/schema',
  type: 'object',
  $defs: { address: { $anchor: 'addressDef', type: 'object' } },
  properties: { address: { $ref: '#/$defs/address' } },
  allOf: [{ anyOf: [{ required: ['phone'] }, { required: ['email'] }] }],
  if: { required: ['address'] },
  // biome-ignore lint/suspicious/noThenProperty: a JSON Schema keyword
  then: { required: ['phone'] },
  else: { required: ['email'] },
  additionalProperties: false
}

interface Check {
  id: string
  status: string
  errorMessage?: string
}

describe('the official MCP conformance suite', function () {
  // Some of its checks wait only 500 ms, which a busy machine can miss.
  this.retries(2)
  const scope = new Scope()
  let gateway: Node

  before(async () => {
    gateway = await scope.node({ transports: HTTP, mcp: { expose: ['*'] } })
    await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { test: FIXTURE } } })
    const contract = defineAgent({ name: 'json', requests: { schema_2020_12_tool: { input } } })
    await gateway.agent(contract, { handle: { schema_2020_12_tool: () => 'done' } })
    await until('the fixture', () => gateway.agents('test').length > 0)
  })
  after(() => scope.disposeAsync())

  for (const [revision, minimum] of [
    ['2025-11-25', 48],
    ['2026-07-28', 98]
  ] as const) {
    it(`passes every check of ${revision} for an advertised capability`, async () => {
      const checks = (await runSuite(urlOf(gateway), revision)).filter(
        ({ id }) => !NOT_ADVERTISED.some((pattern) => pattern.test(id))
      )
      const passed = checks.filter(({ status }) => status === 'SUCCESS').length
      assert.deepEqual(
        checks.filter(({ status }) => status === 'FAILURE'),
        []
      )
      assert.ok(passed >= minimum, `only ${passed} checks passed`)
    })
  }
})

async function runSuite(url: URL, revision: string): Promise<Check[]> {
  await using folder = await temporaryFolder()
  const args = ['server', '--url', url.href, '--requirements', revision, '--output-dir', folder.path]
  await once(spawn(process.execPath, [officialProgram('conformance'), ...args], { stdio: 'ignore' }), 'close')
  const all: Check[] = []
  for (const entry of await readdir(folder.path)) {
    const scenario = entry.replace(/^server-|-\d{4}-\d\d-\d\dT.*$/g, '')
    const checks: Check[] = JSON.parse(await readFile(join(folder.path, entry, 'checks.json'), 'utf8'))
    for (const { id, status, errorMessage = '' } of checks) all.push({ id: `${scenario}/${id}`, status, errorMessage })
  }
  return all
}
