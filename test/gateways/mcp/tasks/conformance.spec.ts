import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { until } from '../../../kit/until.ts'
import { runSuite } from '../conformance.ts'
import { HTTP, Scope, urlOf } from '../kit.ts'
import { TASK_FIXTURE } from './kit.ts'

const SCENARIOS = [
  'lifecycle',
  'capability-negotiation',
  'wire-fields',
  'request-state-removal',
  'mrtr-input',
  'request-headers',
  'dispatch-and-envelope',
  'required-task-error',
  'mrtr-composition'
]

/** The suite calls tools such as `greet`, and the mesh puts the agent's name before each. This proxy adds it. */
async function prefixingProxy(scope: Scope, target: URL, prefix: string): Promise<string> {
  const server = createServer(async (incoming, response) => {
    const message = JSON.parse(await text(incoming))
    const { host: _, 'content-length': __, ...headers } = incoming.headers
    if (message.method === 'tools/call') {
      message.params.name = prefix + message.params.name
      headers['mcp-name'] &&= prefix + headers['mcp-name']
    }
    request(target, { method: 'POST', headers }, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode!, answer.headers))
    }).end(JSON.stringify(message))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  scope.defer(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/mcp`
}

describe("the conformance suite's task scenarios, through the mesh [slow]", function () {
  this.timeout(120_000)
  const scope = new Scope()
  let url: string

  before(async () => {
    const gateway = await scope.node({ transports: HTTP, mcp: { expose: ['*'] } })
    await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { tasks: TASK_FIXTURE } } })
    await until('the fixture', () => gateway.agents('tasks').length > 0)
    url = await prefixingProxy(scope, urlOf(gateway), 'tasks_')
  })
  after(() => scope.disposeAsync())

  for (const scenario of SCENARIOS) {
    it(`pass ${scenario}`, async () => {
      const checks = await runSuite(url, '2026-07-28', `tasks-${scenario}`)
      assert.notDeepEqual(checks, [])
      assert.deepEqual(
        checks.filter(({ status }) => status !== 'SUCCESS' && status !== 'INFO'),
        []
      )
    })
  }
})
