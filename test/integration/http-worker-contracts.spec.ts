import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as v from 'valibot'
import { z } from 'zod'
import {
  type AgentContract,
  createNode,
  defineAgent,
  type Node,
  type NodeEvent,
  type NodeOptions
} from '../../src/index.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

const INVALID = { code: 'ERR_VALIDATION' }
const HOST = { effect: 'allow', action: 'host', from: '*', to: '*' } as const

const contract = defineAgent({
  name: 'worker',
  requests: {
    greet: { input: z.object({ name: z.string(), times: z.number().default(1) }) },
    even: { input: z.number().refine(async (n) => n % 2 === 0) },
    tagged: {
      input: z.object({ at: z.date(), n: z.bigint(), bytes: z.instanceof(Uint8Array), note: z.string().optional() })
    },
    optional: { input: z.string().optional() },
    backtracks: { input: z.string().regex(/^(a+)+$/) },
    plain: { input: { type: 'string' } },
    unexported: { input: v.string() }
  },
  messages: { note: { input: z.array(z.string()) } }
})

/** Registers an instance whose handlers are never meant to run. */
function declare(node: Node, declared: AgentContract = contract) {
  const handlers = (section: object = {}) =>
    Object.fromEntries(Object.keys(section).map((type) => [type, () => 'native']))
  return node.agent(declared, { handle: handlers(declared.requests), receive: handlers(declared.messages) } as never)
}

