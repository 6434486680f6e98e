import assert from 'node:assert/strict'
import { runInNewContext } from 'node:vm'
import type { MeshError } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { Client, EVENT, http2Node } from '../kit/http2-node.ts'
import { needs } from '../kit/programs.ts'

const revoked = Proxy.revocable({}, {})
revoked.revoke()
const throwing = { get: () => assert.fail('unreadable') }

const CASES: [what: string, thrown: unknown, code: string, message: string][] = [
  ['a string', 'no', 'ERR_HANDLER', 'no'],
  ['undefined', undefined, 'ERR_HANDLER', 'undefined'],
  ['null', null, 'ERR_HANDLER', 'null'],
  ['a plain object', { code: 'E_QUOTA', message: 'no' }, 'E_QUOTA', 'no'],
  ['a numeric code', Object.assign(new Error('no'), { code: 429 }), '429', 'no'],
  ['a DOMException', new DOMException('no', 'TimeoutError'), '23', 'no'],
  ['an error of another realm', runInNewContext('Object.assign(new Error("no"), { code: "E_VM" })'), 'E_VM', 'no'],
  ['a throwing getter', Object.defineProperty(new Error('no'), 'code', throwing), 'ERR_HANDLER', 'no'],
  ['a lone surrogate', new Error('no\ud800'), 'ERR_HANDLER', 'no\ufffd'],
  ['an object without a message', { status: 5, stack: 'at f', config: { token: 1 } }, 'ERR_HANDLER', '{"status":5}'],
  ['a revoked proxy', revoked.proxy, 'ERR_HANDLER', 'The thrown value has no readable message']
]

describe('a thrown value keeps its code and message', () => {
  for (const [what, thrown, code, message] of CASES) {
    it(`${what}, on every local and remote path`, async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const fail = () => {
        throw thrown
      }
      async function* parts() {
        yield fail()
      }
      const isCause = (error: MeshError): boolean => {
        const cause = error.cause as MeshError
        assert.deepEqual([cause.code, cause.message], [code, message])
        return true
      }
      for (const [i, node] of mesh.nodes.entries()) {
        const caller = await node.agent('caller')
        const name = `worker-${i}`
        const receive = { plain: fail, once: [async () => fail(), { delivery: 'exactly-once' }] } as const
        await mesh.nodes[0]!.agent(name, { receive, handle: { '*': fail, parts } })
        await assert.rejects(caller.request(name, 1), { code, message })
        await assert.rejects(caller.stream(name, 1, { type: 'parts' })[Symbol.asyncIterator]().next(), {
          code,
          message
        })
        await assert.rejects(caller.send(name, 1, { type: 'plain', delivery: 'at-least-once', maxRetries: 0 }), isCause)
        await assert.rejects(caller.send(name, 1, { type: 'once', delivery: 'exactly-once', maxRetries: 0 }), isCause)
        const reasons: unknown[] = []
        for await (const { reason } of node.deadLetters.list()) reasons.push(reason.split('Last error: ')[1])
        assert.deepEqual(reasons, Array(2).fill(code === 'ERR_HANDLER' ? message : `${code}: ${message}`))
        const pipeline = await node.pipeline(name, { stages: [{ name: 'only', agent: name, onError: 'stop' }] })
        await assert.rejects(pipeline.send(1), isCause)
      }
    })
  }

  needs('openssl').it('over HTTP, without its stack', async () => {
    const server = await http2Node()
    await using node = server.node
    using client = new Client(server.url, server.trust.ca)
    for (const [i, [, thrown, code, message]] of CASES.entries()) {
      await node.agent(`worker-${i}`, { handle: { test: () => Promise.reject(thrown) } })
      const { body } = await client.post(`/agents/worker-${i}/requests`, EVENT)
      assert.partialDeepStrictEqual(JSON.parse(body), { code, detail: message })
      assert.doesNotMatch(body, /thrown-values/)
    }
  })
})
