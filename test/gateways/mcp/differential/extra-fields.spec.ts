import assert from 'node:assert/strict'
import fc from 'fast-check'
import type { Node } from '../../../../src/index.ts'
import { Scope } from '../kit.ts'
import { type Case, cases, lists } from './arbitraries.ts'
import { comparable, comparableParams, withPrefix } from './differences.ts'
import { CLIENTS, directly, host, throughMesh } from './routes.ts'
import { ScriptedServer } from './scripted-server.ts'
import { WireClient } from './wire-client.ts'

const RUNS = Number(process.env['RUNS'] ?? 15)
const OPTIONS = { capabilities: { sampling: {}, elicitation: {}, roots: {} }, logLevel: 'debug' }

for (const [serverIndex, upstream] of CLIENTS.entries()) {
  describe(`random extra fields of a ${upstream.revision} server over ${upstream.transport} [slow]`, () => {
    const shared = new Scope()
    const listed = fc.sample(lists, serverIndex + 2).at(-1)!
    const server = new ScriptedServer(upstream.revision, listed)
    let direct: WireClient
    let gateway: Node

    before(async () => {
      const address = await server.listen(shared, upstream.transport)
      direct = shared.use(new WireClient(directly(shared, address), { ...OPTIONS, revision: upstream.revision }))
      await direct.connect()
      gateway = await host(shared, address)
    })
    after(() => shared.disposeAsync())

    for (const [clientIndex, { revision, transport }] of CLIENTS.entries()) {
      const sameRevision = revision === upstream.revision

      /** Returns what both ends received. */
      async function play(client: WireClient, script: Case, params = script.params): Promise<object> {
        server.script = script
        server.received = undefined
        client.answer = () => script.answer!
        const exchange = await client.exchange(script.method, params)
        const { received } = server as ScriptedServer
        return {
          client: comparable(exchange, sameRevision),
          server: received && { ...received, params: comparableParams(received.params) }
        }
      }

      it(`pass to and from a ${revision} client over ${transport}`, async () => {
        await using scope = new Scope()
        const client = scope.use(new WireClient(throughMesh(scope, gateway, transport), { ...OPTIONS, revision }))
        await client.connect()
        for (const method of Object.keys(listed)) {
          const [actual, expected] = [await client.exchange(method), await direct.exchange(method)]
          assert.deepEqual(comparable(actual, sameRevision), comparable(expected, sameRevision))
        }
        // Each pair of server and client gets other cases.
        const seed = fc.readConfigureGlobal().seed! * 100 + serverIndex * 10 + clientIndex
        await fc.assert(
          fc.asyncProperty(cases(sameRevision && revision === '2025-11-25'), async (script) => {
            const expected = await play(direct, script)
            assert.deepEqual(await play(client, script, withPrefix(script.method, script.params)), expected)
          }),
          { numRuns: RUNS, seed, endOnFailure: true }
        )
      })
    }
  })
}