describe('HTTP workers in a pool with a contract [slow]', () => {
  let stack: AsyncDisposableStack
  beforeEach(() => {
    stack = new AsyncDisposableStack()
  })
  afterEach(() => stack.disposeAsync())

  /** A gateway, a second node, and a caller whose calls all go to the gateway. */
  async function setUp(gatewayOptions: NodeOptions = {}, otherOptions: NodeOptions = {}) {
    const http = stack.use(await plainNode({}, { logger: false, ...gatewayOptions }))
    const other = await createNode({ logger: false, bootstrap: http.node.multiaddrs, ...otherOptions })
    stack.defer(() => other.stop({ drain: false }))
    await other.ready({ peers: 1 })
    const events: NodeEvent[] = []
    void (async () => {
      for await (const event of http.node.events()) events.push(event)
    })()
    const caller = await http.node.agent('caller')
    const target = { name: 'worker', peer: http.node.peerId.toString() }
    const received: unknown[] = []
    const work = async (): Promise<void> => {
      for (;;) {
        const { status, body } = await http.post('/agents/worker/jobs')
        if (status === 204) continue
        if (status !== 200) return
        received.push(body.event.data)
        await http.post(`/jobs/${body.id}/reply`, body.event.data)
      }
    }
    const startWorker = async (): Promise<void> => {
      assert.equal((await http.post('/agents/worker/jobs', undefined, { prefer: 'wait=0' })).status, 204)
      // The loop ends when the gateway stops.
      work().catch(() => {})
    }
    const ask = async (type: string, data: unknown) =>
      (await caller.request(target, data, { type, timeout: 50_000 })).data
    return { gateway: http.node, other, caller, target, events, received, startWorker, ask }
  }

  it('get no request, stream or message that the schema of another node rejects', async () => {
    const { other, caller, target, received, startWorker, ask } = await setUp()
    await declare(other)
    await startWorker()
    const native = { name: 'worker', peer: other.peerId.toString() }
    for (const data of [{ name: 7 }, {}, 'text']) {
      const { code, message } = await caller.request(native, data, { type: 'greet' }).catch((error) => error)
      await assert.rejects(ask('greet', data), { code, message })
    }
    await assert.rejects(Array.fromAsync(caller.stream(target, 1, { type: 'greet' })), INVALID)
    await assert.rejects(caller.send(target, 1, { type: 'greet' }), INVALID)
    await assert.rejects(caller.send(target, ['a', 1], { type: 'note' }), {
      ...INVALID,
      message: /\$\[1\] \(expected string\)/
    })
    await assert.rejects(ask('note', 1), INVALID)
    await assert.rejects(ask('backtracks', `${'a'.repeat(64)}!`), { ...INVALID, message: /within 1000 ms/ })
    await ask('greet', { name: 'Ada' })
    assert.deepEqual(received, [{ name: 'Ada' }])
  })

  it('get tagged values, absent data and the types that no schema validates', async () => {
    const { other, events, received, startWorker, ask } = await setUp()
    await declare(other)
    await startWorker()
    const data = { at: new Date(0), n: 5n, bytes: Uint8Array.of(1), note: undefined }
    await ask('tagged', data)
    for (const wrong of [{ at: 'today' }, { at: { $date: new Date(0).toISOString() } }, { n: 5 }, { bytes: [1] }]) {
      await assert.rejects(ask('tagged', { ...data, ...wrong }), INVALID)
    }
    await ask('optional', undefined)
    await assert.rejects(ask('optional', 1), INVALID)
    await assert.rejects(ask('greet', undefined), INVALID)
    for (const type of ['plain', 'undeclared', 'unexported', 'unexported']) await ask(type, 1)
    assert.deepEqual(received, [{ at: '1970-01-01T00:00:00.000Z', n: 5, bytes: 'AQ==' }, null, 1, 1, 1, 1])
    const warnings = events.filter((event) => event.kind === 'input-unvalidated')
    assert.deepEqual(
      warnings.map(({ type }) => type),
      ['unexported']
    )
  })

  it("get the output of a validator on the gateway's node, also of an asynchronous one", async () => {
    const { gateway, other, received, startWorker, ask } = await setUp()
    await declare(other)
    await startWorker()
    const local = await declare(gateway)
    // The local instance has no catch-all handler, so this reaches the worker.
    await ask('undeclared', 0)
    await other.stop({ drain: false })
    await local.close()
    assert.deepEqual(await ask('greet', { name: 'Ada', extra: 1 }), { name: 'Ada', times: 1 })
    const results = await Promise.all([1, 2, 3, 4].map((n) => ask('even', n).catch(({ code }) => code)))
    assert.deepEqual(results, ['ERR_VALIDATION', 2, 'ERR_VALIDATION', 4])
    assert.equal(received.length, 4)
  })

  it('follow a contract that joins later, keep it while it is gone, and take its next version', async () => {
    const { other, startWorker, ask } = await setUp()
    await startWorker()
    assert.equal(await ask('greet', 1), 1)
    const first = await declare(other)
    await assert.rejects(ask('greet', 1), INVALID)
    await first.close()
    await assert.rejects(ask('greet', 1), INVALID)
    await declare(other, { name: 'worker', requests: { greet: { input: z.number() } } })
    assert.equal(await ask('greet', 1), 1)
    await assert.rejects(ask('greet', { name: 'Ada' }), INVALID)
  })

  it('wait for a contract that the rules withhold, and need only a host rule to read it', async () => {
    const { gateway, other, events, received, startWorker, ask } = await setUp()
    await declare(other)
    other.authority.use([{ ...HOST, from: other.peerId.toString() }])
    await startWorker()
    const asked = assert.rejects(ask('greet', 1), INVALID)
    await until('the missing contract to be reported', () => events.some(({ kind }) => kind === 'discovery-failed'))
    other.authority.use([HOST])
    await asked
    const [visible] = await gateway.discover({ name: 'worker' })
    assert.ok(visible!.operations.every(({ type }) => type === '*'))
    assert.deepEqual(received, [])
  })

  it('get no invalid replicated job', async () => {
    const dataDir = mkdtempSync(join(tmpdir(), 'worker-contracts-'))
    stack.defer(() => rmSync(dataDir, { recursive: true, force: true }))
    const { gateway, other, caller, received, startWorker, ask } = await setUp({ dataDir, controlPlane: { expect: 1 } })
    const native = await declare(other)
    await startWorker()
    await assert.rejects(ask('greet', 1), INVALID)
    await native.close()
    const run = async (id: string, data: unknown) => {
      await caller.send('worker', data, { type: 'greet', durable: 'replicated', id })
      return gateway.jobs.result('worker', id, { timeout: 50_000 })
    }
    await assert.rejects(run('bad', { name: 7 }), INVALID)
    assert.equal((await gateway.jobs.get('worker', 'bad'))?.attempts, 1)
    await run('good', { name: 'Ada' })
    assert.deepEqual(received, [{ name: 'Ada' }])
  })
})
